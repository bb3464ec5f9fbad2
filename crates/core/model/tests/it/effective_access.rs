//! The effective access: choosing candidates loses no path, and keeps the work linear.

mod candidates;
mod growth;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use serde_json::{Value, json};
use strongroom_base::KeyId;
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AccessIndex, AccessQuery, AccessReview, CreateGrant, CreateKey, DecisionContext, DecryptedRow,
    EntityOptions, NewKeyPolicy, ParsedPolicy, PolicyHolder, PrincipalName, ReadError, Refusal,
    ReviewedPrincipal, Role, RoleSettings, RowId, RowSource, RowTable, attach_policy, create_alias,
    create_grant, create_key, create_role, create_user, put_key_policy, put_policy,
};
use strongroom_policy::{Action, PolicyKind, WAIVER_ACTION};
use strongroom_state::rows_page;

use crate::{
    policies::policy,
    world::{View, World, alias, context, key_ref, tags},
};

const ACCOUNT: &str = "000000000000";

fn iam_arn(resource: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:{resource}")
}

fn document(statements: &Value) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn allow(actions: impl Into<Value>, resource: &str) -> Value {
    json!({ "Effect": "Allow", "Action": actions.into(), "Resource": resource })
}

fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    object[name] = value.into();
    object
}

fn when(mut statement: Value, operator: &str, key: &str, value: &str) -> Value {
    statement["Condition"][operator][key] = value.into();
    statement
}

fn trusting(principal: &str, actions: &str) -> Value {
    json!({ "Effect": "Allow", "Action": actions, "Principal": { "AWS": principal } })
}

/// A cluster with its administrator. A method that returns a refusal has then changed nothing.
struct Cluster {
    world: World,
    root: TokenSecret,
}

impl Cluster {
    fn new() -> Self {
        let (world, root) = World::new();
        Self { world, root }
    }

    fn add_user(&mut self, name: &str, path: &str, tagged: &[(&str, &str)]) {
        let name = PrincipalName::new("name", name).unwrap();
        let options = EntityOptions::new(path, "", tags(tagged)).unwrap();
        let created = self.world.administer(&self.root, |ctx, by, entropy| {
            create_user(ctx, by, &name, &options, entropy)
        });
        created.map(drop).unwrap();
    }

    fn add_role(&mut self, name: &str, trust: &Value, tagged: &[(&str, &str)]) {
        let name = PrincipalName::new("name", name).unwrap();
        let options = EntityOptions::new("", "", tags(tagged)).unwrap();
        let settings = RoleSettings::new(Some(document(trust)), None, None).unwrap();
        let created = self.world.administer(&self.root, |ctx, by, entropy| {
            create_role(ctx, by, &name, &options, &settings, entropy)
        });
        created.map(drop).unwrap();
    }

    fn put_policy(&mut self, name: &str, statements: &Value) -> Result<(), Refusal> {
        let parsed = ParsedPolicy::new(PolicyKind::Managed, document(statements))?;
        let put = self
            .world
            .administer(&self.root, |ctx, by, _| put_policy(ctx, by, &policy(name), &parsed, None));
        put.map(drop)
    }

    /// Gives a user, `role/NAME` or `group/NAME` a policy that is named like it.
    fn give(&mut self, holder: &str, statements: &Value) -> Result<(), Refusal> {
        let name = holder.replace('/', "-");
        self.put_policy(&name, statements)?;
        let holder = PolicyHolder::parse("holder", holder)?;
        self.world.administer(&self.root, |ctx, by, _| {
            attach_policy(ctx, by, &policy(&name), &holder, true)
        })
    }

    /// Creates a symmetric key, an RSA key for encryption, and a key for signatures.
    fn add_keys_of_three_kinds(&mut self) -> [KeyId; 3] {
        const RSA_2048: u32 = 2;
        const ECC_NIST_P256: u32 = 5;
        [(0, 0), (RSA_2048, 1), (ECC_NIST_P256, 2)].map(|(spec, usage)| {
            let request = CreateKey::new(String::new(), spec, usage, String::new()).unwrap();
            let created = self
                .world
                .administer(&self.root, |ctx, by, entropy| create_key(ctx, by, &request, entropy));
            created.unwrap().id
        })
    }

    fn add_alias(&mut self, name: &str, key: KeyId) -> Result<(), Refusal> {
        self.world
            .administer(&self.root, |ctx, by, _| create_alias(ctx, by, &alias(name), &key_ref(key)))
    }

