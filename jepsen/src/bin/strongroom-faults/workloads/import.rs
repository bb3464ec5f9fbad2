//! Callers on all nodes repeatedly import the material of a key and delete it. Sometimes they
//! try to import another material.

use std::{sync::Arc, time::Duration};

use rand::RngExt as _;
use tokio::{task::JoinSet, time::Instant};

use crate::{
    calls::{Blob, Brought},
    scribe::{Failed, Scribe},
    stand::{Place, Stand},
};

/// Number of operations on one key before the caller creates another one.
const STEPS: usize = 24;
/// Material that expires does so after at most this many seconds.
const LASTS_SECONDS: u64 = 5;
/// Time limit for importing all materials again at the end.
const PATIENCE: Duration = Duration::from_secs(60);

/// A key whose material was imported at least once.
#[derive(Clone)]
pub(crate) struct Imported {
    blob: Blob,
    material: Brought,
}

pub(super) fn start(stand: &Arc<Stand>, callers: &mut JoinSet<()>) {
    for place in &stand.places {
        callers.spawn(bring(Arc::clone(stand), place.clone()));
    }
}

async fn bring(stand: Arc<Stand>, own: Place) {
    let mut scribe = stand.book.scribe();
    while stand.goes_on_at(&own).await {
        let begun = begin(&stand, &own, &mut scribe).await;
        let Some(imported) = scribe.rest(begun, 0..=200).await else { continue };
        stand.imported.lock().push(imported.clone());
        for _ in 0..STEPS {
            if !stand.goes_on() {
                return;
            }
            let done = step(&mut scribe, &stand, &imported).await;
            scribe.rest(done, 0..=200).await;
        }
    }
}

/// Creates a key, imports its material, and encrypts something.
async fn begin(stand: &Stand, place: &Place, scribe: &mut Scribe) -> Result<Imported, Failed> {
    let token = format!("imported-{}", scribe.random.random::<u64>());
    let key = scribe.create_empty_key(&place.administrator, &token).await?;
    let material = Brought::draw(scribe);
    import(scribe, stand, &key, material, None).await?;
    let blob = scribe.keep(&place.user, &key).await?;
    Ok(Imported { blob, material })
}

async fn step(scribe: &mut Scribe, stand: &Stand, of: &Imported) -> Result<(), Failed> {
    let (key, place) = (&of.blob.key, stand.any_place(scribe).clone());
    match scribe.random.random_range(0..12) {
        0 | 1 => scribe.delete_material(&place.administrator, key).await,
        2 => {
            let other = Brought::draw(scribe);
            import(scribe, stand, key, other, None).await
        }
        3 => {
            let lasts = Duration::from_secs(scribe.random.random_range(2..=LASTS_SECONDS));
            import(scribe, stand, key, of.material, Some(lasts)).await
        }
        4..=6 => import(scribe, stand, key, of.material, None).await,
        _ => scribe.recall(&place.user, &of.blob).await,
    }
}

/// Requests the wrapping key from one node, and may import the material on another one, because
/// an import token is valid on all nodes.
pub(crate) async fn import(
    scribe: &mut Scribe,
    stand: &Stand,
    key: &str,
    material: Brought,
    lasts: Option<Duration>,
) -> Result<(), Failed> {
    let asked = stand.any_place(scribe).administrator.clone();
    let parameters = scribe.parameters(&asked, key).await?;
    let place = stand.any_place(scribe).clone();
    scribe.import_material(&place.administrator, key, material, parameters, lasts).await
}

/// Imports the material of each key again, and decrypts what the key encrypted.
pub(crate) async fn restore(stand: &Stand) {
    let all = stand.imported.lock().clone();
    let mut scribe = stand.book.scribe();
    let until = Instant::now() + PATIENCE;
    for of in all {
        let place = stand.any_place(&mut scribe).clone();
        loop {
            let restored = import(&mut scribe, stand, &of.blob.key, of.material, None).await;
            let recalled = match restored {
                Ok(()) => scribe.recall(&place.user, &of.blob).await,
                Err(failed) => Err(failed),
            };
            if recalled.is_ok() || Instant::now() > until {
                break;
            }
            scribe.pause(50..=150).await;
        }
    }
}
