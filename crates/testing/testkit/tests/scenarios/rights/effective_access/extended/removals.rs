//! In random states, the warnings and exit codes after a removal, and the list of a recovery, agree
//! with real calls.

use strongroom_fuzz::Random;

use super::{super::super::*, Changes, Decisions, SEED, USERS, World, all_actions, when};

const ROUNDS: usize = 16;
/// The number of random changes before each round.
const CHANGES: usize = 5;
/// The list of a recovery takes a backup, so only some rounds check it.
const ROUNDS_PER_RECOVERY: usize = 8;

/// One user's access to one action on one key.
#[derive(Debug)]
struct Access {
    user: &'static str,
    key: String,
    action: &'static str,
}

impl Access {
    fn operation(&self) -> &str {
        self.action.trim_start_matches("kms:")
    }

    /// Whether a real call is allowed: with the user's own credentials, or else in a role's session.
    fn is_among(&self, real: &Decisions, in_role: bool) -> bool {
        real.keys().any(|(user, role, key, action, _)| {
            (*user, key, *action, !role.is_empty()) == (self.user, &self.key, self.action, in_role)
        })
    }
}

impl Site {
    /// Returns the list that a recovery from the present state gives for review.
    fn recovery_list(&self, name: &str) -> Vec<String> {
        let mut shares = String::new();
        for (number, share) in self.cluster.init_secrets().shares.iter().enumerate() {
            self.write(&format!("old-{number}"), share);
            shares += &format!(" --share-file old-{number}");
        }
        self.run_all(&[&format!("backup create {name}.srb")]);
        let ca = self.cluster.pki().ca_path();
        let result = self.json(&format!(
            "backup replace-secrets {name}.srb{shares} --old-ca {} --to {name} --share-dir {name}-shares --shares 1",
            ca.display()
        ));
        result["access"].as_array().unwrap().iter().map(text).collect()
    }
}

impl World {
    /// Returns commands that add one path for an access, and the command that takes it away again.
    fn draw_path(&self, random: &mut Random, access: &Access, name: &str) -> (Vec<String>, String) {
        let (user, key) = (access.user, &access.key);
        let on_key = with(allow(access.action), "Resource", format!("arn:aws:kms:*:*:key/{key}"));
        let (put, attach) =
            (format!("policy put {name} one.json"), format!("policy attach {name} --user {user}"));
        let by_tag = |kind: &str| {
            when(on_key.clone(), "StringEquals", &format!("aws:{kind}Tag/{name}"), "x")
        };
        let (statement, gives, take) = match random.below(8) {
            0 => (on_key, vec![put, attach], format!("policy detach {name} --user {user}")),
            1 => (on_key, vec![put, attach], format!("policy put {name} none.json")),
            2 => {
                let inline = format!("policy inline put {name} one.json --user {user}");
                (on_key, vec![inline], format!("policy inline delete {name} --user {user}"))
            }
            3 => {
                let (create, attach) = (
                    format!("group create {name}"),
                    format!("policy attach {name} --group {name}"),
                );
                let gives = vec![put, create, attach, format!("group add {name} {user}")];
                (on_key, gives, format!("group remove {name} {user}"))
            }
            4 => {
                let gives = vec![put, attach, format!("user tag {user} {name}=x")];
                (by_tag("Principal"), gives, format!("user untag {user} {name}"))
            }
            5 => {
                let gives = vec![put, attach, format!("key tag set {key} {name}=x")];
                (by_tag("Resource"), gives, format!("key tag remove {key} {name}"))
            }
            6 => {
                let by_alias = when(
                    on_key,
                    "ForAnyValue:StringEquals",
                    "kms:ResourceAliases",
                    &format!("alias/{name}"),
                );
                (
                    by_alias,
                    vec![put, attach, format!("alias create {name} {key}")],
                    format!("alias delete {name}"),
                )
            }
            _ => {
                let grant =
                    format!("{key} --user {user} --name {name} --operation {}", access.operation());
                (on_key, vec![format!("grant create {grant}")], format!("grant revoke {grant}"))
            }
        };
        self.site.write("one.json", document(&statement));
        self.site.write("none.json", document(&allow("kms:ListKeys")));
        (gives, take)
    }

