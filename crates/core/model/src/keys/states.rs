//! Key states: the operations that each allows, and the transitions between them.
//!
//! A single table covers every operation on an existing key (AWS KMS Developer Guide, "Key states
//! of KMS keys"). `docs/reference/key-states.md` shows it.

use strongroom_operations::{KeyHandling, Operation};

use crate::{
    errors::Refusal,
    rows::{Key, KeyState},
};

/// Whether a key state allows an operation, and if not, which error it causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStateRule {
    /// The state allows the operation.
    Allowed,
    /// The operation is refused because the key is disabled (AWS KMS, `DisabledException`).
    Disabled,
    /// The operation is refused because it is not valid in this state (AWS KMS,
    /// `KMSInvalidStateException`).
    Invalid,
}

/// Returns an operation's rule for each state in [`KeyState::ALL`], or `None` if the operation is
/// not about an existing key.
#[must_use]
pub fn state_rules(operation: Operation) -> Option<[KeyStateRule; KeyState::ALL.len()]> {
    use KeyStateRule::{Allowed as A, Disabled as D, Invalid as I};
    Some(match operation.key_handling() {
        KeyHandling::NoKey => return None,
        KeyHandling::AnyState => [A, A, A, A, A],
        KeyHandling::UsesKey => [A, D, I, I, I],
        KeyHandling::GrantsKey => [A, D, I, I, A],
        KeyHandling::EditsKey | KeyHandling::SchedulesDeletion => [A, A, I, A, A],
        KeyHandling::EnablesKey | KeyHandling::DisablesKey => [A, A, I, I, I],
        KeyHandling::CancelsDeletion => [I, I, A, I, I],
        KeyHandling::PreparesImport | KeyHandling::ImportsMaterial => [A, A, I, A, I],
        KeyHandling::DeletesMaterial => [A, A, A, A, I],
    })
}

/// Returns a key's state after an operation, or `None` if the operation does not set the state.
/// `before` must allow the operation. An import is assumed to complete the material that the key
/// needs, and a key that an administrator disabled stays disabled.
#[must_use]
pub const fn state_after(operation: Operation, before: KeyState) -> Option<KeyState> {
    match operation.key_handling() {
        KeyHandling::ImportsMaterial => match before {
            KeyState::Disabled => Some(KeyState::Disabled),
            _ => Some(KeyState::Enabled),
        },
        KeyHandling::DeletesMaterial => match before {
            KeyState::Enabled | KeyState::Disabled => Some(KeyState::PendingImport),
            _ => None,
        },
        KeyHandling::EnablesKey => Some(KeyState::Enabled),
        KeyHandling::DisablesKey | KeyHandling::CancelsDeletion => Some(KeyState::Disabled),
        KeyHandling::SchedulesDeletion => Some(KeyState::PendingDeletion),
        KeyHandling::NoKey
        | KeyHandling::AnyState
        | KeyHandling::UsesKey
        | KeyHandling::GrantsKey
        | KeyHandling::EditsKey
        | KeyHandling::PreparesImport => None,
    }
}

/// Checks that the key's state allows an operation.
///
/// # Errors
///
/// [`Refusal::KeyDisabled`] or [`Refusal::KeyStateInvalid`] if it does not.
pub(crate) fn require_state(key: &Key, operation: Operation) -> Result<(), Refusal> {
    let rules = state_rules(operation).into_iter().flatten();
    let mut rules = KeyState::ALL.into_iter().zip(rules);
    match rules.find(|(state, _)| *state == key.state).map(|(_, rule)| rule) {
        Some(KeyStateRule::Allowed) => Ok(()),
        Some(KeyStateRule::Disabled) => Err(Refusal::KeyDisabled { key: key.id }),
        Some(KeyStateRule::Invalid) | None => {
            Err(Refusal::KeyStateInvalid { key: key.id, state: key.state })
        }
    }
}
