//! What a list of keys shows to whom, and that its filters reveal no more than that.

use std::sync::Arc;

use strongroom_base::{KeyId, Revision, UnixMillis};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AttemptMetadata, DecisionContext, DecryptedRow, EarlierHistory, KeyCandidates, KeyFilter,
    KeyInventory, KeyListing, KeySearch, KeyVerdict, PolicyHolder, ReadError, Role, RowId,
    RowSource, RowTable, UncheckedCause, create_alias, encode_transaction, rotate_key_on_demand,
    update_alias,
};
use strongroom_state::TransactionVerdict;

use crate::{
    policies::{statement, user},
    world::{World, alias, circumstances, key_ref},
};

const DAY_SECONDS: u64 = 86_400;

type Verdict = Result<Option<(KeyListing, KeyInventory)>, UncheckedCause>;

impl World {
    fn verdict(&self, by: &TokenSecret, key: KeyId, filter: &KeyFilter) -> Verdict {
        let (ctx, caller) = (self.now.context(), self.now.login(by));
        let search = KeySearch::new(&ctx, &caller, filter).unwrap().unwrap();
        match search.check(key).unwrap() {
            KeyVerdict::Matches(key) => {
                Ok(Some((key.listing().unwrap(), key.inventory().unwrap())))
            }
            KeyVerdict::LeftOut => Ok(None),
            KeyVerdict::Unchecked(cause) => Err(cause),
        }
    }

    fn is_found(
        &self,
        by: &TokenSecret,
        key: KeyId,
        filter: &KeyFilter,
    ) -> Result<bool, UncheckedCause> {
        self.verdict(by, key, filter).map(|found| found.is_some())
    }

    /// The key as a list shows it, if it matches the filter.
    pub(crate) fn listing(
        &self,
        by: &TokenSecret,
        key: KeyId,
        filter: &KeyFilter,
    ) -> Option<KeyListing> {
        self.verdict(by, key, filter).unwrap().map(|(listing, _)| listing)
    }

    fn pass_days(&mut self, by: &TokenSecret, days: u64) {
        self.stamp += days * DAY_SECONDS * 1000;
        self.key(by);
    }

    /// A user who has one policy for each of `documents`.
    fn user_with(&mut self, root: &TokenSecret, name: &str, documents: &[String]) -> TokenSecret {
        let token = self.token(root, name, Role::Policy, 0);
        for (number, document) in documents.iter().enumerate() {
            let policy = format!("{name}-{number}");
            self.put(root, &policy, document.clone());
            self.attach(root, &policy, &PolicyHolder::Principal(user(name)));
        }
        token
    }

    /// Acts as if the present state were a backup that is restored after this many days. As in a
    /// real restore, the first record has the backup's cluster time, and the node's later time.
    pub(crate) fn restore_after_days(&mut self, root: &TokenSecret, days: u64) {
        let (audit_size, key) = (self.events(), self.first_key());
        let node_time = UnixMillis(self.stamp + days * DAY_SECONDS * 1000);
        // An administrator may not use keys, so this only leaves a record.
        let refused = self.data_key(root, &key_ref(key), &[]).decision;
        let metadata = AttemptMetadata { node_time, ..circumstances() };
        let encoded = encode_transaction(&refused, &metadata, [7; _], &mut self.now).unwrap();
        assert_eq!(self.propose_encoded(vec![encoded]), [TransactionVerdict::Admitted]);
        self.stamp = node_time.0;
        self.now.cluster.earlier_histories.push(EarlierHistory {
            history: self.now.cluster.history,
            last_revision: Revision::ABSENT,
            audit_size,
            highest_node: 0,
            exposed_audit_key: None,
        });
    }

