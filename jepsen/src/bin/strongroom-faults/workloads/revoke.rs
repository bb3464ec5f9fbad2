//! Callers use a token and a key continuously, on every node and through the front, while the
//! key is disabled and enabled again, and the token is revoked. Every second time, their certificate is
//! revoked instead of the token.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use strongroom_testkit::{Caller, Who};
use strongroom_wire::v1::Role;
use tokio::task::JoinSet;

use crate::{
    calls::{Blob, Credential},
    scribe::Scribe,
    stand::{DEADLINE, Place, Stand},
};

/// The token and the key that callers use at the moment. They continue to use them after the
/// revocation, because these calls must be refused.
#[derive(Clone)]
struct Used {
    credential: Credential,
    blob: Blob,
    certificate: Option<Certified>,
}

#[derive(Clone)]
struct Certified {
    pem: String,
    /// By node. They keep their connections.
    callers: BTreeMap<u64, Caller>,
}

impl Certified {
    fn issue(stand: &Stand, number: u64) -> anyhow::Result<Self> {
        let who = Who::Application(number);
        let mut callers = BTreeMap::new();
        for place in stand.places.iter().filter(|place| place.user.node != 0) {
            let caller = stand.cluster.node(place.user.node).caller_as(who)?;
            callers.insert(place.user.node, caller.with_deadline(DEADLINE));
        }
        Ok(Self { pem: std::fs::read_to_string(stand.cluster.pki().files(who).cert)?, callers })
    }
}

type InUse = Arc<Mutex<Option<Used>>>;

pub(super) fn start(stand: &Arc<Stand>, callers: &mut JoinSet<()>) {
    let used = InUse::default();
    for place in &stand.places {
        callers.spawn(use_it(Arc::clone(stand), place.clone(), Arc::clone(&used)));
    }
    callers.spawn(take_away(Arc::clone(stand), used));
}

async fn use_it(stand: Arc<Stand>, place: Place, used: InUse) {
    let mut scribe = stand.book.scribe();
    while stand.goes_on_at(&place).await {
        let now = used.lock().clone();
        let caller = match now.as_ref().and_then(|used| used.certificate.as_ref()) {
            Some(certified) => certified.callers.get(&place.user.node).cloned(),
            None => Some(place.user.clone()),
        };
        let Some((Used { credential, blob, .. }, caller)) = now.zip(caller) else {
            scribe.pause(20..=60).await;
            continue;
        };
        let caller = caller.with_token(&credential.token);
        let decrypted = scribe.decrypt(&caller, &blob, Some(&credential.name)).await;
        scribe.rest(decrypted, 0..=60).await;
    }
}

async fn take_away(stand: Arc<Stand>, used: InUse) {
    let mut scribe = stand.book.scribe();
    let mut number = 0;
    while stand.goes_on() {
        number += 1;
        if let Some(new) = prepare(&stand, &mut scribe, number).await {
            *used.lock() = Some(new.clone());
            scribe.pause(300..=1000).await;
            for enabled in [false, true] {
                switch(&stand, &mut scribe, &new.blob.key, enabled).await;
            }
            revoke(&stand, &mut scribe, &new).await;
        }
    }
}

/// A new token, and a blob of a new key.
async fn prepare(stand: &Stand, scribe: &mut Scribe, number: u64) -> Option<Used> {
    let place = stand.any_place(scribe).clone();
    let name = format!("revoked-{number}");
    let made = scribe.create_token(&place.administrator, &name, Role::User).await;
    let credential = scribe.rest(made, 0..=0).await?;
    let made = scribe.create_key(&place.administrator, &format!("revoked-{number}")).await;
    let key = scribe.rest(made, 0..=0).await?;
    stand.switched_keys.lock().push(key.clone());
    let made = scribe.make(&place.user, &key, None).await;
    let blob = scribe.rest(made, 0..=0).await?;
    stand.blobs.lock().push(blob.clone());
    let certificate = number
        .is_multiple_of(2)
        .then(|| Certified::issue(stand, number).expect("the folder of the run can be written"));
    Some(Used { credential, blob, certificate })
}

/// Enables or disables the key, repeatedly until it is acknowledged, and then gives callers
/// time to use it.
async fn switch(stand: &Stand, scribe: &mut Scribe, key: &str, enabled: bool) {
    while stand.goes_on() {
        let place = stand.any_place(scribe).clone();
        let done = scribe.set_enabled(&place.administrator, key, enabled).await;
        if scribe.rest(done, 300..=800).await.is_some() {
            return;
        }
    }
}

/// Revokes the token or the certificate in the same way.
async fn revoke(stand: &Stand, scribe: &mut Scribe, used: &Used) {
    while stand.goes_on() {
        let place = stand.any_place(scribe).clone();
        let done = match &used.certificate {
            Some(certified) => {
                scribe
                    .revoke_certificate(&place.administrator, &used.credential, &certified.pem)
                    .await
            }
            None => scribe.revoke_token(&place.administrator, &used.credential).await,
        };
        // Already revoked by a call whose answer was lost.
        let gone = done.as_ref().is_err_and(|failed| failed.reason == "TOKEN_NOT_FOUND");
        if gone || scribe.rest(done, 300..=800).await.is_some() {
            return;
        }
    }
}
