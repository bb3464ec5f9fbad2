//! For random policies, the review with candidates finds exactly what the one without them finds.

use std::collections::BTreeSet;

use strongroom_fuzz::Random;
use strongroom_model::{
    GroupName, change_membership, create_group, set_permissions_boundary, tag_resource, tag_user,
    update_role,
};

use super::*;
use crate::policies::user;

const CLUSTERS: u64 = 30;
/// A review uses the index only if it has more keys than 8.
const KEYS: usize = 9;
const USERS: [&str; 3] = ["ann", "anna", "bob"];
const ROLES: [&str; 2] = ["night", "nightly"];
const GROUPS: [&str; 2] = ["ops", "staff"];
const TAG_NAMES: [&str; 3] = ["app", "App", "env"];
const TAG_VALUES: [&str; 5] = ["ann", "anna", "Ann", "bob", ""];
const ALIASES: [&str; 5] = ["alias/ann", "alias/ann/a", "alias/Ann", "alias/anna/a", "alias/bob"];

/// A cluster, and the source of its random changes.
struct Trial {
    cluster: Cluster,
    keys: Vec<KeyId>,
    random: Random,
}

impl Trial {
    fn new(seed: u64) -> Self {
        let mut trial =
            Self { cluster: Cluster::new(), keys: Vec::new(), random: Random::new(seed) };
        for (name, path) in USERS.into_iter().zip(["", "/staff/", "/staff/deep/"]) {
            let tag = trial.tag();
            trial.cluster.add_user(name, path, &[tag]);
        }
        for name in ROLES {
            let tag = trial.tag();
            trial.cluster.add_role(name, &trusting(ACCOUNT, "sts:AssumeRole"), &[tag]);
        }
        let Cluster { world, root } = &mut trial.cluster;
        for name in GROUPS {
            let (name, options) = (GroupName::new("name", name).unwrap(), EntityOptions::default());
            world
                .administer(root, |ctx, by, _| create_group(ctx, by, &name, &options))
                .map(drop)
                .unwrap();
        }
        if seed.is_multiple_of(8) {
            world.token(root, "fixed", Role::User, 0);
        }
        (0..KEYS).for_each(|_| trial.add_key());
        trial
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        self.random.pick(choices)
    }

    fn tag(&mut self) -> (&'static str, &'static str) {
        (self.pick(&TAG_NAMES), self.pick(&TAG_VALUES))
    }

    fn key(&mut self) -> KeyId {
        *self.random.pick(&self.keys)
    }

    fn add_key(&mut self) {
        let tags = [self.tag()];
        let count = usize::from(!self.random.one_in(4));
        self.keys.push(self.cluster.world.key_with(&self.cluster.root, &tags[..count]));
    }

    /// Returns a user, or `role/NAME`.
    fn principal(&mut self) -> String {
        match self.random.one_in(3) {
            true => format!("role/{}", self.pick(&ROLES)),
            false => self.pick(&USERS).to_owned(),
        }
    }

    /// Returns what the `Principal` of a statement, or a grant, can name.
    fn caller(&mut self) -> String {
        match self.random.below(6) {
            0 => iam_arn("root"),
            1 => iam_arn("role/night"),
            2 => format!("arn:aws:sts::{ACCOUNT}:assumed-role/{}/one", self.pick(&ROLES)),
            _ => iam_arn(self.pick(&["user/ann", "user/staff/anna", "user/staff/deep/bob"])),
        }
    }

    fn resource(&mut self) -> String {
        let key = self.key().to_string();
        match self.random.below(12) {
            0 => format!("arn:aws:kms:local:{ACCOUNT}:key/{key}"),
            1 => format!("arn:aws:kms:*:*:key/{key}"),
            2 => format!("arn:aws:kms:*:{ACCOUNT}:key/{}*", &key[..1]),
            3 => format!("arn:aws:kms:*:*:*{}", &key[35..]),
            4 => "arn:aws:kms:*:*:key/*".to_owned(),
            5 => "arn:aws:kms:*:*:alias/${aws:PrincipalTag/app}*".to_owned(),
            6 | 7 => {
                let name = self.pick(&[
                    "user/ann",
                    "user/*/anna",
                    "user/staff/*",
                    "user/${aws:username}",
                    "user/a?n",
                    "user/*${aws:PrincipalTag/app}",
                    "role/night",
                    "role/night*",
                    "group/ops",
                ]);
                format!("arn:aws:iam::{}:{name}", self.pick(&["*", ACCOUNT]))
            }
            _ => "*".to_owned(),
        }
    }

