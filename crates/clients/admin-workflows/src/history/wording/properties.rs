//! Says in words what has happened to one property. A property without words of its own gets a
//! general sentence with its values, so that no change is left out.

use serde_json::Value;
use strongroom_base::text::plural;
use strongroom_operations::{JournalProperty, ObjectKind};

use super::{ChangeDetail, ChangeWording, principal};
use crate::history::{PropertyChange, entry::OUTCOME_UNKNOWN, sentence::Sentence};

impl ChangeWording {
    /// Describes the change of a property. Returns `None` for the cluster's own bookkeeping.
    pub(super) fn describe_property(&self, change: &PropertyChange) -> Option<ChangeDetail> {
        let property = JournalProperty::from_name(&change.property);
        if property == Some(JournalProperty::NameGeneration) {
            return None;
        }
        let diff = change.diff();
        let special = property.filter(|_| diff.is_empty() && !change.has_unknown_value);
        let text = special.and_then(|property| self.own_words(property, change));
        Some(ChangeDetail { text: text.unwrap_or_else(|| self.general_words(change)), diff })
    }

    /// Names the object of a change, such as "the user ann".
    fn object(&self, change: &PropertyChange) -> Sentence {
        let Some((kind, name)) = ObjectKind::split(&change.object) else {
            return Sentence::value(change.object.as_str());
        };
        let (noun, id) = match kind {
            ObjectKind::Cluster => return Sentence::new("the cluster", []),
            ObjectKind::Key => return self.key(name),
            ObjectKind::User | ObjectKind::Role => (kind.name(), change.principal_id.as_deref()),
            ObjectKind::Kmip => ("KMIP object", Some(name)),
            ObjectKind::Provider => ("identity provider", Some(name)),
            _ => (kind.name(), Some(name)),
        };
        Sentence::new("the {} {}", [Sentence::new(noun, []), Sentence::name(kind, name, id)])
    }

    /// Returns the sentence of a property whose name and values would not explain themselves.
    fn own_words(&self, property: JournalProperty, change: &PropertyChange) -> Option<Sentence> {
        use JournalProperty as P;
        let object = self.object(change);
        let item = change.item.as_str();
        let value = |text: &str| Sentence::value(text);
        let named = |kind| Sentence::name(kind, item, Some(item));
        let (policy, group) = (named(ObjectKind::Policy), named(ObjectKind::Group));
        Some(match (property, change.before.as_deref(), change.after.as_deref()) {
            (P::Exists, None, Some("yes")) => Sentence::new("created {}", [object]),
            (P::Exists, None, Some("member")) => Sentence::new("added {}", [object]),
            (P::Exists, Some("member"), None) => Sentence::new("removed {}", [object]),
            (P::Exists, None, Some(kind)) => Sentence::new("created {}: {}", [object, value(kind)]),
            (P::Exists, Some(_), None) => Sentence::new("deleted {}", [object]),
            (P::AliasTarget, None, Some(key)) => {
                Sentence::new("gave {} to {}", [object, self.key(key)])
            }
            (P::AliasTarget, Some(key), None) => {
                Sentence::new("removed {} from {}", [object, self.key(key)])
            }
            (P::AliasTarget, Some(old), Some(new)) => {
                Sentence::new("moved {} from {} to {}", [object, self.key(old), self.key(new)])
            }
            (P::AttachedPolicy, None, _) => {
                Sentence::new("attached the policy {} to {}", [policy, object])
            }
            (P::AttachedPolicy, _, None) => {
                Sentence::new("detached the policy {} from {}", [policy, object])
            }
            (P::Membership, None, _) => Sentence::new("added {} to the group {}", [object, group]),
            (P::Membership, _, None) => {
                Sentence::new("removed {} from the group {}", [object, group])
            }
            (P::FixedRole, _, Some(_)) => {
                Sentence::new("gave {} the fixed role {}", [object, value(item)])
            }
            (P::FixedRole, _, None) => {
                Sentence::new("took the fixed role {} from {}", [value(item), object])
            }
            (P::Grant, None, Some(grant)) => {
                Sentence::new("granted {}", [grant_words(item, grant, object)?])
            }
            (P::Grant, Some(grant), None) => {
                Sentence::new("ended the grant that gave {}", [grant_words(item, grant, object)?])
            }
            (P::Token | P::AccessKey, None, Some(state)) => Sentence::new(
                "created the {} for {}: {}",
                [property_name(change), object, value(state)],
            ),
            (P::KeyVersion, None, Some("present")) => {
                Sentence::new("added the key material {} to {}", [value(item), object])
            }
            (P::LockOut, None, _) => Sentence::new("locked out {}", [object]),
            (P::LockOut, _, None) => Sentence::new("lifted the lock-out of {}", [object]),
            (P::Revocations, _, Some(_)) => {
                Sentence::new("revoked {} of {}", [value(item), object])
            }
            (P::Revoked, None, _) => Sentence::new("revoked {}", [object]),
            (P::Revoked, _, None) => Sentence::new("reinstated {}", [object]),
            (P::Restoration, _, Some(source)) => {
                Sentence::new("restored {} from {}", [object, value(source)])
            }
            (P::RetiredVersions, None, Some(first)) => Sentence::new(
                "retired the versions of {} before version {}",
                [object, value(first)],
            ),
            (P::RetiredVersions, Some(old), Some(new)) => Sentence::new(
                "changed the oldest usable version of {} from {} to {}",
                [object, value(old), value(new)],
            ),
            (P::RetiredVersions, Some(first), None) => Sentence::new(
                "brought back the versions of {} before version {}",
                [object, value(first)],
            ),
            (P::ApprovalRule, None, Some(hours)) => Sentence::new(
                "required a second person's approval, within {}",
                [value(&plural(hours, "hour"))],
            ),
            (P::ApprovalRule, _, None) => Sentence::new("stopped requiring a second person", []),
            (P::SealedAll, _, Some(_)) => Sentence::new("sealed all nodes", []),
            (P::HeldByMigration, _, None) => {
                Sentence::new("accepted what was held back by the migration", [])
            }
            (P::HeldByMigration, None, _) => {
                Sentence::new("left a list of what is held back by the migration", [])
            }
            _ => return None,
        })
    }

