//! The pages, one module for each part of the console.

pub(crate) mod access;
pub(crate) mod allow;
pub(crate) mod approvals;
pub(crate) mod audit;
pub(crate) mod ceremony;
pub(crate) mod changes;
pub(crate) mod checklist;
pub(crate) mod cluster;
pub(crate) mod create_key;
pub(crate) mod deletion;
pub(crate) mod emergency;
pub(crate) mod exposure;
pub(crate) mod groups;
pub(crate) mod import;
pub(crate) mod key;
pub(crate) mod keys;
pub(crate) mod kmip;
pub(crate) mod overview;
pub(crate) mod policies;
pub(crate) mod policy_check;
pub(crate) mod provider;
pub(crate) mod reauthenticate;
pub(crate) mod rekey;
pub(crate) mod review;
pub(crate) mod roles;
pub(crate) mod secret;
pub(crate) mod sign_in;
pub(crate) mod trouble;
pub(crate) mod user;

use askama::Template;
use axum::response::{Html, IntoResponse as _, Response};
use strongroom_operations::Operation;

use crate::{
    edit::{self, SEEN_PREFIX},
    form::Form,
    notice::VisitorNotice,
    problem::{ConsoleError, PageResult},
    text,
    visitor::Visitor,
};

/// The operations whose buttons and links are hidden from visitors who may not do them.
pub(crate) const GATED_OPERATIONS: &[Operation] = &[
    Operation::AcceptMigration,
    Operation::AcceptTime,
    Operation::AddUserToGroup,
    Operation::ApproveChange,
    Operation::AttachPolicy,
    Operation::CreateAccessKey,
    Operation::CreateGroup,
    Operation::CreateKey,
    Operation::CreateRole,
    Operation::CreateToken,
    Operation::CreateUser,
    Operation::DeleteAccessKey,
    Operation::DeleteGroup,
    Operation::DeletePolicy,
    Operation::DeleteRole,
    Operation::DeleteUser,
    Operation::DetachPolicy,
    Operation::GetAuditSettings,
    Operation::GetBackupSchedule,
    Operation::GetCertificateAuthority,
    Operation::GetServiceKey,
    Operation::ListAccessKeys,
    Operation::ListAuditFeeds,
    Operation::ListChanges,
    Operation::ListEpochs,
    Operation::ListEvents,
    Operation::ListHeldChanges,
    Operation::ListKeyUsers,
    Operation::ListKmipObjects,
    Operation::ListMembers,
    Operation::ListPendingChanges,
    Operation::ListPrincipalGrants,
    Operation::ListRisks,
    Operation::ListTokens,
    Operation::ListUsers,
    Operation::LockOut,
    Operation::PutPolicy,
    Operation::RejectChange,
    Operation::RemoveMember,
    Operation::RemoveUserFromGroup,
    Operation::RevokeSessions,
    Operation::RevokeToken,
    Operation::RotateBarrier,
    Operation::Seal,
    Operation::SetApprovalRule,
    Operation::SetBackupSchedule,
    Operation::SimulatePrincipalPolicy,
    Operation::TransferLeader,
    Operation::Unlock,
    Operation::UpdateAccessKey,
    Operation::UpdateKmipObject,
    Operation::UpdateRole,
];

/// The operations on one key whose buttons and links are hidden if they must fail with that key.
const GATED_KEY_OPERATIONS: &[Operation] = &[
    Operation::CancelKeyDeletion,
    Operation::CreateAlias,
    Operation::CreateGrant,
    Operation::Decrypt,
    Operation::DeleteAlias,
    Operation::DeleteImportedKeyMaterial,
    Operation::DisableKey,
    Operation::DisableKeyRotation,
    Operation::EnableKey,
    Operation::EnableKeyRotation,
    Operation::Encrypt,
    Operation::ForgetRegion,
    Operation::GenerateDataKeyWithoutPlaintext,
    Operation::GenerateMac,
    Operation::GetKeyPolicy,
    Operation::GetParametersForImport,
    Operation::GetPublicKey,
    Operation::ListEvents,
    Operation::ListGrants,
    Operation::ListKeyRotations,
    Operation::ListResourceTags,
    Operation::PutKeyPolicy,
    Operation::ReplicateKey,
    Operation::RetireKeyVersions,
    Operation::RevokeGrant,
    Operation::RotateKeyOnDemand,
    Operation::ScheduleKeyDeletion,
    Operation::Sign,
    Operation::TagResource,
    Operation::UntagResource,
    Operation::UpdateKeyDescription,
    Operation::UpdatePrimaryRegion,
    Operation::Verify,
    Operation::VerifyMac,
];

/// Renders a template as an HTML response.
pub(crate) fn html(page: &impl Template) -> Result<Response, askama::Error> {
    page.render().map(|text| Html(text).into_response())
}

/// Responds to a request for an unknown page.
pub(crate) async fn not_found() -> PageResult {
    Err(ConsoleError::not_found("there is no such page"))
}