    fn add_condition(&mut self, statement: Value) -> Value {
        let mut key = self.pick(&[
            "aws:ResourceTag/app",
            "aws:ResourceTag/app",
            "aws:ResourceTag/ENV",
            "iam:ResourceTag/app",
            "kms:ResourceAliases",
            "kms:RequestAlias",
            "aws:PrincipalTag/app",
            "aws:username",
            "aws:PrincipalArn",
            "kms:EncryptionContext:app",
        ]);
        let value = match key {
            "aws:PrincipalArn" => self.caller(),
            _ => {
                let prefix = if key.contains("Alias") { "alias/" } else { "" };
                let rest = self.pick(&[
                    "ann",
                    "ann",
                    "Ann",
                    "bob",
                    "ann*",
                    "*a",
                    "an?",
                    "${aws:username}",
                    "${aws:PrincipalTag/app}",
                    "${aws:PrincipalTag/env, 'bob'}",
                    "${aws:ResourceTag/app}",
                    "${kms:EncryptionContext:app}",
                ]);
                format!("{prefix}{rest}")
            }
        };
        let operator = format!(
            "{}{}{}",
            self.pick(&["", "", "", "ForAnyValue:", "ForAllValues:"]),
            self.pick(&[
                "StringEquals",
                "StringEquals",
                "StringLike",
                "StringLike",
                "StringEqualsIgnoreCase",
                "StringNotEquals",
                "StringNotLike",
            ]),
            self.pick(&["", "", "", "", "IfExists"]),
        );
        let statement = when(statement, &operator, key, &value);
        if self.random.one_in(4) {
            key = if self.random.one_in(3) { "aws:ResourceTag/env" } else { key };
            return when(statement, "Null", key, self.pick(&["false", "false", "true"]));
        }
        statement
    }

    fn statement(&mut self) -> Value {
        let action = self.pick(&[
            "kms:Encrypt",
            "kms:Encrypt",
            "kms:Encrypt",
            "kms:Decrypt",
            "kms:Decrypt",
            "kms:DisableKey",
            "kms:TagResource",
            "kms:*Alias",
            "kms:CreateGrant",
            "kms:PutKeyPolicy",
            "sts:AssumeRole",
            "iam:CreateAccessKey",
            "iam:AddUserToGroup",
            "iam:TagUser",
            "iam:Detach*",
            "iam:*Boundary",
            "strongroom:ManageKeysWithoutApproval",
        ]);
        let is_denial = self.random.one_in(5);
        let action = if is_denial && !self.random.one_in(3) { "*" } else { action };
        let mut statement =
            json!({ "Effect": if is_denial { "Deny" } else { "Allow" }, "Action": action });
        let element = if self.random.one_in(8) { "NotResource" } else { "Resource" };
        statement[element] = (0..=self.random.below(2)).map(|_| self.resource()).collect();
        for _ in 0..*self.random.pick(&[0, 1, 1, 1, 2]) {
            statement = self.add_condition(statement);
        }
        statement
    }

    fn statements(&mut self) -> Value {
        let mut statements = Vec::from_iter((0..=self.random.below(4)).map(|_| self.statement()));
        // A step that gains something takes two statements that fit, which chance rarely gives.
        let encrypt = allow("kms:Encrypt", "*");
        match self.random.below(10) {
            0 => {
                let key = self.pick(&["kms:ResourceAliases", "kms:RequestAlias"]);
                let by_alias = when(encrypt, "ForAnyValue:StringEquals", key, self.pick(&ALIASES));
                statements.extend([allow("kms:*Alias", "*"), by_alias]);
            }
            1 => statements.push(allow(json!(["iam:*Boundary", "iam:Detach*"]), "*")),
            _ => {}
        }
        statements.into()
    }

