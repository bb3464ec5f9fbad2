//! After random changes, every tool agrees with real calls.

mod changes;
mod operations;
mod removals;
mod size;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use strongroom_fuzz::Random;

use self::{
    changes::{ACTIONS, Changes, KEY_ALIASES, ROLES, USERS},
    operations::{Probe, TRANSFER_KEY, all_actions},
};
use super::{super::*, when};

const SEED: u64 = 2;
const ROUNDS: usize = 24;
/// The number of changes that stay in each round, and of those that are undone.
const CHANGES: usize = 12;
/// How many actions besides `kms:Encrypt` a round draws its changes from, and makes its calls with.
const ACTIONS_OF_ROUND: usize = 2;

/// A real request: its user, the role that the user has assumed or an empty text, its key, its action,
/// and which of several forms it has.
type Request = (&'static str, &'static str, String, &'static str, String);
/// The requests that passed the access check, each with the reason of any other refusal.
type Decisions = BTreeMap<Request, String>;

/// The cluster of the test, with every credential that its users were ever given.
struct World {
    site: Site,
    /// The two keys of the file, a third symmetric one, and one of each other kind.
    keys: Vec<String>,
    probes: Vec<Probe>,
    /// The actions that the present round is about.
    actions: Vec<&'static str>,
    credentials: BTreeMap<&'static str, Vec<Caller>>,
    /// How often each part of the test has had something to check.
    checked: BTreeMap<&'static str, usize>,
}

impl World {
    /// Applies a file that has the first two keys, users and policies, and the first group and role.
    async fn new() -> Self {
        let site = Site::new("random-access").await;
        let of_tenant =
            when(allow(ACTIONS[0]), "StringEquals", "kms:EncryptionContext:tenant", "a");
        let by_tag =
            when(allow(ACTIONS[1]), "StringEquals", "aws:ResourceTag/t", "${aws:PrincipalTag/t}");
        let by_alias = when(
            allow(ACTIONS[0]),
            "ForAnyValue:StringEquals",
            "kms:ResourceAliases",
            KEY_ALIASES[0],
        );
        let file = json!({
            "keys": { "k0": { "grants": { "own": { "user": "u2", "operations": ["Encrypt"] } } }, "k1": { "tags": {} },
                TRANSFER_KEY: { "policy": operations::transfer_key_policy() } },
            "policies": { "p0": document(&json!([of_tenant, by_tag])), "p1": document(&by_alias) },
            "groups": { "g0": { "policies": ["p1"] } },
            "users": { "u0": { "policies": ["p0"] }, "u1": { "groups": ["g0"] } },
            "roles": { "r0": { "trust": document(&trust("AWS", &arn("user/u0"))), "policies": ["p1"] } },
        });
        site.write("file.json", file.to_string());
        site.run_all(&[
            "role detach application user",
            "user create u2",
            "key create --alias k2",
            "apply file.json",
        ]);
        let id = |alias| text(&site.json(&format!("key show {alias}"))["key_metadata"]["key_id"]);
        let mut keys = Vec::from(["k0", "k1", "k2"].map(id));
        keys.extend(operations::create_other_kinds(&site).await);
        let probes = operations::find_probes(&site, &keys).await;
        site.run_all(&["apply file.json --check --strict"]);
        let mut world = Self {
            site,
            keys,
            probes,
            actions: all_actions(),
            credentials: BTreeMap::new(),
            checked: BTreeMap::new(),
        };
        world.renew_credentials().await;
        world
    }

    fn count(&mut self, what: &'static str) {
        *self.checked.entry(what).or_default() += 1;
    }

    /// Returns the callers with which a user can authenticate.
    async fn working(&self, user: &str) -> Vec<Caller> {
        let mut working = Vec::new();
        for caller in self.credentials.get(user).into_iter().flatten() {
            working.extend(
                caller.call("Access/WhoAmI", json!({})).await.is_ok().then(|| caller.clone()),
            );
        }
        working
    }

    /// Gives an access key to each user who has no credential that works.
    async fn renew_credentials(&mut self) {
        for user in USERS {
            if self.working(user).await.is_empty()
                && let Ok(key) = self
                    .site
                    .root
                    .call("Access/CreateAccessKey", json!({ "principal": user }))
                    .await
            {
                self.credentials.entry(user).or_default().push(self.site.person(&key).grpc);
            }
        }
    }

    /// Sends each form of each action on each key, and adds those that are not denied.
    async fn probe(
        &self,
        (user, role): (&'static str, &'static str),
        caller: &Caller,
        into: &mut Decisions,
    ) {
        let aliases = self.site.administer("Keys/ListAliases", json!({})).await["aliases"].take();
        let is_compared = |alias: &&Value| alias["alias_name"] == KEY_ALIASES[1];
        let aliased = aliases.as_array().into_iter().flatten().find(is_compared);
        let mut requests = Vec::new();
        for probe in self.probes.iter().filter(|probe| self.actions.contains(&probe.action)) {
            requests.push((probe, probe.key.as_str()));
            let has_alias = aliased.is_some_and(|alias| alias["target_key_id"] == probe.key);
            requests.extend(has_alias.then_some((probe, KEY_ALIASES[1])));
        }
        for group in requests.chunks(32) {
            let results =
                join_all(group.iter().map(|(probe, name)| probe.send(caller, name))).await;
            for ((probe, _), (form, reason)) in group.iter().zip(results) {
                if reason.is_empty() || reason.starts_with("KEY_") {
                    into.insert((user, role, probe.key.clone(), probe.action, form), reason);
                } else {
                    assert!(
                        [DENIED, "DENIAL_LIMIT"].contains(&reason.as_str()),
                        "{form}: {reason}"
                    );
                }
            }
        }
    }

    /// Returns the requests for one action on one key.
    fn probes_of(&self, key: &str, action: &str) -> impl Iterator<Item = &Probe> {
        self.probes.iter().filter(move |probe| probe.key == key && probe.action == action)
    }

    /// Makes real calls with every credential, and in every role that it can assume.
    async fn decisions(&self) -> Decisions {
        let mut decisions = Decisions::new();
        for user in USERS {
            for caller in self.working(user).await {
                self.probe((user, ""), &caller, &mut decisions).await;
                for role in ROLES {
                    let request = json!({ "role": role, "session_name": "one" });
                    if let Ok(session) = caller.call("Access/AssumeRole", request).await {
                        self.probe((user, role), &self.site.person(&session).grpc, &mut decisions)
                            .await;
                    }
                }
            }
        }
        decisions
    }

    /// Returns the computed access paths of a user for which a credential works.
    async fn paths(&self, user: &str) -> Vec<Value> {
        let request = json!({ "principals": [user], "all_keys": true });
        let mut found =
            self.site.administer("Iam/ListEffectiveAccess", request).await["principals"][0].take();
        let is_working = found["credential_status"] == "CREDENTIAL_STATUS_WORKING";
        assert_eq!(is_working, !self.working(user).await.is_empty(), "{user}: {found}");
        let paths = found["paths"].take();
        paths
            .as_array()
            .into_iter()
            .flatten()
            .filter(|it| it["lacks_credential"] != true)
            .cloned()
            .collect()
    }

    /// An action has a path exactly if some request is allowed, and one without conditions only if all are.
    async fn check_computed_access(&mut self, real: &Decisions) {
        for user in USERS {
            let paths = self.paths(user).await;
            let shown = Value::from(paths.clone()).to_string();
            let (keys, actions) = (self.keys.clone(), self.actions.clone());
            for (key, action) in
                keys.iter().flat_map(|key| actions.iter().map(move |action| (key, *action)))
            {
                let allowed = |role: &str| {
                    real.keys()
                        .filter(|it| (it.0, it.1, &it.2, it.3) == (user, role, key, action))
                        .count()
                };
                let matching = |step: &str, target: &str| {
                    let is = |value: &Value, wanted| value.as_str().unwrap_or("") == wanted;
                    let has_action =
                        |it: &Value| it["actions"].as_array().unwrap().contains(&action.into());
                    let all = paths.iter().filter(|it| it["key_id"] == **key && has_action(it));
                    Vec::from_iter(
                        all.filter(|it| is(&it["step"], step) && is(&it["step_target"], target)),
                    )
                };
                let direct = matching("", "");
                let context = format!("{user} {action} {key}: {shown}");
                assert_eq!(!direct.is_empty(), allowed("") > 0, "{context}");
                if !direct.is_empty() {
                    self.count(action);
                }
                if direct.iter().any(|it| it["conditions"].as_array().is_none_or(Vec::is_empty)) {
                    assert!(allowed("") >= self.probes_of(key, action).count(), "{context}");
                    self.count("paths without conditions");
                    continue;
                }
                for role in ROLES {
                    let steps = matching("sts:AssumeRole", &format!("role/{role}"));
                    // A session could bring tags of its own, which these requests don't. A key's tag can be
                    // compared with them.
                    let needs_tag =
                        steps.iter().all(|it| it["conditions"].to_string().contains("Tag/"));
                    assert!(!steps.is_empty() || allowed(role) == 0, "{role}: {context}");
                    assert!(needs_tag || allowed(role) > 0, "{role}: {context}");
                    self.checked.entry("roles").and_modify(|it| *it += steps.len()).or_default();
                }
                if direct.is_empty()
                    && action == ACTIONS[0]
                    && self.probes_of(key, action).next().is_some()
                {
                    let grant = json!({ "key_id": key, "grantee_principal": user, "operations": ["Encrypt"] });
                    let inline = json!({ "holder": user, "policy_name": "step", "document": document(&allow(action)) });
                    for (step, target, method, request) in [
                        ("kms:CreateGrant", String::new(), "Keys/CreateGrant", grant),
                        (
                            "iam:PutUserPolicy",
                            format!("user/{user}"),
                            "Iam/PutInlinePolicy",
                            inline,
                        ),
                    ] {
                        if self.gains_by(user, key, method, request).await {
                            assert!(!matching(step, &target).is_empty(), "{step}: {context}");
                            self.count("steps");
                        }
                    }
                }
            }
        }
    }

    /// Checks every action on every kind of key, under conditions that only some operations can meet.
    async fn check_every_operation(&mut self) {
        let uses = || {
            allow(json!([
                "kms:*crypt*",
                "kms:Gen*",
                "kms:Sign",
                "kms:Verify*",
                "kms:*capsulate",
                "kms:Derive*",
                "ssh:*"
            ]))
        };
        let tenant = "kms:EncryptionContext:tenant";
        // The other side of a re-encryption has no context, and must stay open.
        let on_keys =
            Value::from_iter(self.keys.iter().map(|key| format!("arn:aws:kms:*:*:key/{key}")));
        let denial = with(with(uses(), "Effect", "Deny"), "Resource", on_keys);
        // The user u0 can assume that role.
        let policies =
            ["u2", "role/r0"].map(|holder| json!({ "holder": holder, "policy_name": "every" }));
        for statements in [
            uses(),
            when(uses(), "StringEquals", tenant, "a"),
            when(uses(), "StringEquals", "kms:SigningAlgorithm", "ECDSA_SHA_256"),
            when(uses(), "StringEquals", "kms:MacAlgorithm", "HMAC_SHA_256"),
            when(uses(), "StringEquals", "kms:KeyAgreementAlgorithm", "ECDH"),
            when(uses(), "StringEquals", "kms:EncapsulationAlgorithm", "ML_KEM"),
            when(uses(), "StringEquals", "kms:DataKeyPairSpec", "ECC_NIST_P256"),
            when(uses(), "StringEquals", "kms:KeyUsage", "SIGN_VERIFY"),
            when(uses(), "StringEquals", "ssh:Principal", "deploy"),
            json!([uses(), when(denial, "StringNotEquals", tenant, "a")]),
        ] {
            for policy in &policies {
                let request = with(policy.clone(), "document", document(&statements));
                self.site.administer("Iam/PutInlinePolicy", request).await;
            }
            let real = self.decisions().await;
            self.check_computed_access(&real).await;
        }
        for policy in policies {
            self.site.administer("Iam/DeleteInlinePolicy", policy).await;
        }
    }

    /// Checks a state in which users can give themselves access, which random changes rarely reach.
    async fn check_steps(&mut self) {
        let steps = json!({ "Effect": "Allow", "Action": ["kms:CreateGrant", "iam:PutUserPolicy"], "Resource": "*" });
        let policy = |user| json!({ "holder": user, "policy_name": "steps" });
        for user in ["u1", "u2"] {
            self.site
                .administer("Iam/PutInlinePolicy", with(policy(user), "document", document(&steps)))
                .await;
        }
        let real = self.decisions().await;
        self.check_computed_access(&real).await;
        for user in ["u1", "u2"] {
            self.site.administer("Iam/DeleteInlinePolicy", policy(user)).await;
        }
    }

    /// Whether a user can encrypt with a key after making a call itself. The call is undone.
    async fn gains_by(&self, user: &'static str, key: &str, method: &str, request: Value) -> bool {
        let (callers, mut after) = (self.working(user).await, Decisions::new());
        for caller in &callers {
            let Ok(made) = caller.call(method, request.clone()).await else { continue };
            for caller in &callers {
                self.probe((user, ""), caller, &mut after).await;
            }
            let (method, request) = match made.get("grant_id") {
                Some(id) => ("Keys/RevokeGrant", json!({ "key_id": key, "grant_id": id })),
                None => {
                    ("Iam/DeleteInlinePolicy", json!({ "holder": user, "policy_name": "step" }))
                }
            };
            self.site.administer(method, request).await;
            break;
        }
        after.keys().any(|it| it.2 == key && it.3 == ACTIONS[0])
    }

    /// Whatever the file did not allow at first is reported, if it concerns the file's users or keys.
    async fn check_drift(&mut self, at_first: &Decisions) {
        let (code, result) = self.site.json_and_code("apply file.json --strict --reuse-name");
        if code == 1 {
            return self.count("files that could not be applied");
        }
        let findings = result["access"]["unexplained"].as_array().unwrap();
        for (user, role, key, action, form) in self.decisions().await.into_keys() {
            let is_new =
                !at_first.keys().any(|it| (it.0, it.1, &it.2, it.3) == (user, role, &key, action));
            if is_new && (user != "u2" || self.keys[..2].contains(&key)) {
                let is_named = |it: &Value| {
                    (it["principal"] == user || it["principal"] == format!("role/{role}"))
                        && it["key_ids"].as_array().unwrap().contains(&key.as_str().into())
                };
                let has_anyway = !role.is_empty()
                    && at_first.keys().any(|it| (it.0, &it.2, it.3) == (user, &key, action));
                assert!(
                    has_anyway || (code == 3 && findings.iter().any(is_named)),
                    "{user} {role} {action} {key} {form}: {result:#}"
                );
                self.count("drift");
            }
        }
    }

    /// With only its generated policy, a user can make exactly the calls that it could make before.
    async fn check_generated_policy(&mut self, user: &'static str) {
        let Ok(found) = self.site.root.call("Policies/GetUser", json!({ "principal": user })).await
        else {
            return;
        };
        let names = |field: &str| {
            Vec::from_iter(found["user"][field].as_array().into_iter().flatten().map(text))
        };
        let own = async || {
            let mut all = self.decisions().await;
            all.retain(|it, _| (it.0, it.1) == (user, ""));
            all
        };
        let before = own().await;
        let (code, generated) = self.site.json_and_code(&format!("policy generate {user}"));
        // A fixed role's rights count as the user's own, also where no token has that role.
        if code != 0 || generated["Statement"] == json!([]) || !names("roles").is_empty() {
            return;
        }
        let name = format!("swap{}", self.checked.get("generated policies").unwrap_or(&0));
        let swapper = self.site.token(&name, "ROLE_ADMINISTRATOR").await;
        let call = async |method, request| {
            swapper.call(method, request).await.explain(&format!("{generated:#}")).unwrap()
        };
        for name in names("policy_names") {
            call("Policies/DetachPolicy", json!({ "policy_name": name, "principal": user })).await;
        }
        for name in names("inline_policy_names") {
            call("Iam/DeleteInlinePolicy", json!({ "policy_name": name, "holder": user })).await;
        }
        for name in names("group_names") {
            call("Policies/RemoveUserFromGroup", json!({ "group_name": name, "principal": user }))
                .await;
        }
        call(
            "Iam/PutInlinePolicy",
            json!({ "holder": user, "policy_name": "least", "document": generated.to_string() }),
        )
        .await;
        assert_eq!(own().await, before, "{generated:#}");
        assert_eq!(self.site.undo_all(&format!("--since 1h --by {name}")).0, 0);
        self.count("generated policies");
    }

    /// After a colleague's changes are undone, each decision is as before. Only credentials stay lost.
    async fn check_undo(&mut self, changes: &mut Changes, round: usize) {
        self.renew_credentials().await;
        let (before, colleague) = (self.decisions().await, format!("colleague{round}"));
        let mut had_credentials = BTreeSet::new();
        for user in USERS {
            had_credentials.extend((!self.working(user).await.is_empty()).then_some(user));
        }
        let caller = self.site.token(&colleague, "ROLE_ADMINISTRATOR").await;
        changes.make(self, &caller, CHANGES).await;
        let (_, result) = self.site.undo_all(&format!("--since 1h --by {colleague}"));
        let remaining = result["remaining"].as_array().unwrap_or_else(|| panic!("{result}"));
        let is_named = |user: &str| {
            remaining.iter().any(|it| text(&it["subject"]).starts_with(&format!("user/{user},")))
        };
        let mut after = self.decisions().await;
        if after == before {
            return self.count("undos that restored everything");
        }
        // Whoever is named may have lost credentials. With a new access key, nothing else differs.
        self.renew_credentials().await;
        after = self.decisions().await;
        let differing =
            before.iter().filter(|(request, reason)| after.get(*request) != Some(reason));
        let differing =
            differing.chain(after.iter().filter(|(request, _)| !before.contains_key(*request)));
        for (request, _) in differing.filter(|(request, _)| had_credentials.contains(request.0)) {
            let has_failed_step = remaining.iter().any(|it| it["command"].is_string());
            assert!(is_named(request.0) || has_failed_step, "{request:?}: {result:#}");
            self.count("decisions that an undo named");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_random_changes_every_tool_agrees_with_real_calls() {
    let seed = std::env::var("ACCESS_SEED").map_or(SEED, |seed| seed.parse().unwrap());
    let (mut world, mut changes) = (World::new().await, Changes::new(Random::new(seed)));
    let at_first = world.decisions().await;
    world.check_every_operation().await;
    world.actions = ACTIONS.into();
    world.check_steps().await;
    let others = Vec::from_iter(all_actions().into_iter().filter(|action| *action != ACTIONS[0]));
    let mut others = others.into_iter().cycle();
    for round in 0..ROUNDS {
        world.actions = others.by_ref().take(ACTIONS_OF_ROUND).chain([ACTIONS[0]]).collect();
        let root = world.site.root.clone();
        changes.make(&mut world, &root, CHANGES).await;
        let real = world.decisions().await;
        world.check_computed_access(&real).await;
        world.check_generated_policy(USERS[round % USERS.len()]).await;
        world.check_drift(&at_first).await;
        world.check_undo(&mut changes, round).await;
    }
    eprintln!("{:#?}", world.checked);
    for part in [
        "paths without conditions",
        "roles",
        "steps",
        "drift",
        "generated policies",
        "undos that restored everything",
    ]
    .into_iter()
    .chain(all_actions())
    {
        assert!(
            seed != SEED
                || world.checked.get(part) > Some(if part.contains(':') { &0 } else { &2 }),
            "{part}: {:?}",
            world.checked
        );
    }
    world.site.finish().await;
}
