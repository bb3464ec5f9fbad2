//! Nothing but the audit log grows with the years of a quiet cluster, and its last backup restores.

use std::{fs, path::Path, time::Duration};

use anyhow::ensure;
use jiff::Timestamp;
use strongroom_net::last_expiry;
use strongroom_testkit::{
    Cluster, ExplainFailure as _, Node, SkewedClock, TestIdentity, faults::files_under,
    fixture::CliRunner, skip, wait,
};

use crate::backups::{backup, restore};

const PATIENCE: Duration = Duration::from_mins(2);
/// Ten years, in steps of two months.
const STEPS: i64 = 60;
const STEP_SECONDS: i64 = 61 * 86_400;
/// Each table can have 16 small files before they are merged.
const TABLE_FILES_MAX: usize = 100;

fn table_files(node: &Node) -> usize {
    let files = files_under(node.data_dir()).unwrap();
    let live = files.iter().filter(|it| !it.starts_with(node.data_dir().join("snapshots")));
    // While the node checks its state, this folder has a second link to each file.
    let live = live.filter(|it| !it.starts_with(node.data_dir().join("state/verifying")));
    live.filter(|file| file.extension().is_some_and(|it| it == "sst")).count()
}

/// The full backups in a location, without the copied log and the audit archive.
fn backups_in(location: &Path) -> Vec<std::path::PathBuf> {
    let files = files_under(location).unwrap().into_iter();
    files.filter(|file| file.extension().is_some_and(|extension| extension == "srb")).collect()
}

/// What is in a folder, and what it takes.
fn size(folder: &Path) -> (usize, u64) {
    let files = files_under(folder).unwrap();
    (files.len(), files.iter().filter_map(|it| fs::metadata(it).ok()).map(|it| it.len()).sum())
}

/// Waits until no rotation is overdue by a clock that is `ahead_seconds` ahead. If the clock jumped
/// again before that, one rotation would stand for two.
async fn rotated(shell: &CliRunner<'_>, key_id: &str, ahead_seconds: i64) {
    let done = wait::until("the key is rotated", PATIENCE, || async {
        let versions = shell.expect_output(&format!("key rotations {key_id}"), 0, "next at ");
        let (_, date) = versions.rsplit_once("next at ").unwrap();
        let next: Timestamp = date.trim().parse()?;
        ensure!(next.as_second() > Timestamp::now().as_second() + ahead_seconds, "{versions}");
        Ok(())
    });
    done.await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn backups_of_a_quiet_cluster_leave_no_files_behind() {
        let cluster = Cluster::builder("quiet").nodes(1).serving().await.unwrap();
        let (node, administrator) = (cluster.node(1), cluster.administrator(cluster.node(1)));
        for _ in 0..50 {
            administrator.create_key("between two backups").await.unwrap();
            backup(&administrator).await.unwrap();
        }
        assert!(table_files(node) < TABLE_FILES_MAX, "{}", table_files(node));
        cluster.finish().await.unwrap();
    }
}

mod long_time {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn ten_years_of_backups_rotations_tokens_and_renewals() {
        let folder = tempfile::tempdir().unwrap();
        let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
            return skip("libfaketime is not installed");
        };
        let place = folder.path().join("backups");
        fs::create_dir(&place).unwrap();
        let mut builder =
            Cluster::builder("ten-years").nodes(1).shares(1, 1).certificate_days(4400);
        builder = builder.set("backup", "directory", place.to_str().unwrap());
        for (name, value) in clock.environment() {
            builder = builder.environment(1, name, value);
        }
        let cluster = builder.serving().await.unwrap();
        let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
        let user = node.caller().with_token(&tenant.user);
        let (blob, key) = user.data_key(&tenant.key_id, &[]).await.unwrap();
        let shell = CliRunner::new(&cluster, &tenant.administrator).with_env(clock.environment());
        shell.expect_output("cluster ca adopt pki", 0, "");
        shell.expect_output("tls node --renew --dir pki --id 1", 0, "");
        shell.expect_output(
            &format!("key enable-rotation {} --duration 90d", tenant.key_id),
            0,
            "",
        );
        shell.expect_output(
            &format!("backup schedule set {} --every 1h --keep 5", place.display()),
            0,
            "",
        );