    /// Sets a key policy that names the account, and has this statement.
    fn set_key_policy(&mut self, key: KeyId, statement: &Value) -> Result<(), Refusal> {
        let account = with(allow("kms:*", "*"), "Principal", json!({ "AWS": ACCOUNT }));
        let policy = NewKeyPolicy::new(document(&json!([account, statement])), false)?;
        self.world
            .administer(&self.root, |ctx, by, _| put_key_policy(ctx, by, &key_ref(key), &policy))
    }

    fn grant(&mut self, key: KeyId, grantee: &str) -> Result<(), Refusal> {
        self.grant_with(key, grantee, |request| request)
    }

    fn grant_with(
        &mut self,
        key: KeyId,
        grantee: &str,
        change: impl Fn(CreateGrant) -> CreateGrant,
    ) -> Result<(), Refusal> {
        let operations = ["Encrypt".to_owned()].into();
        let request = CreateGrant::new(
            key_ref(key),
            String::new(),
            grantee.into(),
            "root".into(),
            operations,
        )
        .map(change)?;
        let created = self
            .world
            .administer(&self.root, |ctx, by, entropy| create_grant(ctx, by, &request, entropy));
        created.map(drop)
    }

    fn state(&self) -> CountedRows {
        CountedRows { view: self.world.now.clone(), cache: RefCell::default(), count: Cell::new(0) }
    }

    /// Returns the paths to one key as the actions of each source, without steps.
    fn direct_paths(&self, principal: &str, key: KeyId) -> Vec<(String, Vec<Action>)> {
        let query = AccessQuery::new(&[key.to_string()], &[principal.to_owned()], &[]).unwrap();
        let found = self.state().review(&self.root, &query, &Arc::default(), usize::MAX);
        let paths = found.into_iter().flat_map(|principal| principal.paths);
        let direct = paths.filter(|path| path.step.is_none());
        direct.map(|path| (path.description, path.actions)).collect()
    }
}

type RowCache = BTreeMap<(RowTable, RowId), Option<Arc<DecryptedRow>>>;

/// One state of a cluster. It counts the rows that are read or listed, and caches them as a node does.
struct CountedRows {
    view: View,
    cache: RefCell<RowCache>,
    count: Cell<usize>,
}

impl RowSource for CountedRows {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        self.count.set(self.count.get() + 1);
        let mut cache = self.cache.borrow_mut();
        Ok(cache.entry((table, *id)).or_insert_with(|| self.view.read(table, id).unwrap()).clone())
    }
}

impl CountedRows {
    fn context(&self) -> DecisionContext<'_> {
        DecisionContext { rows: self, ..self.view.context() }
    }

    fn list(&self, table: RowTable) -> Vec<RowId> {
        let rows = rows_page(&self.view.tables, table.number(), None, 100_000).unwrap();
        self.count.set(self.count.get() + rows.len());
        rows.iter().map(|(id, _)| RowId::from_slice(id).unwrap()).collect()
    }

    /// Reads a review as a client does. Each page has a new review, and this many principals.
    fn review(
        &self,
        reviewer: &TokenSecret,
        query: &AccessQuery,
        index: &Arc<AccessIndex>,
        page_size: usize,
    ) -> Vec<ReviewedPrincipal> {
        let (ctx, caller) = (self.context(), self.view.login(reviewer));
        let list_rows = |table| Ok(self.list(table));
        let (mut found, mut done) = (Vec::new(), 0);
        loop {
            let mut review = AccessReview::new(&ctx, &caller, query, &list_rows).unwrap().unwrap();
            // The time runs out now and then, so that the index takes several pages.
            let is_late = || page_size != usize::MAX && self.count.get().is_multiple_of(16);
            if !review.use_index(Arc::clone(index), &is_late).unwrap() {
                continue;
            }
            let rows = review.principal_rows().unwrap();
            for row in rows.iter().skip(done).take(page_size) {
                found.extend(review.examine(*row, None, |_| false).unwrap().0);
                done += 1;
            }
            if done == rows.len() {
                return found;
            }
        }
    }
}

