//! Identity-based policies: the documents that administrators write, and the users, roles and
//! groups that they are attached to.
//!
//! A decision about a principal reads the documents of its policies, so a new document applies on
//! every node once it is acknowledged. A policy can't be deleted while it is in use, because that
//! would silently lift its denials.

pub(crate) mod changes;
mod checks;
mod earlier_documents;
pub(crate) mod holders;
pub(crate) mod inline;
pub(crate) mod versions;
pub(crate) mod views;

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_operations::ObjectKind;
use strongroom_policy::{self as policy, PolicyDocument, PolicyKind};

use crate::{
    access::{
        AuthenticatedCaller, principals::PrincipalReference, reused_names::latest_holder_of_name,
    },
    decision::{DecisionReader, DecisionWriter},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    rows::{
        AttachmentCount, ManagedPolicy, PolicyDetails,
        cluster::ClusterInfo,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds a policy's name.
const POLICY_PARAMETER: &str = "policy";

/// A validated policy name: 1 to 128 characters of `A-Z a-z 0-9 + = , . @ _ -` (AWS IAM), preceded
/// by `strongroom/` for a built-in policy. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct PolicyName {
    /// The policy's name without its path. A built-in policy's name starts with `strongroom/`.
    name: String,
    /// The ARN, if the request named the policy that way. Then only a policy with exactly this ARN,
    /// including its path, matches.
    arn: Option<String>,
}

impl PolicyName {
    /// The name prefix of the built-in policies, which every cluster has.
    pub const BUILT_IN_PREFIX: &str = "strongroom/";

    /// Validates the policy name or ARN in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        let resource = name.strip_prefix("arn:").and_then(|rest| rest.split_once(":policy/"));
        let arn = resource.map(|_| name.to_owned());
        let name = match resource {
            Some((_, managed)) if managed.starts_with(Self::BUILT_IN_PREFIX) => managed,
            Some((_, with_path)) => with_path.rsplit('/').next().unwrap_or_default(),
            None => name,
        };
        check_policy_or_group_name(
            field,
            name.strip_prefix(Self::BUILT_IN_PREFIX).unwrap_or(name),
        )?;
        Ok(Self { name: name.to_owned(), arn })
    }

    /// Wraps a name that was read from a row, and therefore needs no validation.
    pub(crate) fn from_stored(name: &str) -> Self {
        Self { name: name.to_owned(), arn: None }
    }

    /// Like [`PolicyName::new`], but refuses built-in policies. Use it for a policy that is to be
    /// created, changed or deleted.
    pub fn new_editable(field: &'static str, name: &str) -> Result<Self, Refusal> {
        if name.starts_with(Self::BUILT_IN_PREFIX) || name.contains(":policy/strongroom/") {
            let problem =
                FieldProblem::Malformed("a policy of your own: those of strongroom/ never change");
            return Err(Refusal::invalid(field, problem));
        }
        Self::new(field, name)
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Looks up the built-in or stored policy with this name.
    pub(crate) fn find(
        &self,
        reader: &mut DecisionReader<'_>,
    ) -> Result<Option<FoundPolicy>, ReadError> {
        let found = match self.name.strip_prefix(Self::BUILT_IN_PREFIX) {
            Some(name) => policy::BuiltInPolicy::find(name)
                .map(|managed| FoundPolicy::BuiltIn(self.name.clone(), managed)),
            None => reader.find(self.row_id(reader.ctx))?.map(FoundPolicy::Stored),
        };
        Ok(found.filter(|found| {
            self.arn.as_ref().is_none_or(|arn| *arn == found.arn(reader.ctx.cluster))
        }))
    }

    /// Returns the stored ARN of the policy. If the policy does not exist, returns the ARN that the
    /// request gave or implied.
    pub(crate) fn arn(&self, reader: &mut DecisionReader<'_>) -> Result<String, ReadError> {
        let cluster = reader.ctx.cluster;
        let known_arn =
            self.find(reader)?.map(|found| found.arn(cluster)).or_else(|| self.arn.clone());
        Ok(known_arn.unwrap_or_else(|| cluster.identity_arn(&format!("policy/{}", self.name))))
    }

    /// Starts an audit event for an operation on this policy.
    fn start_event(&self, caller: &AuthenticatedCaller, operation: Operation) -> EventDraft {
        EventDraft::by_caller(caller, operation).parameter(POLICY_PARAMETER, &self.name)
    }

    /// Returns the policy's name in the journal of changes.
    fn journal_object(&self) -> String {
        ObjectKind::Policy.object(&self.name)
    }

    fn row_id(&self, ctx: &DecisionContext<'_>) -> RowId {
        Self::row_id_for_name(ctx, &self.name)
    }

    /// Returns [`FoundPolicy::created`] for the policy with this name, or `None` if it does not
    /// exist.
    pub(crate) fn creation_time(
        reads: &mut ReadSet,
        ctx: &DecisionContext<'_>,
        name: &str,
    ) -> Result<Option<UnixMillis>, ReadError> {
        Ok(match name.strip_prefix(Self::BUILT_IN_PREFIX) {
            Some(name) => policy::BuiltInPolicy::find(name).map(|_| UnixMillis(0)),
            None => reads
                .find::<ManagedPolicy>(ctx.rows, Self::row_id_for_name(ctx, name))?
                .map(|policy| policy.created),
        })
    }

    /// Returns the row id of the policy with this name.
    pub(crate) fn row_id_for_name(ctx: &DecisionContext<'_>, name: &str) -> RowId {
        ctx.index.row_id_for_name(RowTable::Policies, name.as_bytes())
    }
}

/// Returns the ARN of a policy whose name was read from a row.
pub(crate) fn policy_arn(reader: &mut DecisionReader<'_>, name: &str) -> Result<String, ReadError> {
    PolicyName::from_stored(name).arn(reader)
}

/// An existing identity-based policy, either stored in a row or built in.
pub(crate) enum FoundPolicy {
    Stored(FoundRow<ManagedPolicy>),
    /// A built-in policy, with its full name.
    BuiltIn(String, &'static policy::BuiltInPolicy),
}

impl FoundPolicy {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Stored(policy) => &policy.name,
            Self::BuiltIn(name, _) => name,
        }
    }

    /// Returns the policy's IAM path in stored form, which is empty for a built-in policy.
    pub(crate) fn path(&self) -> &str {
        match self {
            Self::Stored(policy) => &policy.path,
            Self::BuiltIn(..) => "",
        }
    }

    /// Returns when the policy was created, or 0 for a built-in policy.
    pub(crate) fn created(&self) -> UnixMillis {
        match self {
            Self::Stored(policy) => policy.created,
            Self::BuiltIn(..) => UnixMillis(0),
        }
    }

    /// Returns the JSON text of the policy's default version.
    fn text(&self) -> &str {
        match self {
            Self::Stored(policy) => &policy.text,
            Self::BuiltIn(_, managed) => managed.text,
        }
    }

    fn arn(&self, cluster: &ClusterInfo) -> String {
        cluster.identity_arn(&format!("policy/{}{}", self.path(), self.name()))
    }

    /// Reads the policy's description, tags and list of versions. A policy without a details row
    /// has exactly one version.
    pub(crate) fn details(
        &self,
        reader: &mut DecisionReader<'_>,
    ) -> Result<PolicyDetails, ReadError> {
        let ctx = reader.ctx;
        Ok(match self {
            Self::Stored(policy) => {
                match reader
                    .find::<PolicyDetails>(PolicyName::row_id_for_name(ctx, &policy.name))?
                {
                    Some(details) => PolicyDetails::clone(&details),
                    None => PolicyDetails::for_new_policy(ctx.cluster, "", policy.updated),
                }
            }
            Self::BuiltIn(_, managed) => {
                PolicyDetails::for_new_policy(ctx.cluster, managed.description, UnixMillis(0))
            }
        })
    }
}