    /// Says that a property was set, changed or removed. A document is left to its diff.
    fn general_words(&self, change: &PropertyChange) -> Sentence {
        let subject = Sentence::new("the {} of {}", [property_name(change), self.object(change)]);
        let quoted = |text: &str| Sentence::new("\"{}\"", [Sentence::value(text)]);
        let is_document = change.is_policy_document();
        match (change.before.as_deref(), change.after.as_deref()) {
            (_, Some(OUTCOME_UNKNOWN)) => {
                Sentence::new("was allowed to change {} (outcome unknown)", [subject])
            }
            (Some(_), Some(_)) if is_document => Sentence::new("changed {}", [subject]),
            (None, _) if is_document => Sentence::new("set {}", [subject]),
            (_, None) if is_document => Sentence::new("removed {}", [subject]),
            (Some(old), Some(new)) => {
                Sentence::new("changed {} from {} to {}", [subject, quoted(old), quoted(new)])
            }
            (None, Some(new)) => Sentence::new("set {} to {}", [subject, quoted(new)]),
            (old, None) => Sentence::new(
                "removed {}, which was {}",
                [subject, quoted(old.unwrap_or_default())],
            ),
        }
    }
}

/// Names a property with its item, such as "tag env".
fn property_name(change: &PropertyChange) -> Sentence {
    Sentence::value(format!("{} {}", change.property, change.item).trim_end())
}

/// Says who may do what by a grant, such as "bob Encrypt, Decrypt on the key orders". The journal
/// has the grant as a JSON object of options. Returns `None` if it has anything else.
fn grant_words(id: &str, options: &str, key: Sentence) -> Option<Sentence> {
    let Value::Object(mut options) = serde_json::from_str(options).ok()? else { return None };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let list = |value: &Value| match value {
        Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(", "),
        other => text(other),
    };
    let grantee = principal(options.remove("user")?.as_str()?);
    let operations = Sentence::value(list(&options.remove("operation")?));
    let mut rest =
        Vec::from_iter(options.iter().map(|(name, value)| format!("{name} {}", list(value))));
    rest.push(format!("id {id}"));
    let rest = Sentence::value(rest.join("; "));
    Some(Sentence::new("{} {} on {} ({})", [grantee, operations, key, rest]))
}
