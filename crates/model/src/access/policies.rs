//! Identity-based policies: documents that administrators write, and who has them.
//!
//! A decision about a principal reads the documents of its policies, so a new document applies on every
//! node once it is acknowledged. A policy can't be deleted while it is in use: a denial that it contains
//! would silently end.

use strongroom_audit::Operation;
use strongroom_base::{AccountId, UnixMillis, limits};
use strongroom_policy::{self as policy, Document, Kind, MANAGED};

use crate::{
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        groups::GroupName,
        principals::{PrincipalReference, find_principal},
        rights::{permit_call, view},
    },
    decision::{Basis, Decided, Reading, Viewed, Writing},
    errors::{Limit, Problem, Refusal},
    events::{EventDraft, facts},
    rows::{
        Attachments, Group, Policy, Rules, Users,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// Name of the parameter that is a policy's name.
const POLICY: &str = "policy";

/// Name of a policy: 1 to 128 of `A-Z a-z 0-9 + = , . @ _ -` (AWS IAM), or that of a policy that every
/// cluster has, which begins with `strongroom/`. No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct PolicyName(String);

impl PolicyName {
    /// The beginning of the names of policies that every cluster has.
    pub const MANAGED: &str = "strongroom/";

    /// Checks the request's `field`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`].
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        let own = name.strip_prefix(Self::MANAGED).unwrap_or(name);
        check_name(field, own)?;
        Ok(Self(name.to_owned()))
    }

    /// Like [`PolicyName::new`], for a policy that is created, changed or deleted.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], for policies that every cluster has, too.
    pub fn of_caller(field: &'static str, name: &str) -> Result<Self, Refusal> {
        if name.starts_with(Self::MANAGED) {
            let problem =
                Problem::Malformed("a policy of your own: those of strongroom/ never change");
            return Err(Refusal::invalid(field, problem));
        }
        Self::new(field, name)
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The policy that every cluster has under this name, if it is one.
    fn managed(&self) -> Option<Option<&'static policy::Managed>> {
        self.0.strip_prefix(Self::MANAGED).map(policy::Managed::find)
    }

    fn row(&self, basis: &Basis<'_>) -> RowId {
        Self::row_of(basis, &self.0)
    }

    /// Whether a policy has this name.
    pub(crate) fn exists(
        reads: &mut ReadSet,
        basis: &Basis<'_>,
        name: &str,
    ) -> Result<bool, ReadError> {
        match name.strip_prefix(Self::MANAGED) {
            Some(name) => Ok(policy::Managed::find(name).is_some()),
            None => Ok(reads.find::<Policy>(basis.rows, Self::row_of(basis, name))?.is_some()),
        }
    }

    /// Row of the policy with this name.
    pub(crate) fn row_of(basis: &Basis<'_>, name: &str) -> RowId {
        basis.index.name(RowTable::Policies, name.as_bytes())
    }
}

/// Checks the name of a policy or group.
pub(crate) fn check_name(field: &'static str, name: &str) -> Result<(), Refusal> {
    const FORM: &str = "of A-Z a-z 0-9 + = , . @ _ - only";
    let max = limits::POLICY_NAME_BYTES_MAX;
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    let problem = if name.is_empty() {
        Problem::Missing
    } else if name.len() > max {
        Problem::TooLong { max, unit: "bytes" }
    } else if !name.bytes().all(fits) {
        Problem::Malformed(FORM)
    } else {
        return Ok(());
    };
    Err(Refusal::invalid(field, problem))
}

/// Row of a group.
pub(crate) fn group_row(basis: &Basis<'_>, name: &str) -> RowId {
    basis.index.name(RowTable::Groups, name.as_bytes())
}

/// A document that was read successfully, with the text that is kept.
#[derive(Clone)]
pub struct CheckedDocument {
    pub(crate) text: String,
    pub(crate) document: Document,
}

impl CheckedDocument {
    /// Reads a document of this kind.
    ///
    /// # Errors
    ///
    /// [`Refusal::MalformedPolicy`], which says where the mistake is.
    pub fn new(kind: Kind, text: String) -> Result<Self, Refusal> {
        let document = Document::parse(kind, text.as_bytes())
            .map_err(|error| Refusal::MalformedPolicy(error.to_string().into()))?;
        let is_long = text.len() > limits::POLICY_BYTES_KEPT;
        let text = if is_long { policy::compact(&text) } else { text };
        Ok(Self { text, document })
    }

