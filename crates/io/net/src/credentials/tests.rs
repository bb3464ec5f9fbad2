use std::{assert_matches, fs};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, SanType, date_time_ymd};
use zeroize::ZeroizeOnDrop;

use super::*;
use crate::{
    HandshakeError,
    clock::now,
    testing::{Client, Pki, cluster, expired, handshake_at_server},
};

#[test]
fn a_certificate_that_ends_before_it_begins_is_refused() {
    let pki = Pki::new(cluster(1));
    let files = pki.files();
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(2030, 1, 2);
    params.not_after = date_time_ymd(2030, 1, 1);
    let uri = pki.node_identity(1).to_string().try_into().unwrap();
    params.subject_alt_names.push(SanType::URI(uri));
    let key = KeyPair::generate().unwrap();
    fs::write(&files.cert, params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(&files.key, key.serialize_pem()).unwrap();
    let error = TlsCredentials::load(&pki.paths(&files)).err().unwrap();
    assert_matches!(&error, CertificateLoadError::Validity { path } if *path == files.cert);
}

#[test]
fn a_node_starts_where_its_ca_has_ended_by_a_clock_that_may_be_off() {
    let ended = Pki::lasting(cluster(1), expired());
    let purposes = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let files = ended.issue_odd(&[ended.node_identity(1).to_string()], &purposes);
    let credentials = TlsCredentials::load(&ended.paths(&files)).unwrap();
    assert_eq!((credentials.roots().all().len(), credentials.roots().expired_count(now())), (1, 1));
}

#[tokio::test]
async fn an_ended_ca_beside_a_valid_one_is_not_trusted() {
    let pki = Pki::new(cluster(1));
    let ended = Pki::lasting(cluster(1), expired());
    let store = pki.store(1);
    fs::write(pki.ca.cert_path(), pki.ca_beside(&ended)).unwrap();
    store.reload().unwrap();
    let roots = Arc::clone(store.current().roots());
    assert_eq!((roots.expired_count(now()), roots.all().len()), (1, 2));

    // The certificate itself is valid, but no CA of Strongroom would issue it.
    let client_auth = [ExtendedKeyUsagePurpose::ClientAuth];
    let files = ended.issue_odd(&[pki.node_identity(2).to_string()], &client_auth);
    let refused = handshake_at_server(&store, ListenerKind::Peer, &Client::with(&files)).await;
    assert_matches!(refused, Err(HandshakeError::UntrustedIssuer));
    let client = Client::with(&pki.node_files(2));
    assert!(handshake_at_server(&store, ListenerKind::Peer, &client).await.is_ok());
}

#[test]
fn the_der_of_a_private_key_is_wiped_when_it_is_dropped() {
    fn wiped_on_drop<T: ZeroizeOnDrop>(_: &T) {}
    let pki = Pki::new(cluster(1));
    let key = read_key(&pki.node_files(1).key).unwrap();
    assert!(!key.secret_der().is_empty());
    wiped_on_drop(&key);
}
