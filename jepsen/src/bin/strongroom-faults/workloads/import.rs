//! The import workload: callers on all nodes repeatedly import and delete the material of a key.
//! Sometimes they try to import different material.

use std::{sync::Arc, time::Duration};

use rand::RngExt as _;
use tokio::{task::JoinSet, time::Instant};

use crate::{
    calls::{IssuedCiphertext, MaterialToImport},
    scribe::{RecordedCallError, RecordingClient},
    stand::{EndpointClients, TestBench},
};

/// Number of operations on one key before the caller creates another one.
const STEPS: usize = 24;
/// Material that expires does so after at most this many seconds.
const LASTS_SECONDS: u64 = 5;
/// Time limit for importing all materials again at the end.
const PATIENCE: Duration = Duration::from_mins(1);

/// A key whose material was imported at least once.
#[derive(Clone)]
pub(crate) struct ImportedTestKey {
    blob: IssuedCiphertext,
    material: MaterialToImport,
}

pub(super) fn start(stand: &Arc<TestBench>, callers: &mut JoinSet<()>) {
    for place in &stand.endpoints {
        callers.spawn(import_and_delete(Arc::clone(stand), place.clone()));
    }
}

async fn import_and_delete(stand: Arc<TestBench>, own: EndpointClients) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue_at(&own).await {
        let begun = begin(&stand, &own, &mut scribe).await;
        let Some(imported) = scribe.pause_after(begun, 0..=200).await else { continue };
        stand.imported.lock().push(imported.clone());
        for _ in 0..STEPS {
            if !stand.should_continue() {
                return;
            }
            let done = step(&mut scribe, &stand, &imported).await;
            scribe.pause_after(done, 0..=200).await;
        }
    }
}

/// Creates a key, imports its material, and encrypts something.
async fn begin(
    stand: &TestBench,
    place: &EndpointClients,
    scribe: &mut RecordingClient,
) -> Result<ImportedTestKey, RecordedCallError> {
    let token = format!("imported-{}", scribe.random.random::<u64>());
    let key = scribe.create_empty_key(&place.administrator, &token).await?;
    let material = MaterialToImport::random(scribe);
    import(scribe, stand, &key, material, None).await?;
    let blob = scribe.encrypt_with_deletable_key(&place.user, &key).await?;
    Ok(ImportedTestKey { blob, material })
}

async fn step(
    scribe: &mut RecordingClient,
    stand: &TestBench,
    of: &ImportedTestKey,
) -> Result<(), RecordedCallError> {
    let (key, place) = (&of.blob.key, stand.random_endpoint(scribe).clone());
    match scribe.random.random_range(0..12) {
        0 | 1 => scribe.delete_material(&place.administrator, key).await,
        2 => {
            let other = MaterialToImport::random(scribe);
            import(scribe, stand, key, other, None).await
        }
        3 => {
            let lasts = Duration::from_secs(scribe.random.random_range(2..=LASTS_SECONDS));
            import(scribe, stand, key, of.material, Some(lasts)).await
        }
        4..=6 => import(scribe, stand, key, of.material, None).await,
        _ => scribe.decrypt_with_deletable_key(&place.user, &of.blob).await,
    }
}

/// Requests the wrapping key from one node, and may import the material on another one, because
/// an import token is valid on all nodes.
pub(crate) async fn import(
    scribe: &mut RecordingClient,
    stand: &TestBench,
    key: &str,
    material: MaterialToImport,
    lasts: Option<Duration>,
) -> Result<(), RecordedCallError> {
    let asked = stand.random_endpoint(scribe).administrator.clone();
    let parameters = scribe.request_import_parameters(&asked, key).await?;
    let place = stand.random_endpoint(scribe).clone();
    scribe.import_material(&place.administrator, key, material, parameters, lasts).await
}

/// Imports the material of each key again, and decrypts what the key encrypted.
pub(crate) async fn restore(stand: &TestBench) {
    let all = stand.imported.lock().clone();
    let mut scribe = stand.history.new_client();
    let until = Instant::now() + PATIENCE;
    for of in all {
        let place = stand.random_endpoint(&mut scribe).clone();
        loop {
            let restored = import(&mut scribe, stand, &of.blob.key, of.material, None).await;
            let recalled = match restored {
                Ok(()) => scribe.decrypt_with_deletable_key(&place.user, &of.blob).await,
                Err(failed) => Err(failed),
            };
            if recalled.is_ok() || Instant::now() > until {
                break;
            }
            scribe.pause(50..=150).await;
        }
    }
}
