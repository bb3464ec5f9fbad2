//! Extracts the journalled properties of each row and plain record.
//!
//! Every pattern here names all fields, without `..`, so a new field does not compile until someone
//! has classified it. `_` marks an index, a counter, progress, or something derived from another
//! field. A value with several parts is JSON, whose names are the options of the command that sets
//! it.

mod access;
mod cluster;
mod keys;

use std::collections::BTreeMap;

use strongroom_base::{ChangeId, KeyId, PrincipalId, UnixMillis};
use strongroom_crypto::SecretBytes;
use strongroom_operations::{JournalProperty, ObjectKind};
use subtle::ConstantTimeEq as _;

use crate::{ClusterInfo, EventDraft, RowId, RowTable, rows::*};

pub(super) fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}

/// The value of a journalled property: text that is recorded, or a secret that is only compared.
pub(super) enum PropertyValue {
    Text(String),
    /// A secret that is only compared. Not even its digest is recorded, because a password could be
    /// guessed from that.
    Hidden(SecretBytes),
}

impl PropertyValue {
    /// Returns whether a journalled property is unchanged. Secrets are compared in constant time.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Text(one), Self::Text(other)) => one == other,
            (Self::Hidden(one), Self::Hidden(other)) => {
                constant_time_eq(one.expose(), other.expose())
            }
            _ => false,
        }
    }

    /// Returns the text to show in the journal of changes, or `placeholder` if the value is a
    /// secret.
    pub(super) fn text_or(&self, placeholder: &str) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Hidden(_) => placeholder.to_owned(),
        }
    }
}

/// The journalled properties of a row or plain record, in a form that can be compared.
#[derive(Default)]
pub(super) struct PropertySet {
    /// The values, keyed by object, property and item.
    pub(super) values: BTreeMap<(String, JournalProperty, String), PropertyValue>,
    /// The object to which the next values are added.
    current_object: String,
}

/// Returns the object that a row belongs to, for rows that don't name it themselves. It is taken
/// from the row's id or from the event.
pub(super) fn owning_object(table: RowTable, id: &RowId, event: &EventDraft) -> String {
    let bytes = id.as_bytes();
    let uuid = bytes.first_chunk().copied();
    let named = |kind: ObjectKind| event.parameters.get(kind.name()).map(|name| kind.object(name));
    let object = match table {
        RowTable::KeyTags
        | RowTable::KeyVersions
        | RowTable::KeyImports
        | RowTable::KeyPolicies => uuid.map(|id| ObjectKind::Key.object(KeyId::from_bytes(id))),
        RowTable::PrincipalRoles | RowTable::RoleTrusts | RowTable::Locks => {
            uuid.map(PrincipalId::from_bytes).map(principal_object)
        }
        RowTable::PendingChange => {
            uuid.map(|id| ObjectKind::Approval.object(ChangeId::from_bytes(id)))
        }
        RowTable::Invitations => {
            bytes.first_chunk().map(|node| ObjectKind::Node.object(u64::from_be_bytes(*node)))
        }
        RowTable::PolicyDetails | RowTable::PolicyVersions => named(ObjectKind::Policy),
        RowTable::InlinePolicies => {
            event.target_principal().map(principal_object).or_else(|| named(ObjectKind::Group))
        }
        _ => None,
    };
    object.unwrap_or_else(|| ObjectKind::Cluster.name().to_owned())
}

impl PropertySet {
    /// Returns the properties that are implied before a row is first written.
    pub(super) fn before_creation(row: &TypedRow, owner: &str) -> Self {
        let mut all = Self { current_object: owner.to_owned(), ..Self::default() };
        if matches!(row, TypedRow::PolicyDetails(_)) {
            all.set(JournalProperty::DefaultVersion, 1);
        }
        all
    }