    /// Returns a statement of a key policy or trust policy.
    fn for_callers(&mut self, statement: Value) -> Value {
        match self.random.one_in(2) {
            true => self.add_condition(with(statement, "Principal", "*")),
            false => with(statement, "Principal", json!({ "AWS": self.caller() })),
        }
    }

    /// Makes a random change. The cluster refuses some, such as a `Deny` that can't hold.
    fn change(&mut self) -> Result<(), Refusal> {
        let (key, principal, tag) = (self.key(), self.principal(), tags(&[self.tag()]));
        let (statements, group) = (self.statements(), self.pick(&GROUPS));
        let (alias, caller) = (self.pick(&ALIASES), self.caller());
        let on_key = allow(self.pick(&["kms:Encrypt", "kms:CreateAlias"]), "*");
        let on_key = self.for_callers(on_key);
        let trust = trusting(ACCOUNT, self.pick(&["sts:AssumeRole", "sts:*"]));
        let trust = self.for_callers(trust);
        let (choice, cluster) = (self.random.below(14), &mut self.cluster);
        let (world, root) = (&mut cluster.world, &cluster.root);
        match choice {
            0 => world
                .administer(root, |ctx, by, _| tag_resource(ctx, by, &key_ref(key), &tag, None)),
            1 => world.administer(root, |ctx, by, _| tag_user(ctx, by, &user(&principal), &tag)),
            2 | 3 => cluster.add_alias(alias, key),
            4 => cluster.set_key_policy(key, &on_key),
            5 => cluster.grant(key, &caller),
            6 => {
                let settings = RoleSettings::new(Some(document(&trust)), None, None)?;
                let role = user(&format!("role/{}", self.random.pick(&ROLES)));
                world.administer(root, |ctx, by, _| update_role(ctx, by, &role, &settings))
            }
            7 => {
                let group = GroupName::new("name", group)?;
                world.administer(root, |ctx, by, _| {
                    change_membership(ctx, by, &group, &user(&principal), true)
                })
            }
            8 => cluster.give(&format!("group/{group}"), &statements),
            9 if self.random.one_in(2) => {
                cluster.put_policy("limit", &statements)?;
                cluster.world.administer(&cluster.root, |ctx, by, _| {
                    set_permissions_boundary(
                        ctx,
                        by,
                        &user(&principal),
                        Some(&policy("limit")),
                        false,
                    )
                })
            }
            _ => cluster.give(&principal, &statements),
        }
    }

    fn make_changes(&mut self, mut count: usize) {
        while count > 0 {
            count -= usize::from(self.change().is_ok());
        }
    }

    /// Returns a query for some names, with or without documents that limit the result.
    fn query(&mut self) -> AccessQuery {
        let keys = self.keys.iter().take(*self.random.pick(&[0, 1, KEYS]));
        let keys = Vec::from_iter(keys.map(ToString::to_string));
        let holders = [self.principal(), format!("group/{}", self.pick(&GROUPS))];
        let covered_by =
            Vec::from_iter(self.random.one_in(2).then(|| document(&self.statements())));
        let mut query = AccessQuery::new(&keys, &holders, &covered_by).unwrap();
        query.all_keys = !self.random.one_in(3);
        query.all_principals = self.random.one_in(2);
        query
    }
}

/// Returns a line for each principal and each of its paths.
fn lines(found: &[ReviewedPrincipal]) -> Vec<String> {
    let mut lines = Vec::new();
    for principal in found {
        let arn = &principal.entity.arn;
        lines.push(format!("{arn} {:?}", principal.credentials));
        lines.extend(principal.paths.iter().map(|path| {
            let (key, how) = (path.key, &path.description);
            format!("{arn} {key} {:?} {how} {:?} {:?}", path.actions, path.step, path.facts)
        }));
    }
    lines
}