    /// Removes what would block every path for an access, except a `Deny` in the user's policies.
    async fn unblock(&self, Access { user, key, .. }: &Access) {
        let account =
            with(allow(json!(["kms:*", "ssh:*"])), "Principal", json!({ "AWS": ACCOUNT }));
        for (method, request) in [
            ("Policies/CreateUser", json!({ "principal_name": user })),
            ("Access/Unlock", json!({ "principal": user })),
            ("Policies/SetPermissionsBoundary", json!({ "principal": user })),
            ("Keys/CancelKeyDeletion", json!({ "key_id": key })),
            ("Keys/PutKeyPolicy", json!({ "key_id": key, "policy": document(&account) })),
        ] {
            let _may_not_apply = self.site.root.call(method, request).await;
        }
    }

    /// Counts the paths without a step that the cluster computes for an access.
    async fn count_paths(&self, access: &Access) -> usize {
        let is_for_access = |path: &&Value| {
            path["key_id"] == access.key
                && path["step"].as_str().is_none_or(str::is_empty)
                && path["actions"].as_array().unwrap().contains(&access.action.into())
        };
        self.paths(access.user).await.iter().filter(is_for_access).count()
    }

    /// After one path has ended, a warning names the access exactly if a real call is still allowed.
    async fn check_warning(&mut self, random: &mut Random, access: &Access, name: &str) {
        let (gives, take) = self.draw_path(random, access, name);
        let at_first = self.count_paths(access).await;
        // The state can forbid a step, for example if the key is pending deletion.
        if gives.iter().all(|line| self.site.command(line).0) {
            let had_effect = self.count_paths(access).await > at_first;
            let (code, result) = self.site.json_and_code(&take);
            assert_eq!(code, 0, "{take}: {result}");
            let start =
                format!("{} can still call {} on the key ", access.user, access.operation());
            let is_direct = |warning: &String| {
                warning.starts_with(&start)
                    && !warning.contains(": after ")
                    && !warning.contains("no credential")
            };
            let warns = result["warnings"]
                .as_array()
                .into_iter()
                .flatten()
                .map(text)
                .any(|line| is_direct(&line));
            let remains = access.is_among(&self.decisions().await, false);
            assert!(!result.to_string().contains("not checked"), "{take}: {result}");
            if had_effect {
                assert_eq!(warns, remains, "{access:?}, {take}: {result:#}");
                self.count(if warns { "warnings" } else { "silent removals" });
            } else {
                assert!(remains || !warns, "{access:?}, {take}: {result:#}");
            }
        }
        // A user can have only a few policies.
        self.site.command(&format!("policy detach {name} --user {}", access.user));
    }

    /// `key disallow` fails if a real call is still allowed, and otherwise only for a reason that it names.
    async fn check_exit_code(&mut self, access: &Access) {
        let Access { user, key, .. } = access;
        let line = format!("key disallow {key} --user {user} --operation {}", access.operation());
        let (code, result) = self.site.json_and_code(&line);
        let real = self.decisions().await;
        if access.is_among(&real, false) || access.is_among(&real, true) {
            assert_eq!(code, 3, "{line}: {result}");
            self.count("end states that were not reached");
        } else if code == 0 {
            self.count("end states that were reached");
        } else {
            // These calls bring no session tags, and have only the credentials that the test has made.
            let said = result.to_string();
            assert!(
                code == 3 && (said.contains("no credential") || said.contains("Tag/")),
                "{line}: {said}"
            );
        }
    }

