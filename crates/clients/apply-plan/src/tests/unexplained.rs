//! Which of the cluster's access paths a file explains.

use futures::executor::block_on;
use strongroom_admin_workflows::v1::{
    AccessFact, AccessFactKind, AccessPath, AccessSource, Entity, PrincipalAccess,
};

use super::{READ_GRANT, cluster::DescribedCluster, parse};
use crate::ApplyPlan;

/// Returns whether the file explains all access, if the user `ann` has only this path.
fn is_explained(file: &str, path: AccessPath) -> bool {
    let mut cluster = DescribedCluster::new("policy allow; group staff; user ann; key orders");
    let arn = "arn:aws:iam::000000000000:user/ann".to_owned();
    let entity = Some(Entity { arn, id: "id-ann".to_owned(), ..<_>::default() });
    cluster.access = vec![PrincipalAccess { entity, paths: vec![path], ..<_>::default() }];
    let file = parse(file).unwrap();
    let plan = block_on(ApplyPlan::build(&file, &cluster, false)).unwrap();
    block_on(plan.find_unexplained(|_, _| ())).unwrap().unwrap().is_explained()
}

#[test]
fn a_path_is_explained_only_if_the_file_declares_all_that_it_rests_on() {
    let by = |source: AccessSource, name: &str| AccessPath {
        key_id: "id-orders".to_owned(),
        actions: vec!["kms:Decrypt".to_owned()],
        source: source.into(),
        source_name: name.to_owned(),
        ..<_>::default()
    };
    let by_policy = || by(AccessSource::Policy, "allow");
    let (name, value) = ("env".to_owned(), "prod".to_owned());
    let tag = AccessFact { kind: AccessFactKind::ResourceTag.into(), name, value };
    let by_tag = || AccessPath { facts: vec![tag.clone()], ..by_policy() };
    let attached = "policies.allow = 'allow'; users.ann.policies = ['allow']";
    let tagged = format!("{attached}; keys.orders.tags.env = 'prod'");
    let in_group =
        "policies.allow = 'allow'; groups.staff.policies = ['allow']; users.ann.groups = ['staff']";
    for (file, path, expected) in [
        (attached, by_policy(), true),
        (in_group, by_policy(), true),
        // The file attaches the policy, but somebody else decides what it says.
        ("users.ann.policies = ['allow']", by_policy(), false),
        ("policies.allow = 'allow'; users.ann = {}", by_policy(), false),
        (attached, by_tag(), false),
        (tagged.as_str(), by_tag(), true),
        (attached, by(AccessSource::InlinePolicy, "allow"), false),
        (READ_GRANT, by(AccessSource::Grant, "apply::read"), true),
        (READ_GRANT, by(AccessSource::Grant, "manual"), false),
        ("keys.orders = {}", by(AccessSource::ResourcePolicy, ""), false),
        ("users.ann.roles = ['user']", by(AccessSource::FixedRole, "user"), true),
        ("users.ann = {}", by(AccessSource::FixedRole, "user"), false),
    ] {
        assert_eq!(is_explained(file, path.clone()), expected, "{file}: {path:?}");
    }
}