    fn use_and_rotate(&mut self, root: &TokenSecret, key: KeyId) {
        let app = self.token(root, "app", Role::User, 0);
        let used = self.data_key(&app, &key_ref(key), &[]);
        assert_eq!(self.propose(&used.decision), TransactionVerdict::Admitted);
        let key = key_ref(key);
        self.administer(root, |ctx, by, entropy| rotate_key_on_demand(ctx, by, &key, entropy))
            .unwrap();
    }
}

fn unused(days: u64) -> KeyFilter {
    KeyFilter::default().with_unused_seconds(days * DAY_SECONDS)
}

fn unrotated(days: u64) -> KeyFilter {
    KeyFilter::default().with_unrotated_seconds(days * DAY_SECONDS)
}

fn tagged(filter: KeyFilter, key: &str, value: &str) -> KeyFilter {
    filter.with_tag("tags", key.to_owned(), vec![value.to_owned()]).unwrap()
}

#[test]
fn a_span_counts_from_the_last_use_or_rotation_or_else_from_the_creation() {
    let (mut world, root) = World::new();
    let (idle, busy) = (world.key(&root), world.key(&root));
    world.pass_days(&root, 100);
    world.use_and_rotate(&root, busy);
    world.pass_days(&root, 10);
    for filter in [unused, unrotated] {
        for (days, expected) in [(9, [true, true]), (11, [true, false]), (111, [false, false])] {
            let found = [idle, busy].map(|key| world.is_found(&root, key, &filter(days)).unwrap());
            assert_eq!(found, expected, "{days} days");
        }
    }
}

#[test]
fn a_key_is_not_called_unused_if_a_restore_may_have_lost_its_uses() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.pass_days(&root, 100);
    world.restore_after_days(&root, 40);
    world.pass_days(&root, 10);
    assert_eq!(world.is_found(&root, key, &unused(11)), Err(UncheckedCause::Restore));
    assert_eq!(world.is_found(&root, key, &unused(9)), Ok(true));
}

#[test]
fn each_detail_needs_its_own_right_and_its_filter_says_nothing_without_it() {
    let (mut world, root) = World::new();
    let [matching, other] = ["prod", "test"].map(|env| world.key_with(&root, &[("env", env)]));
    world.pass_days(&root, 100);
    world.use_and_rotate(&root, other);
    let by_tag = tagged(KeyFilter::default(), "env", "prod");
    let by_word = KeyFilter::default().with_text("text", "prod").unwrap();
    let filters = [
        ("kms:ListResourceTags", by_tag, UncheckedCause::Tags),
        ("kms:ListResourceTags", by_word, UncheckedCause::Tags),
        ("kms:ListKeyRotations", unrotated(90), UncheckedCause::LastRotation),
        ("kms:GetKeyLastUsage", unused(90), UncheckedCause::LastUse),
    ];
    let actions = [
        "kms:ListResourceTags",
        "kms:GetKeyRotationStatus",
        "kms:ListKeyRotations",
        "kms:GetKeyLastUsage",
    ];
    for (number, action) in actions.into_iter().enumerate() {
        let documents = ["kms:ListKeys", action].map(|action| statement("Allow", action, ""));
        let reader = world.user_with(&root, &format!("reader-{number}"), &documents);
        let (_, shown) = world.verdict(&reader, other, &KeyFilter::default()).unwrap().unwrap();
        let is_known = [
            shown.tags.is_some(),
            shown.rotation_period_days.is_some(),
            shown.last_rotation.is_some(),
            shown.last_use.is_some(),
        ];
        assert_eq!(is_known, actions.map(|needed| needed == action), "{action}");
        for (needed, filter, cause) in &filters {
            let expected = if *needed == action { [Ok(true), Ok(false)] } else { [Err(*cause); 2] };
            let found = [matching, other].map(|key| world.is_found(&reader, key, filter));
            assert_eq!(found, expected, "{needed} with {action}");
        }
    }
}

