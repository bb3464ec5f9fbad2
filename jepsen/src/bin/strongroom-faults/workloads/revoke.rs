//! Callers use a token and a key continuously, on every node and through the front, while the
//! key is disabled and enabled again, and the token is revoked. Certificates are revoked, too.

use std::sync::Arc;

use futures::future::join_all;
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
}

type InUse = Arc<Mutex<Option<Used>>>;

pub(super) fn start(stand: &Arc<Stand>, callers: &mut JoinSet<()>) {
    let used = InUse::default();
    for place in &stand.places {
        callers.spawn(use_it(Arc::clone(stand), place.clone(), Arc::clone(&used)));
    }
    callers.spawn(revoke_certificates(Arc::clone(stand)));
    callers.spawn(take_away(Arc::clone(stand), used));
}

async fn use_it(stand: Arc<Stand>, place: Place, used: InUse) {
    let mut scribe = stand.book.scribe();
    while stand.goes_on_at(&place).await {
        let now = used.lock().clone();
        let Some(Used { credential, blob }) = now else {
            scribe.pause(20..=60).await;
            continue;
        };
        let caller = place.user.clone().with_token(&credential.token);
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
            revoke(&stand, &mut scribe, &new.credential).await;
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
    Some(Used { credential, blob })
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

/// Revokes the token in the same way.
async fn revoke(stand: &Stand, scribe: &mut Scribe, credential: &Credential) {
    while stand.goes_on() {
        let place = stand.any_place(scribe).clone();
        let done = scribe.revoke_token(&place.administrator, credential).await;
        // Already revoked by a call whose answer was lost.
        let gone = done.as_ref().is_err_and(|failed| failed.reason == "TOKEN_NOT_FOUND");
        if gone || scribe.rest(done, 300..=800).await.is_some() {
            return;
        }
    }
}

/// Each certificate is used on every node, revoked, and at once used again on the same connections:
/// only in that moment does a node that lags not know of it.
async fn revoke_certificates(stand: Arc<Stand>) {
    let mut scribe = stand.book.scribe();
    let mut scribes: Vec<_> = stand.places.iter().map(|_| stand.book.scribe()).collect();
    let mut used = None;
    for number in (1..).take_while(|_| stand.goes_on()) {
        let Some(Used { credential, blob }) = &used else {
            used = prepare(&stand, &mut scribe, u64::MAX - number).await;
            continue;
        };
        let who = Who::Application(number);
        let name = format!("certificate-{number}");
        let callers = stand
            .nodes()
            .into_iter()
            .map(|node| node.caller_as(who).expect("its certificate can be written"));
        let callers: Vec<_> = callers
            .map(|caller| caller.with_token(&credential.token).with_deadline(DEADLINE))
            .collect();
        let pem = std::fs::read_to_string(stand.cluster.pki().files(who).cert)
            .expect("it was just written");

        decrypt_on_all(&mut scribes, &callers, blob, &name).await;
        let place = stand.any_place(&mut scribe).clone();
        let revoked = scribe.revoke_certificate(&place.administrator, &name, &pem).await;
        decrypt_on_all(&mut scribes, &callers, blob, &name).await;
        scribe.rest(revoked, 300..=800).await;
    }
}

async fn decrypt_on_all(scribes: &mut [Scribe], callers: &[Caller], blob: &Blob, name: &str) {
    let mut calls = Vec::new();
    for (scribe, caller) in scribes.iter_mut().zip(callers) {
        calls.push(scribe.decrypt(caller, blob, Some(name)));
    }
    join_all(calls).await;
}