    /// Extracts the properties of a row that the journal of changes tracks. `owner` is their
    /// object, unless the row names its own.
    pub(super) fn from_row(cluster: &ClusterInfo, row: &TypedRow, owner: &str) -> Self {
        let mut all = Self { current_object: owner.to_owned(), ..Self::default() };
        match row {
            TypedRow::Key(row) => all.add_key(row),
            TypedRow::Alias(row) => all.add_alias(row),
            TypedRow::KeyTags(KeyTags(tags)) => all.set_tags(tags),
            TypedRow::KeyVersion(row) => all.add_key_version(row),
            TypedRow::KeyImports(row) => all.add_imports(row),
            TypedRow::KeyPolicy(row) => all.add_key_policy(row),
            TypedRow::Grantee(row) => all.add_grants(row),
            TypedRow::KmipObject(row) => all.add_kmip_object(row),

            TypedRow::Principal(row) => all.add_principal(row),
            TypedRow::Token(row) => all.add_token(row),
            TypedRow::AccessKey(row) => all.add_access_key(row),
            TypedRow::Lock(row) => all.add_lock(row),
            TypedRow::Role(row) => all.add_fixed_role(row),
            TypedRow::Attachments(row) => all.add_attachments(row),
            TypedRow::RoleTrust(row) => all.add_role_trust(row),
            TypedRow::Group(row) => all.add_group(row),
            TypedRow::Policy(row) => all.add_policy(row),
            TypedRow::PolicyDetails(row) => all.add_policy_details(row),
            TypedRow::PolicyVersion(row) => all.add_policy_version(row),
            TypedRow::InlinePolicy(row) => all.add_inline_policy(row),
            TypedRow::IdentityProvider(row) => all.add_identity_provider(row),
            TypedRow::PendingChange(row) => all.add_pending_change(row),

            TypedRow::ApprovalRule(ApprovalRule { valid_hours }) => all.set(JournalProperty::ApprovalRule, valid_hours),
            TypedRow::StrictPermissions(StrictPermissions { since: _ }) => all.set(JournalProperty::StrictPermissions, "on"),
            TypedRow::IamPermissions(IamPermissions { account: _ }) => all.set(JournalProperty::IamPermissions, "on"),
            TypedRow::BackupSchedule(row) => all.add_backup_schedule(cluster, row),
            TypedRow::AuditSettings(row) => all.add_audit_settings(cluster, row),
            TypedRow::AuditFeed(row) => all.add_audit_feed(cluster, row),
            TypedRow::CertificateAuthority(row) => all.add_certificate_authority(row),
            TypedRow::Invitation(row) => all.add_invitation(row),
            TypedRow::AcceptedRisks(row) => all.add_accepted_risks(row),

            // Secrets. The rows of their keys and KMIP objects show when they were added and
            // removed.
            TypedRow::Material(_)
            | TypedRow::KmipSecret(KmipSecret(_))
            | TypedRow::ImportParameters(ImportParameters { key: _, algorithm: _, valid_to: _, wrapping_key: _ })
            // Indexes and counts.
            | TypedRow::ClientToken(ClientToken { operation: _, request_digest: _, created_key: _, created_at: _ })
            | TypedRow::EndedCredential(DeletedCredential { account: _, principal: _, deleted_at: _ })
            | TypedRow::ExposedCredentials(_)
            | TypedRow::BackupCopies(_)
            | TypedRow::DeletedKey(_)
            | TypedRow::DeletedKeyNotes(_)
            | TypedRow::DeletedKeyTags(_)
            | TypedRow::QueuedDeletion(_)
            | TypedRow::JournalEntry(JournalEntry(_))
            | TypedRow::KeyAliases(KeyAliases(_))
            | TypedRow::DeletedAlias(DeletedAlias { key: _ })
            | TypedRow::KeyDeletedAliases(KeyDeletedAliases(_))
            | TypedRow::KeyGrants(KeyGrants(_))
            | TypedRow::KmipCount(KmipObjectCount(_))
            | TypedRow::KmipName(KmipName(_))
            | TypedRow::NameGeneration(NameGeneration { account: _, generation: _ })
            | TypedRow::PendingChanges(PendingChanges(_))
            | TypedRow::PendingSteps(PendingStepsPiece(_))
            | TypedRow::PrincipalByName(PrincipalByName(_))
            | TypedRow::RoleTokens(RoleTokensGeneration { generation: _ })
            | TypedRow::Scheduled(ScheduledKeyTask { task: _, key: _, due: _, kmip_owner: _ })
            | TypedRow::ServiceKeys(ServiceKeys(_))
            | TypedRow::TokenById(TokenById(_))
            | TypedRow::Users(AttachmentCount { count: _ }) => {}
            TypedRow::AccessKeyUse(AccessKeyLastUse { last_used: _ })
            | TypedRow::CallerCertificate(CallerCertificate { holder: _, expires: _, last_used: _, issuer: _ })
            | TypedRow::BackupRuns(BackupRuns { last: _, failures: _, last_failure_at: _, problem: _, highest_saved_seal_epoch: _, deletion_problem: _, outdated_before: _, log_problem: _, fork: _, unerased: _, has_replaced_secrets: _, restore_points: _, before_forks: _, destruction: _, purge: _ }) => {}
        }
        all
    }