    /// The same, kept without white space whatever its length.
    ///
    /// # Errors
    ///
    /// [`Refusal::MalformedPolicy`], which says where the mistake is.
    pub(crate) fn compact(kind: Kind, text: &str) -> Result<Self, Refusal> {
        Self::new(kind, policy::compact(text))
    }

    /// Whether it may take the place of `before`: no new or changed statement limits less than it says.
    pub(crate) fn check_against(&self, before: Option<&Document>) -> Result<(), Refusal> {
        let refusal = policy::refusal(&self.document, before);
        refusal.map_or(Ok(()), |advice| Err(Refusal::MalformedPolicy(advice.to_string().into())))
    }

    /// What is probably not as its author wants it, in a cluster with this account.
    #[must_use]
    pub fn advice(&self, account: &AccountId) -> Vec<String> {
        let advice = policy::lint(&self.document);
        let foreign = self.foreign_account(account.as_str()).map(|foreign| {
            format!("it names the account {foreign}, but the account of this cluster is {account}")
        });
        advice.iter().map(ToString::to_string).chain(foreign).collect()
    }

    /// The first account in its ARNs that is not this one.
    fn foreign_account(&self, account: &str) -> Option<&str> {
        let arns = self.text.split('"').filter(|text| text.starts_with("arn:"));
        let mut accounts = arns.filter_map(|arn| arn.split(':').nth(4));
        let is_account = |text: &str| text.len() == 12 && text.bytes().all(|b| b.is_ascii_digit());
        accounts.find(|other| is_account(other) && *other != account)
    }
}

/// Creates a policy, or replaces its document.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn put_policy(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PolicyName,
    checked: &CheckedDocument,
) -> Result<Decided<()>, ReadError> {
    let operation = Operation::PutPolicy;
    let event = EventDraft::by(caller, operation).parameter(POLICY, &name.0);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let (row, now) = (name.row(basis), basis.node_time);
    let before = reading.find::<Policy>(row)?;
    let event = event.parameter("is_new", &before.is_none().to_string());
    if let Err(refusal) = checked.check_against(before.as_ref().map(|before| &before.document)) {
        return Ok(reading.refuse(event, refusal));
    }
    let request =
        ChangeRequest::new(operation).with("policy", &name.0).with("document", &checked.text);
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(
        row,
        Policy {
            name: name.0.clone(),
            text: checked.text.clone(),
            document: checked.document.clone(),
            created: before.map_or(now, |before| before.created),
            updated: now,
        },
    );
    Ok(writing.allow(event, ()))
}

/// Deletes a policy that nobody has.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_policy(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PolicyName,
) -> Result<Decided<()>, ReadError> {
    let operation = Operation::DeletePolicy;
    let event = EventDraft::by(caller, operation).parameter(POLICY, &name.0);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let row = name.row(basis);
    if reading.find::<Policy>(row)?.is_none() {
        return Ok(reading.refuse(event, Refusal::PolicyNotFound));
    }
    let uses = Uses::read(&mut reading, row)?;
    if uses.count > 0 {
        return Ok(reading.refuse(event, Refusal::PolicyInUse { users: uses.count }));
    }
    let request = ChangeRequest::new(operation).with("policy", &name.0);
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.delete(RowTable::Policies, row);
    uses.delete(&mut writing);
    Ok(writing.allow(event, ()))
}

/// The number of users of a policy or group, before a change.
pub(crate) struct Uses {
    row: RowId,
    exists: bool,
    pub(crate) count: u64,
}

impl Uses {
    /// Reads it. `row` is that of the policy or group.
    pub(crate) fn read(reading: &mut Reading<'_>, row: RowId) -> Result<Self, ReadError> {
        let users = reading.find::<Users>(row)?;
        Ok(Self { row, exists: users.is_some(), count: users.map_or(0, |users| users.count) })
    }

    /// Writes it with one more, or one less.
    pub(crate) fn write(&self, writing: &mut Writing, more: bool) {
        let count = if more { self.count + 1 } else { self.count.saturating_sub(1) };
        writing.put(self.row, Users { count });
    }

    /// Deletes it with its policy or group.
    pub(crate) fn delete(&self, writing: &mut Writing) {
        if self.exists {
            writing.delete(RowTable::Users, self.row);
        }
    }
}

/// Who gets or has a policy.
#[derive(Clone, PartialEq, Eq)]
pub enum PolicyHolder {
    /// A principal.
    User(PrincipalReference),
    /// A group.
    Group(GroupName),
}

