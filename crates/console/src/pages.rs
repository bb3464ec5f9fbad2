//! The pages, one module for each part of the console.

pub(crate) mod access;
pub(crate) mod again;
pub(crate) mod allow;
pub(crate) mod approvals;
pub(crate) mod audit;
pub(crate) mod ceremony;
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
pub(crate) mod provider;
pub(crate) mod rekey;
pub(crate) mod review;
pub(crate) mod roles;
pub(crate) mod secret;
pub(crate) mod sign_in;
pub(crate) mod trial;
pub(crate) mod trouble;
pub(crate) mod user;

use askama::Template;
use axum::response::{Html, IntoResponse as _, Response};

use crate::{
    form::Form,
    problem::{Answer, Problem},
    session::Notice,
    text,
    visitor::Visitor,
};

/// The operations whose buttons and links are hidden from those who may not do them.
pub(crate) const OFFERED: &[&str] = &[
    "AddUserToGroup",
    "ApproveChange",
    "AttachPolicy",
    "CreateAccessKey",
    "CreateGroup",
    "CreateKey",
    "CreateRole",
    "CreateToken",
    "CreateUser",
    "DeleteAccessKey",
    "DeleteGroup",
    "DeletePolicy",
    "DeleteRole",
    "DeleteUser",
    "DetachPolicy",
    "GetAuditSettings",
    "GetBackupSchedule",
    "GetCertificateAuthority",
    "GetServiceKey",
    "ListAccessKeys",
    "ListAuditFeeds",
    "ListEpochs",
    "ListEvents",
    "ListKeyUsers",
    "ListKmipObjects",
    "ListMembers",
    "ListPendingChanges",
    "ListTokens",
    "ListUsers",
    "PutPolicy",
    "RejectChange",
    "RemoveMember",
    "RemoveUserFromGroup",
    "RevokeSessions",
    "RevokeToken",
    "RotateBarrier",
    "Seal",
    "SetApprovalRule",
    "SetBackupSchedule",
    "SimulatePrincipalPolicy",
    "TransferLeader",
    "UpdateAccessKey",
    "UpdateKmipObject",
    "UpdateRole",
];

/// The same for one key.
const OFFERED_FOR_KEY: &[&str] = &[
    "CancelKeyDeletion",
    "CreateAlias",
    "CreateGrant",
    "DeleteAlias",
    "DisableKey",
    "DisableKeyRotation",
    "EnableKey",
    "EnableKeyRotation",
    "GenerateDataKeyWithoutPlaintext",
    "GetKeyPolicy",
    "GetParametersForImport",
    "GetPublicKey",
    "ListGrants",
    "ListKeyRotations",
    "ListResourceTags",
    "PutKeyPolicy",
    "RevokeGrant",
    "RotateKeyOnDemand",
    "ScheduleKeyDeletion",
    "TagResource",
    "UntagResource",
    "UpdateKeyDescription",
];

/// Renders a page.
pub(crate) fn html(page: &impl Template) -> Result<Response, askama::Error> {
    page.render().map(|text| Html(text).into_response())
}

/// There is no such page.
pub(crate) async fn not_found() -> Answer {
    Err(Problem::not_found("there is no such page"))
}

/// What surrounds each page of somebody who signed in.
pub(crate) struct Frame {
    /// Path of the page.
    path: String,
    /// Name of this node.
    node: String,
    /// Name of the visitor.
    user: String,
    /// Their role, if it is a fixed one.
    role: &'static str,
    /// For the forms of the page.
    csrf: String,
    /// Something to tell them.
    notice: Option<Notice>,
    /// Whether an identity provider signed them in.
    is_federated: bool,
    /// The form that was refused, or that led to this page.
    sent: Form,
    /// What they may never do.
    denied: Vec<&'static str>,
}

impl Frame {
    /// For a page that `visitor` gets.
    pub(crate) fn of(visitor: &Visitor) -> Self {
        let (who, notice) = (&visitor.session.who, visitor.session.notice());
        Self {
            path: visitor.path.clone(),
            node: visitor.app.this_node().name,
            user: if who.session_name.is_empty() { &who.principal_name } else { &who.session_name }
                .clone(),
            role: text::role(who.role),
            csrf: visitor.session.csrf.clone(),
            sent: notice.as_ref().map_or(&visitor.sent, |it| &it.sent).clone(),
            denied: visitor.denied.clone(),
            notice,
            is_federated: visitor.session.is_federated,
        }
    }

    /// For a page about a key.
    pub(crate) async fn of_key(visitor: &Visitor, key_id: &str) -> Self {
        let mut frame = Self::of(visitor);
        frame.denied.extend(visitor.api.denied(OFFERED_FOR_KEY, key_id).await);
        frame
    }

    /// Whether the visitor may do this, at least with some input.
    fn may(&self, operation: &str) -> bool {
        debug_assert!(
            OFFERED.contains(&operation) || OFFERED_FOR_KEY.contains(&operation),
            "{operation}"
        );
        !self.denied.contains(&operation)
    }

    /// Whether the form with this action has just been sent.
    fn was(&self, action: &str) -> bool {
        self.sent.text("action") == action && !self.sent.pairs_without(&[]).is_empty()
    }

    /// What the visitor has just entered in a field of that form, or else the present value.
    fn value(&self, action: &str, field: &str, present: impl std::fmt::Display) -> String {
        if self.was(action) { self.sent.text(field).to_owned() } else { present.to_string() }
    }

    /// Whether the visitor has just chosen this value in that form.
    fn chose(&self, action: &str, field: &str, value: &str) -> bool {
        self.was(action) && self.sent.all(field).any(|it| it == value)
    }

    /// Whether the page belongs to the part of the console with this path.
    fn is_at(&self, part: &str) -> bool {
        if part == "/console/" { self.path == part } else { self.path.starts_with(part) }
    }
}

/// A choice in a list.
pub(crate) struct Choice {
    /// What the form sends.
    pub(crate) value: String,
    /// What people read.
    pub(crate) label: String,
    /// Whether it is chosen.
    pub(crate) is_chosen: bool,
}

impl Choice {
    /// Choices of which one may be chosen.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operations_are_offered() {
        for name in OFFERED.iter().chain(OFFERED_FOR_KEY) {
            assert!(strongroom_operations::Operation::from_name(name).is_some(), "{name}");
        }
    }
}