    /// Sets one item, such as a single tag, of a journalled property of the current object.
    fn set_item(&mut self, property: JournalProperty, item: impl ToString, value: impl ToString) {
        self.values.insert(
            (self.current_object.clone(), property, item.to_string()),
            PropertyValue::Text(value.to_string()),
        );
    }

    /// Sets a single-valued journalled property of the current object.
    fn set(&mut self, property: JournalProperty, value: impl ToString) {
        self.set_item(property, "", value);
    }

    /// Sets a journalled property of the current object, unless `value` is `None`.
    fn set_optional(&mut self, property: JournalProperty, value: Option<impl ToString>) {
        value.into_iter().for_each(|value| self.set(property, value));
    }

    /// Sets a text property, unless the text is empty.
    fn set_text(&mut self, property: JournalProperty, text: &str) {
        self.set_optional(property, Some(text).filter(|text| !text.is_empty()));
    }

    /// Sets a counter property, unless the count is zero.
    fn set_count(&mut self, property: JournalProperty, item: &str, count: u64) {
        if count > 0 {
            self.set_item(property, item, count);
        }
    }

    /// Sets the same value for each of several items of a journalled property, such as `attached`
    /// for each policy.
    fn set_each_item(
        &mut self,
        property: JournalProperty,
        items: impl IntoIterator<Item = impl ToString>,
        value: &str,
    ) {
        items.into_iter().for_each(|item| self.set_item(property, item, value));
    }

    /// Sets one journalled property for each tag of the current object.
    fn set_tags(&mut self, tags: &BTreeMap<String, String>) {
        tags.iter().for_each(|(key, value)| self.set_item(JournalProperty::Tag, key, value));
    }

    /// Sets a secret property, which the journal compares but never records. Empty `bytes` set
    /// nothing.
    fn set_hidden(&mut self, property: JournalProperty, item: &str, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.values.insert(
                (self.current_object.clone(), property, item.to_owned()),
                PropertyValue::Hidden(SecretBytes::copy_from(bytes)),
            );
        }
    }
}

/// Formats a time for the journal of changes, as an RFC 3339 timestamp in whole seconds.
fn format_date(time: UnixMillis) -> String {
    let seconds = i64::try_from(time.0 / 1000)
        .ok()
        .and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    seconds.map_or_else(|| time.0.to_string(), |time| time.to_string())
}

/// Returns `, until DATE` to append to a value in the journal of changes, or an empty string if
/// there is no expiry.
fn expiry_suffix(end: Option<UnixMillis>) -> String {
    end.map(|end| format!(", until {}", format_date(end))).unwrap_or_default()
}

/// Formats a JSON object of options with sorted keys, leaving out those that are null, empty or
/// false.
fn format_options(mut value: serde_json::Value) -> String {
    if let Some(options) = value.as_object_mut() {
        options.retain(|_, value| !(value.is_null() || *value == "" || *value == false));
    }
    value.sort_all_objects();
    value.to_string()
}
