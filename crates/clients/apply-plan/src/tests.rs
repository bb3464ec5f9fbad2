//! Tables of clusters and files, each with its plan. [`cluster`] explains the notation.

mod cluster;
mod pruning;
mod unexplained;

use std::path::Path;

use futures::executor::block_on;

use self::cluster::{DescribedCluster, document};
use crate::{Action, ApplyPlan, File, PlannedChange};

/// Parses a file whose lines are separated by semicolons.
fn parse(file: &str) -> anyhow::Result<File> {
    File::parse(&file.replace("; ", "\n"), Path::new("file.toml"), document)
}

/// Returns the changes for a file, followed by the notes and warnings, or else the error. A file
/// with an owner is pruned too.
fn plan_with(cluster: &str, file: &str, describe: fn(&PlannedChange) -> String) -> Vec<String> {
    let cluster = DescribedCluster::new(cluster);
    let planned = block_on(async {
        let file = parse(file)?;
        let mut plan = ApplyPlan::build(&file, &cluster, false).await?;
        if file.owner.is_some() {
            plan.plan_prune().await?;
        }
        anyhow::Ok(Vec::from_iter(plan.changes.iter().map(describe)))
    });
    match planned {
        Ok(changes) => [changes, cluster.shown.into_inner().unwrap()].concat(),
        Err(error) => vec![format!("error: {error:#}")],
    }
}

fn plan(cluster: &str, file: &str) -> Vec<String> {
    plan_with(cluster, file, |planned| format!("{}: {}", planned.subject, planned.change))
}

/// Returns the actions of each change by their names, and the change that creates their key.
fn actions(cluster: &str, file: &str) -> Vec<String> {
    plan_with(cluster, file, |planned| {
        let names = planned.actions.iter().cloned().map(|action| {
            let text = match action {
                Action::Send(mut request) => {
                    if planned.key_created_by.is_some() {
                        request.set_new_key("id-new".to_owned());
                    }
                    format!("{request:?}")
                }
                task => format!("{task:?}"),
            };
            text.split('(').next().unwrap().trim_end_matches("Request").to_owned()
        });
        let key = planned.key_created_by.map(|position| format!(" on the key of {position}"));
        Vec::from_iter(names).join(", ") + &key.unwrap_or_default()
    })
}

const READ_GRANT: &str = "keys.orders.grants.read = { user = 'ann', operations = ['Decrypt'] }";

#[test]
fn a_cluster_that_matches_the_file_needs_no_change() {
    for (cluster, file) in [
        ("policy allow", "policies.allow = 'allow'"),
        ("policy allow; user ann policy=allow", "users.ann.policies = ['allow']"),
        // What the file leaves out stays as it is.
        ("policy deny; user ann policy=deny tag=a:1 boundary=deny", "users.ann = {}"),
        ("key orders state=disabled tag=a:1", "keys.orders = {}"),
        ("user ann; key orders grant=apply::read@ann grant=manual@ann", READ_GRANT),
        ("key orders; alias old key=orders", "keys.orders = {}; aliases.old = 'orders'"),
        ("role night", "roles.night.trust = 'trusts/user/root'"),
    ] {
        assert_eq!(plan(cluster, file), [""; 0], "{file}");
    }
}

#[test]
fn each_change_comes_after_what_it_needs() {
    let cases: [(&str, &str, &[&str]); _] = [
        (
            "",
            "users.ann.groups = ['staff']; groups.staff.policies = ['allow']; policies.allow = 'allow'",
            &[
                "policy allow: create",
                "group staff: create",
                "group staff: attach allow",
                "user ann: create",
                "user ann: add to staff",
            ],
        ),
        (
            "",
            "roles.a.trust = 'trusts/role/b'; roles.b.trust = 'trusts/user/root'",
            &["role b: create", "role a: create"],
        ),
        // No `Deny` is missing in between.
        (
            "policy allow; policy deny; user ann policy=allow",
            "users.ann.policies = ['deny']",
            &["user ann: attach deny", "user ann: detach allow"],
        ),
        // Only an enabled key accepts the other changes.
        (
            "key orders state=disabled",
            "keys.orders = { enabled = true, rotation_days = 90 }",
            &["key alias/orders: enable", "key alias/orders: rotation_days 0 → 90"],
        ),
        (
            "key orders",
            "keys.orders = { enabled = false, rotation_days = 90 }",
            &["key alias/orders: rotation_days 0 → 90", "key alias/orders: disable"],
        ),
        (
            "risk all-keys; risk new-keys",
            "users.ann = {}; [cluster]; second_person = true; backups.destination = '/b'; \
             audit_retention.max_size = '4GiB'; audit_archive.destination = '/a'; \
             accepted_risks = { all-keys = 'few', new-keys = 'rare' }",
            &[
                "cluster.audit_archive: none → /a",
                "cluster.audit_retention: keep all → 4.00 GiB",
                "cluster.backups: none → /b every 24h, keep 30, continuous, hold new material",
                "cluster.accepted_risks: accept new-keys",
                "user ann: create",
                "cluster.accepted_risks: accept all-keys",
                "cluster: second_person → true",
            ],
        ),
    ];
    for (cluster, file, expected) in cases {
        assert_eq!(plan(cluster, file), expected, "{file}");
    }
}