/// Returns the rows that were written or deleted between two states.
fn differing_rows(one: &CountedRows, other: &CountedRows) -> Vec<(RowTable, RowId)> {
    let versions = |state: &CountedRows| {
        let rows = state.view.all_rows().into_iter();
        BTreeSet::from_iter(rows.map(|row| (row.table, row.id, row.version.tag)))
    };
    (&versions(one) ^ &versions(other)).into_iter().map(|(table, id, _)| (table, id)).collect()
}

/// Reviews everything in an earlier state with the index of the present one, one key at a time.
fn review_earlier(
    [earlier, present]: [&CountedRows; 2],
    index: Arc<AccessIndex>,
) -> Vec<ReviewedPrincipal> {
    let query = AccessQuery::everything();
    let (earlier_ctx, present_ctx) = (earlier.context(), present.context());
    let (list_earlier, list_present) =
        (|table| Ok(earlier.list(table)), |table| Ok(present.list(table)));
    let mut now = AccessReview::unrestricted(&present_ctx, &query, &list_present).unwrap();
    assert!(now.use_index(index, &|| false).unwrap());
    let mut before = AccessReview::unrestricted(&earlier_ctx, &query, &list_earlier).unwrap();
    before.use_index_of(&now, differing_rows(earlier, present).into_iter());
    let mut found = Vec::<ReviewedPrincipal>::new();
    for row in before.principal_rows().unwrap() {
        let (mut whole, mut last_key) = before.examine(row, None, |_| true).unwrap();
        while last_key.is_some() {
            let (part, next) = before.examine(row, last_key, |_| true).unwrap();
            match (&mut whole, part) {
                (Some(whole), part) => {
                    whole.paths.extend(part.into_iter().flat_map(|part| part.paths))
                }
                (None, part) => whole = part,
            }
            last_key = next;
        }
        found.extend(whole);
    }
    found
}

#[test]
fn the_review_with_candidates_equals_the_full_one() {
    let (mut paths, mut steps, mut fast_rows, mut full_rows) = (0, BTreeSet::new(), 0, 0);
    for seed in 0..CLUSTERS {
        let mut trial = Trial::new(seed);
        let kept = Arc::<AccessIndex>::default();
        let mut earlier: Option<(CountedRows, Vec<String>)> = None;
        for change_count in [16, 6, 6] {
            trial.make_changes(change_count);
            trial.add_key();
            let (state, query) = (trial.cluster.state(), trial.query());
            // The index outlasts the changes, and learns of them as that of a node does.
            for (table, row) in earlier.iter().flat_map(|(old, _)| differing_rows(old, &state)) {
                assert!(kept.mark_changed(table, row));
            }
            let review = |query: &AccessQuery, index: &Arc<AccessIndex>, rows: &mut usize| {
                state.count.set(0);
                let found = state.review(&trial.cluster.root, query, index, usize::MAX);
                *rows += state.count.get();
                found
            };
            let without = Arc::new(AccessIndex::with_limit(0));
            let full = review(&AccessQuery::everything(), &without, &mut full_rows);
            let fast = review(&AccessQuery::everything(), &kept, &mut fast_rows);
            assert_eq!(lines(&fast), lines(&full), "seed {seed}");
            let named =
                [&Arc::default(), &without].map(|index| lines(&review(&query, index, &mut 0)));
            assert_eq!(named[0], named[1], "seed {seed}, with names");
            if let Some((old, expected)) = &earlier {
                let found = review_earlier([old, &state], Arc::clone(&kept));
                assert_eq!(lines(&found), *expected, "seed {seed}, the earlier state");
            }

            for path in full.iter().flat_map(|principal| &principal.paths) {
                paths += 1;
                steps.extend(path.step.as_ref().map(|(action, _)| action.name()));
            }
            earlier = Some((state, lines(&full)));
        }
    }
    // The trials must have something to find, and the index must save something.
    assert!(
        paths > 1000 && steps.len() >= 8 && steps.contains("kms:CreateAlias"),
        "{paths} paths, and the steps {steps:?}"
    );
    assert!(fast_rows < full_rows, "{fast_rows} rows with candidates, and {full_rows} without");
}