        let mut halfway = (0, 0);
        for step in 1..=STEPS {
            // A running node gets only one certificate in a real minute.
            if step % 4 == 0 {
                node.restart().await.unwrap();
                node.wait_seal("sealed").await.unwrap();
                fs::write(cluster.folder().join("share"), &cluster.init_secrets().shares[0])
                    .unwrap();
                shell.expect_output("unseal --share-file share", 0, "");
                node.wait_seal("unsealed").await.unwrap();
            }
            shell.expect_output("token create --user job --role user --duration 1h", 0, "");
            let before = backups_in(&place);
            clock.set(step * STEP_SECONDS).unwrap();
            // Only the command line shares the node's clock, and so accepts its renewed certificate.
            let today = Timestamp::from_second(Timestamp::now().as_second() + step * STEP_SECONDS);
            let accept = format!("cluster accept-time {}", today.unwrap().strftime("%F"));
            shell.expect_output(&accept, 0, "follows");
            let backed_up =
                wait::until("a backup is made, and the certificate lasts", PATIENCE, || async {
                    ensure!(
                        backups_in(&place).iter().any(|it| !before.contains(it)),
                        "in step {step}"
                    );
                    let expires =
                        last_expiry(&fs::read(cluster.pki().files(TestIdentity::Node(1)).cert)?)
                            .unwrap();
                    let next = Timestamp::now().as_second() + (step + 2) * STEP_SECONDS;
                    ensure!(expires.0 / 1000 > u64::try_from(next)?, "no renewal in step {step}");
                    Ok(())
                });
            backed_up.await.unwrap();
            rotated(&shell, &tenant.key_id, step * STEP_SECONDS).await;
            assert!(table_files(node) < TABLE_FILES_MAX, "{} in step {step}", table_files(node));
            if step == STEPS / 2 {
                halfway = size(node.data_dir());
            }
        }
        let tidy = wait::until("tokens and backups are deleted", PATIENCE, || async {
            let tokens = shell.run_json(&["token", "list"])?.output;
            ensure!(
                !tokens.to_string().contains("\"job\"") && backups_in(&place).len() == 5,
                "{tokens}"
            );
            Ok(())
        });
        tidy.await.unwrap();
        for kind in
            ["certificate_expiry", "certificate_renewal", "backup_failing", "scheduled_tasks"]
        {
            node.wait_warning(kind, false).await.unwrap();
        }
        let (files, bytes) = size(node.data_dir());
        println!("after five years {halfway:?} files and bytes, after ten {:?}", (files, bytes));
        assert!(files < 3 * TABLE_FILES_MAX && bytes < 64 << 20);
        let versions = shell.expect_output(&format!("key rotations {}", tenant.key_id), 0, "");
        assert_eq!(versions.matches("AUTOMATIC").count(), 40, "{versions}");

        let last = fs::read(files_under(&place).unwrap().into_iter().max().unwrap()).unwrap();
        let (id, ceremony) = (cluster.pki().cluster(), cluster.init_secrets());
        cluster.finish().await.unwrap();
        let restored = Cluster::builder("restored").nodes(1).cluster(id).start().await.unwrap();
        let operator = restored.node(1).caller_as(TestIdentity::Operator).unwrap();
        restore(&operator, &last, false).await.explain("a restore").unwrap();
        restored.remember_init_secrets(ceremony);
        restored.unseal_all().await.unwrap();
        let user = restored.node(1).caller().with_token(&tenant.user);
        assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), key);
        restored.finish().await.unwrap();
    }
}
