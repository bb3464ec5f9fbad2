//! Decisions that rely on `kms:TrailingDaysWithoutKeyUsage`.

use strongroom_base::KeyId;
use strongroom_crypto::TokenSecret;
use strongroom_model::{DecisionOutcome, PolicyHolder, Role, disable_key};
use strongroom_state::TransactionVerdict;

use crate::{
    policies::{statement, user},
    world::{World, key_ref},
};

const DAY_MS: u64 = 86_400_000;

/// An administrator who can't disable a key that was used within 30 days, a user, and a new key.
fn protected() -> (World, TokenSecret, TokenSecret, KeyId) {
    let (mut world, root) = World::new();
    let (key, app) = (world.key(&root), world.token(&root, "app", Role::User, 0));
    let used =
        r#", "Condition": {"NumericLessThanEquals": {"kms:TrailingDaysWithoutKeyUsage": "30"}}"#;
    world.put(&root, "protect", statement("Deny", "kms:DisableKey", used));
    world.attach(&root, "protect", &PolicyHolder::Principal(user("root")));
    (world, root, app, key)
}

impl World {
    fn disable_after(&mut self, days: u64, by: &TokenSecret, key: KeyId) -> DecisionOutcome<()> {
        self.stamp += days * DAY_MS;
        self.key(by);
        disable_key(&self.now.context(), &self.now.login(by), &key_ref(key)).unwrap()
    }
}

#[test]
fn days_count_from_the_last_use_or_else_from_the_creation() {
    let (mut world, root, app, key) = protected();
    assert!(world.disable_after(30, &root, key).result.is_err());
    assert!(world.disable_after(1, &root, key).result.is_ok());
    let used = world.data_key(&app, &key_ref(key), &[]);
    assert_eq!(world.propose(&used.decision), TransactionVerdict::Admitted);
    assert!(world.disable_after(30, &root, key).result.is_err());
    let disabled = world.disable_after(1, &root, key);
    assert!(disabled.result.is_ok());
    assert_eq!(world.propose(&disabled.decision), TransactionVerdict::Admitted);
}

#[test]
fn days_count_from_a_restore_and_not_from_its_backup() {
    let (mut world, root, _, key) = protected();
    world.restore_after_days(&root, 40);
    assert!(world.disable_after(30, &root, key).result.is_err());
    assert!(world.disable_after(1, &root, key).result.is_ok());
}

#[test]
fn a_use_that_commits_first_supersedes_the_decision_also_in_the_same_batch() {
    let (mut world, root, app, key) = protected();
    let disabled = world.disable_after(31, &root, key);
    assert!(disabled.result.is_ok());
    let used = world.data_key(&app, &key_ref(key), &[]);
    let together = world.clone().propose_all(&[&used.decision, &disabled.decision]);
    assert_eq!(together, [TransactionVerdict::Admitted, TransactionVerdict::Superseded]);
    assert_eq!(world.propose(&used.decision), TransactionVerdict::Admitted);
    assert_eq!(world.propose(&disabled.decision), TransactionVerdict::Superseded);
}
