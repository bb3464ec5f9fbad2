//! Nodes renew the certificates that the cluster's own CA issues.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use strongroom_base::NodeId;
use strongroom_net::{CaDirectory, HostNames, TlsCredentials, TlsPaths, ValidityPeriod};
use strongroom_testkit::{Cluster, ExplainFailure as _, TestIdentity, wait};
use strongroom_wire::v1::SetCertificateAuthorityRequest;

const PATIENCE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);

/// One asks itself, the other is sealed and has to ask the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_renews_its_certificate_before_it_expires() {
    let cluster = Cluster::builder("renewal").serving().await.unwrap();
    let folder = cluster.pki().ca_path().parent().unwrap().to_owned();
    let text = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let administrator = cluster.administrator(cluster.node(1));
    let request = SetCertificateAuthorityRequest {
        certificate: text("ca.pem"),
        private_key: text("ca-key.pem"),
    };
    administrator
        .certificates()
        .set_certificate_authority(request)
        .await
        .explain("SetCertificateAuthority")
        .unwrap();

    let ca = CaDirectory::load(&folder).unwrap();
    let sealed = cluster.node(3);
    sealed.stop(PATIENCE).await.unwrap();
    for id in [2, 3] {
        let files = cluster.pki().files(TestIdentity::Node(id));
        let now = SystemTime::now();
        let validity = ValidityPeriod { not_before: now - DAY * 300, not_after: now + DAY * 10 };
        fs::remove_file(&files.cert).unwrap();
        fs::remove_file(&files.key).unwrap();
        let names = HostNames { dns: vec!["kms.example".to_owned()], ..HostNames::default() };
        ca.issue_node(&folder, NodeId::new(id).unwrap(), &names, validity).unwrap();
    }
    sealed.start().await.unwrap();
    for id in [2, 3] {
        let files = cluster.pki().files(TestIdentity::Node(id));
        let key = fs::read(&files.key).unwrap();
        let paths = TlsPaths {
            cert: files.cert.clone(),
            key: files.key.clone(),
            ca: cluster.pki().ca_path().to_owned(),
        };
        wait::until("the certificate is renewed", PATIENCE, || async {
            let present = TlsCredentials::load(&paths)?;
            let left = present.not_after().0 / 1000;
            let soon = (SystemTime::now() + DAY * 300).duration_since(SystemTime::UNIX_EPOCH)?;
            anyhow::ensure!(left > soon.as_secs(), "it expires at {left}");
            assert_eq!(HostNames::of_certificate(present.certificate()).dns, ["kms.example"]);
            Ok(())
        })
        .await
        .unwrap();
        assert_eq!(fs::read(&files.key).unwrap(), key, "the private key stays");
    }
    cluster.unseal(sealed).await.unwrap();
    cluster.finish().await.unwrap();
}
