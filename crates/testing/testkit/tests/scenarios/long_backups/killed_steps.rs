//! SIGKILL at any step of a removal, a backup, a restore and a recovery leaves the old state or the new
//! one, and always a cluster that opens. (`membership` has the same for nodes that join.)

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use strongroom_testkit::{
    Cluster, ExplainFailure as _, StatusExt as _, TestIdentity, load::LoadGenerator, server_binary,
    wait,
};
use strongroom_wire::v1::RemoveMemberRequest;

use crate::{
    backups::{backup, restore},
    long_membership::membership,
};

const PATIENCE: Duration = Duration::from_mins(1);

/// Milliseconds after the beginning of a step.
const MOMENTS: [u64; 5] = [0, 20, 80, 300, 1000];

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_leaves_a_removal_that_is_completed() {
    let cluster = Cluster::builder("killed-removal").nodes(5).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, 4);
    let mut left = vec![1, 2, 3, 4, 5];
    for moment in [0, 100] {
        let leader = cluster.leader().await.unwrap();
        let gone = *left.iter().find(|id| **id != leader.id).unwrap();
        left.retain(|id| *id != gone);
        let request = RemoveMemberRequest { node_id: gone, accept_loss_of_quorum: false };
        let mut administrator = cluster.administrator(&leader).cluster();
        let (_answer, ()) = tokio::join!(administrator.remove_member(request), async {
            tokio::time::sleep(Duration::from_millis(moment)).await;
            leader.kill().unwrap();
        });
        cluster.restart_and_unseal(&leader).await.unwrap();
        // The call may not have arrived.
        wait::until("the member is removed", PATIENCE, || async {
            let administrator = cluster.administrator(&*cluster.leader().await?);
            administrator.cluster().remove_member(request).await.explain("RemoveMember")?;
            Ok(())
        })
        .await
        .unwrap();
        membership::has(&cluster, &left).await;
        cluster.node(gone).kill().unwrap();
    }
    let history = load.stop().await.unwrap();
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let user = cluster.node(left[0]).caller().with_token(&tenant.user);
    assert!(history.verify_decryption(&user).await.unwrap() > 0);
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_backups_restores_and_recoveries_can_be_repeated() {
    let old = Cluster::builder("killed-backup").serving().await.unwrap();
    let (id, ceremony, tenant) =
        (old.pki().cluster(), old.init_secrets(), old.tenant().await.unwrap());
    let load = LoadGenerator::start(&old, &tenant, 8);
    load.wait_for_results(300, PATIENCE).await.unwrap();
    let history = load.stop().await.unwrap();
    let node = old.follower().await.unwrap();
    for moment in [0, 20, 80] {
        let administrator = old.administrator(&node);
        let (_cut, ()) = tokio::join!(backup(&administrator), async {
            tokio::time::sleep(Duration::from_millis(moment)).await;
            node.kill().unwrap();
        });
        old.restart_and_unseal(&node).await.unwrap();
    }
    let bytes = backup(&old.administrator(&node)).await.explain("a backup").unwrap();
    old.kill_all().unwrap();
    let recovered =
        recover(&node.folder().join("server.toml"), &old.folder().join("recovered.srb"));
    for node in old.nodes() {
        node.start().await.unwrap();
    }
    old.unseal_all().await.unwrap();
    old.require_equal_hashes().await.unwrap();
    old.finish().await.unwrap();

    for (at, moment) in MOMENTS.into_iter().enumerate() {
        // Both files open.
        let (bytes, unsigned) = if at % 2 == 0 { (&bytes, false) } else { (&recovered, true) };
        let new = Cluster::builder("killed-restore").cluster(id).start().await.unwrap();
        let first = new.node(1);
        let operator = first.caller_as(TestIdentity::Operator).unwrap();
        let (_cut, ()) = tokio::join!(restore(&operator, bytes, unsigned), async {
            tokio::time::sleep(Duration::from_millis(moment)).await;
            first.kill().unwrap();
        });
        first.start().await.unwrap();
        let operator = first.caller_as(TestIdentity::Operator).unwrap();
        wait::until("the cluster is restored", PATIENCE, || async {
            match restore(&operator, bytes, unsigned).await {
                Ok(_) => Ok(()),
                Err(status) if status.reason() == "ALREADY_FORMED" => Ok(()),
                Err(status) => Err(anyhow::anyhow!("{status:?}")),
            }
        })
        .await
        .unwrap();
        new.remember_init_secrets(ceremony.clone());
        for node in new.nodes() {
            node.wait_seal("sealed").await.unwrap();
        }
        new.unseal_all().await.unwrap();
        new.require_equal_hashes().await.unwrap();
        let user = new.node(2).caller().with_token(&tenant.user);
        assert!(history.verify_decryption(&user).await.unwrap() > 30);
        new.finish().await.unwrap();
    }
}

/// Kills `strongroom recover` at each moment, and returns what it writes when it isn't killed.
fn recover(config: &Path, file: &Path) -> Vec<u8> {
    let command = || {
        let mut command = Command::new(server_binary().unwrap());
        command.arg("recover").arg("--config").arg(config).arg("--write").arg(file);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    for moment in MOMENTS {
        let mut running = command().spawn().unwrap();
        std::thread::sleep(Duration::from_millis(moment));
        running.kill().unwrap();
        running.wait().unwrap();
        // Whole or absent.
        if file.exists() {
            let verified = Command::new(server_binary().unwrap())
                .args(["backup", "verify"])
                .arg(file)
                .output()
                .unwrap();
            assert!(verified.status.success(), "{verified:?}");
            fs::remove_file(file).unwrap();
        }
    }
    assert!(command().status().unwrap().success());
    fs::read(file).unwrap()
}