/// Validates the name of a policy or group.
pub(crate) fn check_policy_or_group_name(field: &'static str, name: &str) -> Result<(), Refusal> {
    Refusal::for_field(field, strongroom_base::fields::check_policy_or_group_name(name))
}

/// Returns the row id of the group with this name.
pub(crate) fn group_row(ctx: &DecisionContext<'_>, name: &str) -> RowId {
    ctx.index.row_id_for_name(RowTable::Groups, name.as_bytes())
}

/// A policy document that parsed successfully, together with the JSON text to store for it.
#[derive(Clone)]
pub struct ParsedPolicy {
    /// The JSON text to store for the policy.
    pub(crate) text: String,
    /// The parsed statements, which access checks evaluate.
    pub(crate) document: PolicyDocument,
}

impl ParsedPolicy {
    /// Parses a policy document of the given kind. A long text is stored without white space.
    ///
    /// # Errors
    ///
    /// [`Refusal::MalformedPolicy`], which reports where the mistake is.
    pub fn new(kind: PolicyKind, text: String) -> Result<Self, Refusal> {
        let document = PolicyDocument::parse(kind, text.as_bytes())
            .map_err(|error| Refusal::from_policy_parse_error(&error))?;
        let is_long = text.len() > limits::POLICY_BYTES_KEPT;
        let text = if is_long { policy::compact_json(&text) } else { text };
        Ok(Self { text, document })
    }