#[test]
fn a_condition_that_is_known_to_fail_leaves_a_key_out_whatever_else_is_hidden() {
    let (mut world, root) = World::new();
    let key = world.key_with(&root, &[("env", "test")]);
    let app = world.token(&root, "app", Role::User, 0);
    assert_eq!(world.is_found(&app, key, &unused(90)), Ok(false), "the key is new");
    world.pass_days(&root, 100);
    assert_eq!(world.is_found(&app, key, &tagged(unused(90), "env", "prod")), Ok(false));
    let verdict = world.is_found(&app, key, &tagged(unused(90), "env", "test"));
    assert_eq!(verdict, Err(UncheckedCause::LastUse));
}

#[test]
fn a_caller_who_may_list_only_by_a_tag_learns_nothing_of_other_keys() {
    let (mut world, root) = World::new();
    let [own, foreign] = ["shop", "hr"].map(|app| world.key_with(&root, &[("app", app)]));
    let only_shop = r#", "Condition": {"StringEquals": {"strongroom:FilterTag/app": "shop"}}"#;
    let shop = world.user_with(&root, "shop", &[statement("Allow", "kms:ListKeys", only_shop)]);
    let scope = tagged(KeyFilter::default(), "app", "shop");
    assert_eq!([own, foreign].map(|key| world.is_found(&shop, key, &scope)), [Ok(true), Ok(false)]);
    let narrower = tagged(scope, "env", "prod");
    let found = [own, foreign].map(|key| world.is_found(&shop, key, &narrower));
    assert_eq!(found, [Err(UncheckedCause::Tags), Ok(false)]);
}

#[test]
fn hidden_aliases_and_descriptions_are_unknown_also_if_there_are_none() {
    let (mut world, root) = World::new();
    let (named, nameless) = (world.key(&root), world.key(&root));
    let name = alias("alias/hr");
    world.administer(&root, |ctx, by, _| create_alias(ctx, by, &name, &key_ref(named))).unwrap();
    let documents = [
        statement("Allow", "kms:*", ""),
        statement("Deny", "kms:ListAliases", ""),
        statement("Deny", "kms:DescribeKey", ""),
    ];
    let reader = world.user_with(&root, "reader", &documents);
    for key in [named, nameless] {
        let listing = world.listing(&reader, key, &KeyFilter::default()).unwrap();
        assert!(
            listing.hides_aliases && listing.aliases.is_empty() && listing.description.is_none()
        );
        for name in ["alias/hr", "alias/"] {
            let filter = KeyFilter::default().with_alias("alias", name.to_owned()).unwrap();
            assert_eq!(world.is_found(&reader, key, &filter), Err(UncheckedCause::Aliases));
        }
    }
}

#[test]
fn a_key_is_found_by_an_alias_that_moves_while_it_is_looked_for() {
    let (mut world, root) = World::new();
    let (old, new) = (world.key(&root), world.key(&root));
    let name = alias("alias/a");
    world.administer(&root, |ctx, by, _| create_alias(ctx, by, &name, &key_ref(old))).unwrap();
    let before = world.clone();
    world.administer(&root, |ctx, by, _| update_alias(ctx, by, &name, &key_ref(new))).unwrap();

    // The search reads the alias from the earlier state, and the key's rows from the later one.
    let rows = AliasesFrom { earlier: &before, later: &world };
    let ctx = DecisionContext { rows: &rows, ..world.now.context() };
    let caller = world.now.login(&root);
    let filter = KeyFilter::default().with_alias("alias", "alias/a".to_owned()).unwrap();
    let search = KeySearch::new(&ctx, &caller, &filter).unwrap().unwrap();
    assert!(matches!(search.candidates(), KeyCandidates::One(Some(key)) if *key == old));
    assert!(matches!(search.check(old).unwrap(), KeyVerdict::Matches(_)));
}

struct AliasesFrom<'a> {
    earlier: &'a World,
    later: &'a World,
}

impl RowSource for AliasesFrom<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let world = if table == RowTable::Aliases { self.earlier } else { self.later };
        world.now.read(table, id)
    }
}