#[test]
fn what_the_file_states_replaces_what_the_cluster_has() {
    let cases: [(&str, &str, &[&str]); _] = [
        ("policy allow", "policies.allow = 'deny'", &["policy allow: change"]),
        (
            "user ann tag=a:1 tag=b:1 owner=platform",
            "users.ann.tags = { b = '2' }",
            &["user ann: remove tags a", "user ann: set tags b=2"],
        ),
        (
            "policy deny; user ann boundary=deny",
            "users.ann.boundary = ''",
            &[r#"user ann: boundary "deny" → """#],
        ),
        (
            "key a; key b; alias old key=a",
            "aliases.old = 'b'",
            &["alias/old: move the alias from id-a to b"],
        ),
        (
            "user ann; user bob; key orders grant=apply::read@bob",
            READ_GRANT,
            &["key alias/orders: replace the grant read: Decrypt for ann, context any"],
        ),
        ("deleted ann by=platform", "owner = 'platform'; users.ann = {}", &["user ann: create"]),
    ];
    for (cluster, file, expected) in cases {
        assert_eq!(plan(cluster, file), expected, "{file}");
    }
}

#[test]
fn a_change_is_a_list_of_requests_that_name_their_new_key() {
    let new_key = format!(
        "{READ_GRANT}; keys.orders.rotation_days = 90; keys.orders.enabled = false; \
         aliases.old = 'orders'; users.ann = {{}}"
    );
    let cases: [(&str, &str, &[&str]); _] = [
        (
            "key other; alias old key=other",
            &new_key,
            &[
                "CreateUser",
                "CreateKey",
                "CreateAlias on the key of 1",
                "CreateGrant on the key of 1",
                "EnableKeyRotation on the key of 1",
                "DisableKey on the key of 1",
                "UpdateAlias on the key of 1",
            ],
        ),
        // The old grant stays until the new one exists.
        ("user ann; key orders grant=apply::read@bob", READ_GRANT, &["CreateGrant, RevokeGrant"]),
        ("", "cluster.backups.destination = '/b'", &["SetBackupSchedule, WaitUntilRestorable"]),
    ];
    for (cluster, file, expected) in cases {
        assert_eq!(actions(cluster, file), expected, "{file}");
    }
}

#[test]
fn a_file_that_cannot_be_applied_has_no_plan() {
    const TEAM: &str = "policy team.shop path=/teams/";
    for (cluster, file, expected) in [
        ("", "user.ann = {}", "unknown field `user`"),
        ("", r#"{ "users": { "ann": {}, "ann": {} } }"#, r#""ann" is there twice"#),
        ("", "keys.orders.rotation_days = 89", "rotation_days must be from 90 to 2560"),
        ("", "users.ann.policies = ['none']", "nor the cluster has the policy none"),
        ("", READ_GRANT, "nor the cluster has the user or role ann"),
        ("key a", "aliases.b = 'a'; aliases.c = 'b'", "not another alias of the file"),
        ("key orders", "keys.orders.spec = 'RSA_2048'", "it exists with another spec"),
        ("key orders state=deleting", "keys.orders = {}", "it is to be deleted"),
        ("key orders state=disabled", "keys.orders.rotation_days = 90", "it is not enabled"),
        ("key a; alias b key=a", "keys.a = {}; keys.b.enabled = false", "b is the same key as a"),
        ("user ann", "keys.orders.policy = 'names/user/ann'", "its policy would lock you out"),
        ("user ann owner=other", "owner = 'platform'; users.ann = {}", "with the owner other"),
        ("deleted ann by=other", "owner = 'platform'; users.ann = {}", "the user ann was deleted"),
        ("", "team = 'shop'", "there is no team shop"),
        (TEAM, "users.shop-ann = {}", "shop-ann has the prefix of the team shop"),
        (TEAM, "team = 'shop'; users.ann = {}", "ann must begin with shop-"),
        (TEAM, "team = 'shop'; users.shop-ann.roles = ['user']", "can't give fixed roles"),
        (
            "policy team.shop path=/teams/; key shop/orders",
            "team = 'shop'; keys.'shop/orders' = {}",
            "lacks the team's tag",
        ),
    ] {
        let result = plan(cluster, file).join("\n");
        assert!(result.starts_with("error: ") && result.contains(expected), "{file}: {result}");
    }
}