/// Gives a policy to a principal or group, or takes it away. Doing so again changes nothing.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn attach_policy(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PolicyName,
    holder: &PolicyHolder,
    attach: bool,
) -> Result<Decided<()>, ReadError> {
    let operation = if attach { Operation::AttachPolicy } else { Operation::DetachPolicy };
    let event = EventDraft::by(caller, operation).parameter(POLICY, &name.0);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    match holder {
        PolicyHolder::User(principal) => {
            of_principal((reading, caller), event, name, principal, |rules| {
                change_set(&mut rules.policies, name, attach)
            })
        }
        PolicyHolder::Group(group) => of_group((reading, caller), event, name, group, attach),
    }
}

/// Adds a name to a set, or removes it; returns whether that changed the set.
fn change_set(
    names: &mut std::collections::BTreeSet<String>,
    name: &PolicyName,
    add: bool,
) -> Result<Change, Refusal> {
    let changed = if add { names.insert(name.0.clone()) } else { names.remove(&name.0) };
    if names.len() > limits::POLICIES_OF_ONE_MAX {
        return Err(Refusal::LimitExceeded(Limit::Policies));
    }
    Ok(Change { changed, add })
}

/// A change of the policies of one holder.
struct Change {
    changed: bool,
    add: bool,
}

/// The users of a policy that exists; `None` for those that every cluster has: nobody counts them.
fn uses_of(
    reading: &mut Reading<'_>,
    name: &PolicyName,
) -> Result<Result<Option<Uses>, Refusal>, ReadError> {
    let row = name.row(reading.basis);
    match name.managed() {
        Some(Some(_)) => Ok(Ok(None)),
        Some(None) => Ok(Err(Refusal::PolicyNotFound)),
        None if reading.find::<Policy>(row)?.is_none() => Ok(Err(Refusal::PolicyNotFound)),
        None => Uses::read(reading, row).map(|uses| Ok(Some(uses))),
    }
}