/// The data for the layout around every page of a signed-in visitor: navigation, identity, notice
/// and CSRF token.
pub(crate) struct PageFrame {
    /// The path of the page.
    path: String,
    /// The name of the node that serves the page.
    node: String,
    /// Whether the node is a development server.
    is_development: bool,
    /// The visitor's name.
    user: String,
    /// The name of the fixed role of the visitor's credentials.
    role: &'static str,
    /// The CSRF token for the page's forms.
    csrf: String,
    /// The message to show about the visitor's last action.
    notice: Option<VisitorNotice>,
    /// Whether the visitor signed in through an identity provider.
    is_federated: bool,
    /// Whether the identity provider's token did not say when the visitor signed in, because it
    /// lacks the claim `auth_time`.
    lacks_auth_time: bool,
    /// The form that was refused, or that led to this page, for filling in its fields again.
    sent: Form,
    /// The operations that the visitor can never do.
    denied: Vec<Operation>,
    /// The operations that the state or kind of the page's key rules out, each with the reason.
    inapplicable: Vec<(Operation, String)>,
}

impl PageFrame {
    /// Builds the frame of a page for `visitor`, and takes the pending notice from the session.
    pub(crate) fn of(visitor: &Visitor) -> Self {
        let who = &visitor.session.who;
        let notice = visitor.session.notice().or_else(|| visitor.approval_notice());
        Self {
            path: visitor.path.clone(),
            node: visitor.app.this_node().name,
            is_development: visitor.app.is_development(),
            user: if who.session_name.is_empty() { &who.principal_name } else { &who.session_name }
                .clone(),
            role: text::role(who.role),
            csrf: visitor.session.csrf.clone(),
            sent: notice.as_ref().map_or(&visitor.sent, |it| &it.sent).clone(),
            denied: visitor.denied.clone(),
            inapplicable: Vec::new(),
            notice,
            is_federated: visitor.session.is_federated,
            lacks_auth_time: visitor.session.lacks_auth_time,
        }
    }

    /// Builds the frame of a page about one key, which knows the operations that must fail with
    /// that key. Call it only after the visitor has described the key.
    pub(crate) async fn for_key(visitor: &Visitor, key_id: &str) -> Self {
        let futile = visitor.api.futile_operations(GATED_KEY_OPERATIONS, key_id).await;
        let mut frame = Self { inapplicable: futile.inapplicable, ..Self::of(visitor) };
        frame.denied.extend(futile.denied);
        frame
    }

    /// Returns `true` if `operation` can succeed: the visitor may do it, and the state and kind of
    /// the page's key allow it.
    fn may(&self, operation: Operation) -> bool {
        self.is_permitted(operation) && self.obstacle(operation).is_none()
    }

    /// Returns the cluster's sentence on why the state or kind of the page's key rules `operation` out.
    fn obstacle(&self, operation: Operation) -> Option<String> {
        let found = self.inapplicable.iter().find(|(ruled_out, _)| *ruled_out == operation);
        found.map(|(_, message)| ConsoleError::refused(message).text())
    }

    /// Returns `true` if the visitor has the right to do `operation`, at least with some input.
    fn is_permitted(&self, operation: Operation) -> bool {
        debug_assert!(
            GATED_OPERATIONS.contains(&operation) || GATED_KEY_OPERATIONS.contains(&operation),
            "{operation}"
        );
        !self.denied.contains(&operation)
    }

    /// Returns `true` if the form with this `action` has just been submitted.
    fn was(&self, action: &str) -> bool {
        self.sent.text("action") == action && !self.sent.pairs_without(&[]).is_empty()
    }

    /// Returns what the visitor has just entered in a field of the form with this `action`, or else
    /// the `current` value.
    fn value(&self, action: &str, field: &str, current: impl std::fmt::Display) -> String {
        if self.was(action) { self.sent.text(field).to_owned() } else { current.to_string() }
    }

    /// Returns the content of the hidden field that records the stored value of `field` (see
    /// [`crate::edit`]). A form that is shown again keeps the value from when it was first opened.
    fn seen(&self, field: &str, stored: impl std::fmt::Display) -> String {
        let sent = self.sent.all(&format!("{SEEN_PREFIX}{field}")).next().map(str::to_owned);
        sent.unwrap_or_else(|| edit::encode_seen(&stored.to_string()))
    }

    /// Returns what the visitor has just entered in such a field, or else the value to be `shown`.
    fn edited(&self, field: &str, shown: impl std::fmt::Display) -> String {
        match self.sent.has(&format!("{SEEN_PREFIX}{field}")) {
            true => self.sent.text(field).to_owned(),
            false => shown.to_string(),
        }
    }

    /// Returns `true` if the visitor has just chosen this value in the form with this `action`.
    fn chose(&self, action: &str, field: &str, value: &str) -> bool {
        self.was(action) && self.sent.all(field).any(|it| it == value)
    }

    /// Returns `true` if the page belongs to the section of the console with this path.
    fn is_at(&self, part: &str) -> bool {
        if part == "/console/" { self.path == part } else { self.path.starts_with(part) }
    }
}

/// One option in a menu, or in a group of checkboxes.
pub(crate) struct FormChoice {
    /// The value that the form submits.
    pub(crate) value: String,
    /// The text that is displayed.
    pub(crate) label: String,
    /// Whether the option is shown as selected or ticked.
    pub(crate) is_chosen: bool,
}

impl FormChoice {
    /// Builds options from pairs of value and label, and selects the one whose value is `chosen`.
    pub(crate) fn of<V: AsRef<str>, L: Into<String>>(
        values: impl IntoIterator<Item = (V, L)>,
        chosen: &str,
    ) -> Vec<Self> {
        let choice = |(value, label): (V, L)| Self {
            is_chosen: value.as_ref() == chosen,
            value: value.as_ref().to_owned(),
            label: label.into(),
        };
        values.into_iter().map(choice).collect()
    }
}