#[test]
fn a_condition_on_a_parameter_that_the_operation_lacks_is_not_open() {
    let mut cluster = Cluster::new();
    let [symmetric, rsa, signing] = cluster.add_keys_of_three_kinds();
    let uses = allow(json!(["kms:Encrypt", "kms:Sign", "kms:DisableKey"]), "*");
    let tenant = "kms:EncryptionContext:tenant";
    let denial = when(with(uses.clone(), "Effect", "Deny"), "StringNotEquals", tenant, "a");
    cluster.add_user("app", "", &[]);
    for statements in [when(uses.clone(), "StringEquals", tenant, "a"), json!([uses, denial])] {
        cluster.give("app", &statements).unwrap();
        let [(_, actions)] = &cluster.direct_paths("app", symmetric)[..] else { panic!() };
        assert_eq!(actions, &[Action::Encrypt]);
        assert_eq!(cluster.direct_paths("app", rsa), []);
        assert_eq!(cluster.direct_paths("app", signing), []);
    }
}

#[test]
fn a_grant_that_needs_a_context_is_no_path_to_a_key_that_takes_none() {
    let mut cluster = Cluster::new();
    let [symmetric, rsa, _] = cluster.add_keys_of_three_kinds();
    for (user, pairs, paths_to_rsa) in [("one", &[("tenant", "a")][..], 0), ("none", &[], 1)] {
        cluster.add_user(user, "", &[]);
        for key in [symmetric, rsa] {
            let constrain = |request: CreateGrant| request.with_constraint(true, &context(pairs));
            cluster.grant_with(key, user, constrain).unwrap();
        }
        let [(description, _)] = &cluster.direct_paths(user, symmetric)[..] else { panic!() };
        assert!(description.ends_with("depending on the encryption context"), "{description}");
        let paths = cluster.direct_paths(user, rsa);
        assert_eq!(paths.len(), paths_to_rsa, "{paths:?}");
        assert!(paths.iter().all(|(description, _)| !description.contains("depending")));
    }
}

#[test]
fn the_tags_of_a_role_are_open_only_if_its_sessions_can_bring_their_own() {
    let mut cluster = Cluster::new();
    let [own, other] =
        ["shop", "bank"].map(|app| cluster.world.key_with(&cluster.root, &[("app", app)]));
    let by_tag = when(
        allow("kms:Decrypt", "*"),
        "StringEquals",
        "aws:ResourceTag/app",
        "${aws:PrincipalTag/app}",
    );
    for (name, trusted_for, reaches_other) in
        [("plain", "sts:AssumeRole", false), ("tagged", "sts:*", true)]
    {
        let role = format!("role/{name}");
        cluster.add_role(name, &trusting(ACCOUNT, trusted_for), &[("app", "shop")]);
        cluster.give(&role, &by_tag).unwrap();
        assert_eq!(cluster.direct_paths(&role, own).len(), 1);
        assert_eq!(!cluster.direct_paths(&role, other).is_empty(), reaches_other);
    }
}

#[test]
fn a_grant_is_no_source_of_the_waiver() {
    let mut cluster = Cluster::new();
    let key = cluster.world.key(&cluster.root);
    cluster.add_user("app", "", &[]);
    cluster.give("app", &allow(WAIVER_ACTION.name(), "*")).unwrap();
    cluster.grant(key, "app").unwrap();
    let actions = cluster.direct_paths("app", key).into_iter().map(|(_, actions)| actions);
    assert_eq!(Vec::from_iter(actions), [[Action::Encrypt], [WAIVER_ACTION]]);
}

#[test]
fn the_note_about_hidden_keys_does_not_tell_which_tags_they_have() {
    let mut cluster = Cluster::new();
    cluster.world.key_with(&cluster.root, &[("app", "secret")]);
    let reviewer = cluster.world.token(&cluster.root, "reviewer", Role::Policy, 0);
    cluster.give("reviewer", &allow("strongroom:SimulatePrincipalPolicy", "*")).unwrap();
    cluster.add_user("probe", "", &[]);
    for guess in ["secret", "wrong"] {
        let statement =
            when(allow("kms:Decrypt", "*"), "StringEquals", "aws:ResourceTag/app", guess);
        cluster.give("probe", &statement).unwrap();
        let mut query = AccessQuery::new(&[], &["probe".to_owned()], &[]).unwrap();
        query.all_keys = true;
        let state = cluster.state();
        let (ctx, caller) = (state.context(), state.view.login(&reviewer));
        let list_rows = |table| Ok(state.list(table));
        let mut review = AccessReview::new(&ctx, &caller, &query, &list_rows).unwrap().unwrap();
        let row = review.principal_rows().unwrap()[0];
        assert!(review.examine(row, None, |_| false).unwrap().0.unwrap().paths.is_empty());
        assert!(review.unchecked.contains("keys whose users you may not list"), "{guess}");
    }
}
