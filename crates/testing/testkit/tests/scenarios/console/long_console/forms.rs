//! The console's forms: what they overwrite, and what they say about their result.

use strongroom_testkit::Cluster;

use super::cluster::{run_against, script};

#[tokio::test(flavor = "multi_thread")]
async fn forms_keep_the_changes_of_others_and_tell_what_a_removal_leaves() {
    let Some(mut command) = script("forms.mjs") else { return };
    let backups = tempfile::tempdir().unwrap();
    let builder = Cluster::builder("console-forms").nodes(1);
    let builder = builder.set("backup", "directory", backups.path().to_str().unwrap());
    let cluster = builder.serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token.clone();
    run_against(cluster, command.env("BACKUPS", backups.path()), &token).await;
}
