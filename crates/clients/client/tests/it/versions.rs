//! The check that a node's program is new enough.

use std::time::Duration;

use strongroom_client::{Client, Config, Error, ErrorKind, proto::CreateKeyRequest, reason};

use crate::support::{CLUSTER, Ca, Server, VersionReport, closed_port};

const TOO_OLD: VersionReport = VersionReport::Program("0.11.0", 23);

fn config(ca: &Ca, addresses: &[&str]) -> Config {
    Config::new(addresses, ca.pem()).unwrap().with_timeout(Duration::from_mins(1))
}

async fn node(ca: &Ca, report: VersionReport) -> Server {
    let server = Server::node(ca, CLUSTER, vec![]).await;
    server.set_version_report(report);
    server
}

/// Makes a change that the client never retries after an unknown outcome.
async fn create_key(client: &Client) -> Result<(), Error> {
    client.create_key(CreateKeyRequest::default()).await.map(drop)
}

#[tokio::test]
async fn an_old_node_gets_no_call_and_the_error_says_how_to_upgrade() {
    let ca = Ca::new();
    // The first releases report no cluster version at all.
    for (version, cluster_version_max) in [("0.11.0", 23), ("0.1.0", 0)] {
        let server = node(&ca, VersionReport::Program(version, cluster_version_max)).await;
        let config = config(&ca, &[&server.address]);
        let client = Client::new(&config).unwrap();
        for error in [
            create_key(&client).await.unwrap_err(),
            client.nodes()[0].submit_share("a share").await.unwrap_err(),
            Client::connect(&config).await.unwrap_err(),
        ] {
            assert_eq!(error.reason(), reason::MEMBER_TOO_OLD, "{error}");
            assert_eq!(error.kind(), ErrorKind::Precondition);
            assert!(error.is_surely_not_executed());
            for words in [&server.address, version, "0.12.0 or later", "stop all nodes"] {
                assert!(error.message().contains(words), "{error}");
            }
        }
        assert_eq!(server.calls(), 0);
    }
}

#[tokio::test]
async fn a_node_that_is_down_does_not_hide_an_old_one() {
    let ca = Ca::new();
    let server = node(&ca, TOO_OLD).await;
    let config = config(&ca, &[&server.address, &closed_port().await]).with_fail_fast(true);
    for _ in 0..8 {
        let error = create_key(&Client::new(&config).unwrap()).await.unwrap_err();
        assert_eq!(error.reason(), reason::MEMBER_TOO_OLD, "{error}");
    }
}

#[tokio::test]
async fn a_new_program_with_an_old_cluster_version_is_checked_once_for_each_connection() {
    let ca = Ca::new();
    let server = node(&ca, VersionReport::Supported).await;
    let client = Client::new(&config(&ca, &[&server.address])).unwrap();
    for _ in 0..8 {
        create_key(&client).await.unwrap();
    }
    assert_eq!((server.calls(), server.version_checks()), (8, 1));

    // Calls to one node have a connection of their own.
    client.nodes()[0].submit_share("a share").await.unwrap();
    assert_eq!(server.version_checks(), 2);
}

#[tokio::test]
async fn calls_go_to_the_nodes_that_are_new_enough() {
    let ca = Ca::new();
    let old = node(&ca, TOO_OLD).await;
    let new = node(&ca, VersionReport::Supported).await;
    let client = Client::new(&config(&ca, &[&old.address, &new.address])).unwrap();
    for _ in 0..8 {
        create_key(&client).await.unwrap();
    }
    assert_eq!((old.calls(), new.calls()), (0, 8));
}

#[tokio::test]
async fn a_running_client_notices_the_upgrade() {
    let ca = Ca::new();
    let server = node(&ca, TOO_OLD).await;
    let client = Client::new(&config(&ca, &[&server.address])).unwrap();
    create_key(&client).await.unwrap_err();
    let _upgraded = server.restart(&ca).await;
    create_key(&client).await.unwrap();
}

#[tokio::test]
async fn a_check_without_a_response_fails_no_call() {
    let ca = Ca::new();
    for report in [VersionReport::Refusal, VersionReport::Silence] {
        let server = node(&ca, report).await;
        create_key(&Client::new(&config(&ca, &[&server.address])).unwrap()).await.unwrap();
        assert_eq!((server.calls(), server.version_checks()), (1, 1));
    }
}

#[tokio::test]
async fn a_front_is_not_asked_for_its_version() {
    let ca = Ca::new();
    let uris = [format!("strongroom://cluster/{CLUSTER}/front/edge")];
    let front = Server::start(&ca, &uris, vec![]).await;
    create_key(&Client::new(&config(&ca, &[&front.address])).unwrap()).await.unwrap();
    assert_eq!(front.version_checks(), 0);
}
