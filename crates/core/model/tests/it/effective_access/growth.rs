//! Ten times the applications take ten times the rows, however each gets its key.

use strongroom_model::{
    GrantSearch, GroupName, change_membership, create_group, list_grants, set_permissions_boundary,
    tag_user,
};

use super::*;
use crate::policies::user;

/// The number of ways in which [`add_application`] gives access.
const SHAPES: usize = 13;

/// Adds the user `appN` with a key that only it can use, directly or through a role. Returns the key.
fn add_application(cluster: &mut Cluster, number: usize) -> KeyId {
    let name = format!("app{number}");
    let tagged = [("env", "prod"), ("app", name.as_str())];
    let key = cluster.world.key_with(&cluster.root, &tagged);
    let alias = format!("alias/{name}/main");
    cluster.add_alias(&alias, key).unwrap();
    cluster.world.token(&cluster.root, &name, Role::Policy, 0);
    let own_tags = tags(&tagged);
    let set = cluster
        .world
        .administer(&cluster.root, |ctx, by, _| tag_user(ctx, by, &user(&name), &own_tags));
    set.unwrap();

    let (uses, own_arn) = (|| allow("kms:Encrypt", "*"), iam_arn(&format!("user/{name}")));
    let by_tag = |value: &str| when(uses(), "StringEquals", "aws:ResourceTag/app", value);
    let by_arn = allow("kms:Encrypt", &format!("arn:aws:kms:*:*:key/{key}"));
    // Every application rotates its own access key.
    let mut statements = vec![
        allow("iam:CreateAccessKey", "arn:aws:iam::*:user/${aws:username}"),
        allow(json!(["kms:DescribeKey", "kms:ListKeys"]), "*"),
    ];
    match number % SHAPES {
        0 => statements.extend([by_arn, allow("kms:CreateAlias", "*")]),
        1 => statements.push(when(by_tag(&name), "StringLike", "aws:ResourceTag/env", "pro*")),
        2 => statements.push(by_tag("${aws:PrincipalTag/app}")),
        3 => statements.push(when(
            uses(),
            "StringEquals",
            "aws:PrincipalTag/app",
            "${aws:ResourceTag/app}",
        )),
        4 => {
            statements.push(when(uses(), "ForAnyValue:StringEquals", "kms:ResourceAliases", &alias))
        }
        5 => statements.push(when(
            uses(),
            "StringLike",
            "kms:RequestAlias",
            "alias/${aws:username}/*",
        )),
        6 => cluster
            .set_key_policy(key, &with(uses(), "Principal", json!({ "AWS": own_arn })))
            .unwrap(),
        7 => {
            let only_own = when(uses(), "ArnEquals", "aws:PrincipalArn", &own_arn);
            cluster.set_key_policy(key, &with(only_own, "Principal", "*")).unwrap();
        }
        8 => cluster.grant(key, &name).unwrap(),
        9 => {
            cluster.add_role(&name, &trusting(&own_arn, "sts:AssumeRole"), &tagged);
            cluster.give(&format!("role/{name}"), &by_tag("${aws:PrincipalTag/app}")).unwrap();
        }
        10 => {
            cluster.add_role(&name, &trusting(ACCOUNT, "sts:AssumeRole"), &[]);
            cluster.give(&format!("role/{name}"), &by_arn).unwrap();
            statements.push(allow("sts:AssumeRole", &iam_arn(&format!("role/{name}"))));
        }
        // This is how a team's policy confines its members.
        11 => {
            let denial = with(allow("*", "arn:aws:kms:*:*:key/*"), "Effect", "Deny");
            statements
                .extend([uses(), when(denial, "StringNotEquals", "aws:ResourceTag/app", &name)]);
        }
        _ => {
            let limit = format!("limit{number}");
            cluster.put_policy(&limit, &by_tag(&name)).unwrap();
            let set = cluster.world.administer(&cluster.root, |ctx, by, _| {
                set_permissions_boundary(ctx, by, &user(&name), Some(&policy(&limit)), false)
            });
            set.unwrap();
            statements.push(uses());
        }
    }
    cluster.give(&name, &statements.into()).unwrap();
    key
}