fn of_principal(
    (mut reading, caller): (Reading<'_>, &Authenticated),
    event: EventDraft,
    name: &PolicyName,
    principal: &PrincipalReference,
    change: impl FnOnce(&mut Rules) -> Result<Change, Refusal>,
) -> Result<Decided<()>, ReadError> {
    let Some(principal) = find_principal(&mut reading, principal)? else {
        return Ok(reading.refuse(event, Refusal::PrincipalNotFound));
    };
    let event = event.fact(facts::principal(principal.id));
    let uses = match uses_of(&mut reading, name)? {
        Ok(uses) => uses,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let row = RowId::principal(principal.id);
    let attachments = reading.must_find::<Attachments>(row)?;
    let mut rules = attachments.rules.clone();
    let change = match change(&mut rules) {
        Ok(change) if change.changed => change,
        Ok(_) => return Ok(reading.allow(event.unchanged(), ())),
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let request = ChangeRequest::new(event.operation())
        .with("policy", &name.0)
        .with("principal", reading.basis.cluster.principal_arn(&principal))
        .with("effect", if change.add { "given" } else { "taken away" });
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(row, attachments.ruled(rules));
    if let Some(uses) = uses {
        uses.write(&mut writing, change.add);
    }
    Ok(writing.allow(event, ()))
}

fn of_group(
    (mut reading, caller): (Reading<'_>, &Authenticated),
    event: EventDraft,
    name: &PolicyName,
    group: &GroupName,
    attach: bool,
) -> Result<Decided<()>, ReadError> {
    let event = group.record(event);
    let row = group_row(reading.basis, group.as_str());
    let Some(found) = reading.find::<Group>(row)? else {
        return Ok(reading.refuse(event, Refusal::GroupNotFound));
    };
    let uses = match uses_of(&mut reading, name)? {
        Ok(uses) => uses,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let mut group = Group::clone(&found);
    match change_set(&mut group.policies, name, attach) {
        Ok(change) if change.changed => {}
        Ok(_) => return Ok(reading.allow(event.unchanged(), ())),
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    }
    let request =
        ChangeRequest::new(event.operation()).with("policy", &name.0).with("group", &group.name);
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(row, group);
    if let Some(uses) = uses {
        uses.write(&mut writing, attach);
    }
    Ok(writing.allow(event, ()))
}

/// Limits what policies can allow a principal; `None` removes the limit. The earlier limit must be
/// removed before another one is set.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn set_permissions_boundary(
    basis: &Basis<'_>,
    caller: &Authenticated,
    principal: &PrincipalReference,
    boundary: Option<&PolicyName>,
) -> Result<Decided<()>, ReadError> {
    let operation = Operation::SetPermissionsBoundary;
    let event = EventDraft::by(caller, operation);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let before = match find_principal(&mut reading, principal)? {
        Some(found) => {
            let attachments = reading.must_find::<Attachments>(RowId::principal(found.id))?;
            attachments.rules.boundary.clone()
        }
        None => return Ok(reading.refuse(event, Refusal::PrincipalNotFound)),
    };
    let (name, add) = match (boundary, before) {
        (Some(name), None) => (name.clone(), true),
        (None, Some(before)) => (PolicyName(before), false),
        (Some(name), Some(before)) if name.0 == before => return Ok(reading.allow(event, ())),
        (Some(_), Some(_)) => return Ok(reading.refuse(event, Refusal::BoundaryExists)),
        (None, None) => return Ok(reading.allow(event, ())),
    };
    let event = event.parameter(POLICY, &name.0);
    of_principal((reading, caller), event, &name, principal, |rules| {
        rules.boundary = add.then(|| name.0.clone());
        Ok(Change { changed: true, add })
    })
}

/// A policy, as callers see it. No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct PolicyView {
    /// Name.
    pub name: String,
    /// JSON.
    pub document: String,
    /// What it allows, in one sentence; only for policies that every cluster has.
    pub description: &'static str,
    /// Creation, by the deciding node's clock; `None` for policies that every cluster has.
    pub created: Option<UnixMillis>,
    /// When the document was last replaced.
    pub updated: Option<UnixMillis>,
    /// Principals and groups that have it; `None` for policies that every cluster has.
    pub users: Option<u64>,
}

impl PolicyView {
    fn managed(managed: &policy::Managed) -> Self {
        Self {
            name: format!("{}{}", PolicyName::MANAGED, managed.name),
            document: managed.text.to_owned(),
            description: managed.description,
            created: None,
            updated: None,
            users: None,
        }
    }

    fn read(basis: &Basis<'_>, row: RowId) -> Result<Option<Self>, ReadError> {
        let mut reads = ReadSet::default();
        let Some(policy) = reads.find::<Policy>(basis.rows, row)? else { return Ok(None) };
        let users = reads.find::<Users>(basis.rows, row)?;
        Ok(Some(Self {
            name: policy.name.clone(),
            document: policy.text.clone(),
            description: "",
            created: Some(policy.created),
            updated: Some(policy.updated),
            users: Some(users.map_or(0, |users| users.count)),
        }))
    }
}

/// Shows a policy.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn get_policy(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PolicyName,
) -> Viewed<PolicyView> {
    view(basis, caller, Operation::GetPolicy, || {
        let found = match name.managed() {
            Some(managed) => managed.map(PolicyView::managed),
            None => PolicyView::read(basis, name.row(basis))?,
        };
        Ok(found.ok_or(Refusal::PolicyNotFound))
    })
}

/// The policies that every cluster has.
pub fn managed_policies() -> impl Iterator<Item = PolicyView> {
    MANAGED.iter().map(PolicyView::managed)
}

/// The policy in a row, for lists; `None` if it no longer exists.
///
/// # Errors
///
/// [`ReadError`] if the row can't be read.
pub fn view_policy(
    basis: &Basis<'_>,
    caller: &Authenticated,
    row: RowId,
) -> Viewed<Option<PolicyView>> {
    view(basis, caller, Operation::ListPolicies, || PolicyView::read(basis, row).map(Ok))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_every_cluster_are_known_and_never_a_callers() {
        let name = PolicyName::new("policy_name", "strongroom/KeyUser")
            .unwrap_or_else(|it| panic!("{it}"));
        assert!(name.managed().is_some_and(|managed| managed.is_some()));
        assert!(PolicyName::of_caller("policy_name", "strongroom/KeyUser").is_err());
        for refused in ["", "a/b", "strongroom/", "two words", "naïve", &"x".repeat(129)] {
            assert!(PolicyName::new("policy_name", refused).is_err(), "{refused}");
        }
        assert!(PolicyName::of_caller("policy_name", &"x".repeat(128)).is_ok());
    }

    #[test]
    fn a_long_document_is_kept_without_white_space() {
        let text = |space: usize| {
            format!(
                r#"{{"Statement": {{"Effect": "Allow", "Action": "*", "Resource": "*"}}}}{}"#,
                " ".repeat(space)
            )
        };
        let kept = |text: String| CheckedDocument::new(Kind::Managed, text).map(|kept| kept.text);
        assert!(kept(text(0)).is_ok_and(|kept| kept == text(0)));
        let long = kept(text(limits::POLICY_BYTES_KEPT)).unwrap_or_else(|it| panic!("{it}"));
        assert_eq!(long, r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#);
    }
}