    /// Parses a policy document, and always stores its text without white space.
    ///
    /// # Errors
    ///
    /// [`Refusal::MalformedPolicy`], which reports where the mistake is.
    pub(crate) fn new_compact(kind: PolicyKind, text: &str) -> Result<Self, Refusal> {
        Self::new(kind, policy::compact_json(text))
    }
}

/// The number of holders of a policy or members of a group, as read before a change.
pub(crate) struct PolicyOrGroupUsage {
    /// The row id of the policy or group, under which its count is stored too.
    row: RowId,
    count_row_exists: bool,
    /// The number of holders of the policy, or of members of the group.
    pub(crate) count: u64,
}

impl PolicyOrGroupUsage {
    /// Reads the count for the policy or group with the row id `row`.
    pub(crate) fn read(reader: &mut DecisionReader<'_>, row: RowId) -> Result<Self, ReadError> {
        let stored_count = reader.find::<AttachmentCount>(row)?;
        Ok(Self {
            row,
            count_row_exists: stored_count.is_some(),
            count: stored_count.map_or(0, |stored_count| stored_count.count),
        })
    }

    /// Reads the count for the policy `name`. Returns `None` for a built-in policy, whose holders
    /// are not counted.
    pub(crate) fn of_policy(
        reader: &mut DecisionReader<'_>,
        name: Option<&str>,
    ) -> Result<Option<Self>, ReadError> {
        let counted = name.filter(|name| !name.starts_with(PolicyName::BUILT_IN_PREFIX));
        counted
            .map(|name| Self::read(reader, PolicyName::row_id_for_name(reader.ctx, name)))
            .transpose()
    }

    /// Writes the count, incremented or decremented by one.
    pub(crate) fn write(&self, writer: &mut DecisionWriter, increment: bool) {
        let count = if increment { self.count + 1 } else { self.count.saturating_sub(1) };
        writer.put(self.row, AttachmentCount { count });
    }

    /// Deletes the count's row, when its policy or group is deleted.
    pub(crate) fn delete(&self, writer: &mut DecisionWriter) {
        if self.count_row_exists {
            writer.delete(RowTable::Users, self.row);
        }
    }
}

/// Returns the first user or role of this account that a document names but that does not exist.
pub(crate) fn find_unknown_principal<'a>(
    reader: &mut DecisionReader<'_>,
    document: &'a PolicyDocument,
) -> Result<Option<&'a str>, ReadError> {
    let account_arn_prefix = reader.ctx.cluster.identity_arn("");
    for arn in document.principal_arns() {
        // The role in a session's ARN need not exist. It is read anyway, so that an approval is
        // tied to the current holder of that name.
        latest_holder_of_name(reader, arn)?;
        if arn.starts_with(&account_arn_prefix)
            && reader.principal(&PrincipalReference::Arn(arn.into()))?.is_none()
        {
            return Ok(Some(arn));
        }
    }
    Ok(document.deleted_principal())
}