/// Returns the rows that each question reads in a cluster with this many applications.
fn rows_read(count: usize) -> BTreeMap<&'static str, usize> {
    let mut cluster = Cluster::new();
    let keys = Vec::from_iter((0..count).map(|number| add_application(&mut cluster, number)));
    let names = Vec::from_iter((0..count).map(|number| format!("app{number}")));
    let group = GroupName::new("group_name", "apps").unwrap();
    let (world, root) = (&mut cluster.world, &cluster.root);
    let created = world
        .administer(root, |ctx, by, _| create_group(ctx, by, &group, &EntityOptions::default()));
    created.map(drop).unwrap();
    for name in &names {
        world
            .administer(root, |ctx, by, _| change_membership(ctx, by, &group, &user(name), true))
            .unwrap();
    }
    // This user has a step for each application.
    cluster.add_user("deploy", "", &[]);
    cluster.give("deploy", &allow(json!(["sts:AssumeRole", "iam:CreateAccessKey"]), "*")).unwrap();

    let state = cluster.state();
    let ids = Vec::from_iter(keys.iter().map(ToString::to_string));
    let query = |keys: &[String], principals: &[String]| {
        let mut query = AccessQuery::new(keys, principals, &[]).unwrap();
        query.all_keys = true;
        query.all_principals = !keys.is_empty();
        query
    };
    let mut rows = BTreeMap::new();
    for (question, query, applications) in [
        ("everything", AccessQuery::everything(), count),
        ("a file", query(&ids, &names), count),
        ("a group", query(&[], &["group/apps".to_owned()]), count),
        ("one key", query(&ids[..1], &[]), 1),
        ("one application", query(&[], &names[..1]), 1),
        ("the user with many steps", query(&[], &["deploy".to_owned()]), 0),
    ] {
        state.count.set(0);
        let found = state.review(&cluster.root, &query, &Arc::default(), 5);
        rows.insert(question, state.count.get());

        let is_application = |found: &&ReviewedPrincipal| found.entity.arn.contains(":user/app");
        assert_eq!(found.iter().filter(is_application).count(), applications, "{question}");
        for application in found.iter().filter(is_application) {
            let number: usize =
                application.entity.arn.rsplit("app").next().unwrap().parse().unwrap();
            let reached = Vec::from_iter(application.paths.iter().map(|path| path.key));
            assert_eq!(reached, [keys[number]], "{question}, application {number}");
        }
    }
    rows
}

#[test]
fn ten_times_the_applications_read_at_most_eleven_times_the_rows() {
    let (small, large) = (rows_read(2 * SHAPES), rows_read(20 * SHAPES));
    for (question, rows) in &small {
        assert!(large[question] <= 11 * rows, "{question}: {small:?} {large:?}");
    }
}

#[test]
fn a_search_for_grants_reads_only_the_keys_of_its_grantee_once_the_index_is_built() {
    let mut cluster = Cluster::new();
    let keys = Vec::from_iter((0..40).map(|number| {
        let (name, key) = (format!("app{number}"), cluster.world.key(&cluster.root));
        cluster.add_user(&name, "", &[]);
        cluster.grant(key, &name).unwrap();
        RowId::key(key)
    }));
    let index = Arc::<AccessIndex>::default();
    // Returns the keys and the rows that were read. Each call has time for one row of the index.
    let search = |cluster: &Cluster, name: &str| {
        let state = cluster.state();
        let (ctx, caller) = (state.context(), state.view.login(&cluster.root));
        let search = GrantSearch::new(&ctx, &caller, &user(name)).unwrap().unwrap();
        let list_rows = |table| Ok(state.list(table));
        state.count.set(0);
        let call = || search.candidate_keys(&ctx, &list_rows, Arc::clone(&index), &|| true);
        let found = std::iter::repeat_with(call).find_map(Result::unwrap).unwrap();
        (found, state.count.get())
    };
    assert_eq!(search(&cluster, "app0").0, [keys[0]]);
    assert_eq!(search(&cluster, "app1"), (vec![keys[1]], 0));
    assert_eq!(search(&cluster, "root"), (vec![], 0));

    let later = cluster.world.key(&cluster.root);
    cluster.grant(later, "app1").unwrap();
    assert!(index.mark_changed(RowTable::KeyGrants, RowId::key(later)));
    let mut both = [keys[1], RowId::key(later)];
    both.sort_unstable();
    assert_eq!(search(&cluster, "app1").0, both);
}

#[test]
fn a_page_of_grants_looks_up_only_the_principals_of_its_own_grants() {
    let mut cluster = Cluster::new();
    let key = cluster.world.key(&cluster.root);
    cluster.add_user("app", "", &[]);
    let page = |cluster: &Cluster, after| {
        let state = cluster.state();
        let (ctx, caller) = (state.context(), state.view.login(&cluster.root));
        let listed = list_grants(&ctx, &caller, &key_ref(key), None, |id| Some(id) > after, 4);
        let ids = listed.unwrap().unwrap().into_iter().map(|view| view.grant.id);
        (Vec::from_iter(ids), state.count.get())
    };
    (0..4).for_each(|_| cluster.grant(key, "app").unwrap());
    let (_, rows_of_one_page) = page(&cluster, None);
    (4..40).for_each(|_| cluster.grant(key, "app").unwrap());
    let mut all = Vec::new();
    for _ in 0..10 {
        let (ids, rows) = page(&cluster, all.last().copied());
        assert_eq!(rows, rows_of_one_page);
        all.extend(ids);
    }
    assert!(all.len() == 40 && all.is_sorted_by(|one, next| one < next));
}