    /// Every call that is allowed has a line in the list of a recovery, and so has no other call of a user
    /// with an access key.
    async fn check_recovery_list(&mut self, name: &str) {
        let (real, list) = (self.decisions().await, self.site.recovery_list(name));
        let ways = |holder: &str, key: &str, action: &str| {
            let way = |line: &String| {
                let (actions, rest) =
                    line.strip_prefix(&format!("{holder} can call "))?.split_once(" on ")?;
                let (keys, way) = rest.split_once(": ")?;
                let has_action =
                    actions.split(", ").any(|listed| listed == action.trim_start_matches("kms:"));
                (has_action && keys.contains(key) && !way.starts_with("after "))
                    .then(|| way.to_owned())
            };
            Vec::from_iter(list.iter().filter_map(way))
        };
        for (user, role, key, action, _) in real.keys() {
            let holder =
                if role.is_empty() { format!("user/{user}") } else { format!("role/{role}") };
            assert!(!ways(&holder, key, action).is_empty(), "{holder} {action} {key}: {list:#?}");
            self.count("calls in the list of a recovery");
        }
        for user in USERS {
            let found = self
                .site
                .administer("Iam/ListEffectiveAccess", json!({ "principals": [user] }))
                .await;
            if !found["principals"][0]["credentials"].to_string().contains("an access key") {
                continue;
            }
            for probe in self.probes.iter().filter(|probe| self.actions.contains(&probe.action)) {
                let access = Access { user, key: probe.key.clone(), action: probe.action };
                let listed = ways(&format!("user/{user}"), &probe.key, probe.action);
                let is_listed = listed.iter().any(|way| way.contains("a token of the role policy"));
                assert!(!is_listed || access.is_among(&real, false), "{access:?}: {listed:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_random_changes_removals_and_recoveries_agree_with_real_calls() {
    let seed = std::env::var("ACCESS_SEED").map_or(SEED, |seed| seed.parse().unwrap());
    let (mut world, mut changes) = (World::new().await, Changes::new(Random::new(seed)));
    let mut random = Random::new(!seed);
    // Only these can be the operation of a grant.
    let actions =
        Vec::from_iter(all_actions().into_iter().filter(|action| action.starts_with("kms:")));
    for round in 0..ROUNDS {
        let action = actions[round % actions.len()];
        world.actions = vec![action];
        let root = world.site.root.clone();
        changes.make(&mut world, &root, CHANGES).await;
        let probes = Vec::from_iter(world.probes.iter().filter(|probe| probe.action == action));
        let (user, key) = (*random.pick(&USERS), random.pick(&probes).key.clone());
        let access = Access { user, key, action };
        // Random changes soon block nearly everything, so most rounds clear the way.
        if !random.one_in(5) {
            world.unblock(&access).await;
        }
        world.renew_credentials().await;
        // Every other round has a further path, so that something can remain.
        if round % 2 == 1 {
            let statement =
                with(allow(action), "Resource", format!("arn:aws:kms:*:*:key/{}", access.key));
            let policy = json!({ "holder": user, "policy_name": "further", "document": document(&statement) });
            let _may_lack_user = root.call("Iam/PutInlinePolicy", policy).await;
        }
        if (round + 1) % ROUNDS_PER_RECOVERY == 0 {
            world.actions = all_actions();
            world.check_recovery_list(&format!("recovery{round}")).await;
            world.actions = vec![action];
        }
        if world.site.command(&format!("user show {user}")).0 {
            world.check_warning(&mut random, &access, &format!("drawn{round}")).await;
            world.check_exit_code(&access).await;
        }
    }
    for user in USERS {
        let (code, result) = world.site.json_and_code(&format!("user revoke {user}"));
        assert!(code != 3 && world.working(user).await.is_empty(), "{user}: {result}");
    }
    eprintln!("{:#?}", world.checked);
    for part in [
        "warnings",
        "silent removals",
        "end states that were reached",
        "end states that were not reached",
        "calls in the list of a recovery",
    ] {
        assert!(seed != SEED || world.checked.get(part) > Some(&1), "{part}: {:?}", world.checked);
    }
    world.site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_a_recovery_shows_access_by_tags_and_wider_grants() {
    let site = Site::new("recovery-list").await;
    let key = site.aliased_key("orders").await;
    let by_tag = |action, tag| when(allow(action), "StringEquals", tag, "x");
    site.user(
        "ann",
        &json!([
            by_tag("kms:Encrypt", "aws:ResourceTag/t"),
            by_tag("kms:Decrypt", "aws:PrincipalTag/t")
        ]),
    )
    .await;
    site.user("manager", &allow("strongroom:CreateBackup")).await;
    site.role("night", &trust("AWS", &arn("user/ann")), &allow("kms:Sign")).await;
    site.run_all(&[
        "grant create orders --user ann --operation GenerateDataKey --context-subset tenant=a",
    ]);
    let before = site.recovery_list("before");
    for start in [
        "user/root is an administrator",
        "role/night trusts {",
        "user/manager has further rights by the policy manager",
        "policy manager is {",
    ] {
        assert!(before.iter().any(|line| line.starts_with(start)), "{start}: {before:#?}");
    }
    assert!(
        before.iter().any(|line| line.ends_with("is for contexts with at least tenant=a")),
        "{before:#?}"
    );

    site.run_all(&[
        "key tag set orders t=x",
        "user tag ann t=x",
        "grant create orders --user ann --operation GenerateDataKey",
    ]);
    let mut added = site.recovery_list("after");
    added.retain(|line| !before.contains(line));
    let ways =
        [("Decrypt", "their tag t=x"), ("Encrypt", "its tag t=x"), ("GenerateDataKey", "grant ")];
    assert_eq!(added.len(), ways.len(), "{added:#?}");
    for (line, (action, way)) in added.iter().zip(ways) {
        assert!(line.starts_with(&format!("user/ann can call {action} on ")), "{line}");
        assert!(line.contains(&format!("{key} (alias/orders)")) && line.contains(way), "{line}");
    }
    site.finish().await;
}
