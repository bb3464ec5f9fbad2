//! The effective access of the cluster: who can do what with which key, by which statement or
//! grant, and who can get that access with one call (ADR 0107).
//!
//! The policy evaluator of real requests computes it. The review reads each principal's policies
//! once, and then goes through the keys.

mod paths;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId};
use strongroom_policy::{PolicyDocument, PolicyKind};

pub use self::paths::{AccessSource, EffectivePath};
use self::paths::{Subject, UsesByIdentity};
use super::{
    ListRows,
    credentials::{TokenIndex, WorkingCredential},
    reviewed_key::ReviewedKey,
    steps::read_roles,
    visibility::Reviewer,
};
use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approvals::is_approval_rule_on,
        entities::EntityView,
        groups::get_group,
        policies::holders::PolicyHolder,
        principals::PrincipalReference,
        rights::{LoadedPolicy, check_operation_allowed},
        sessions::RoleWithTrust,
        trust::get_role,
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    references::KeyReference,
    rows::{
        Principal, PrincipalAttachments, PrincipalKind,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The maximum number of keys, and of principals, that one request names.
const NAMES_MAX: usize = 10_000;
/// The maximum number of documents in the filter `covered_by`.
const DOCUMENTS_MAX: usize = 64;

const HIDDEN_KEYS: &str = "keys whose users you may not list";
const HIDDEN_PRINCIPALS: &str = "the roles and IAM rights of users whom you may not simulate";
const HIDDEN_CREDENTIALS: &str =
    "the credentials of users whose tokens and access keys you may not list";
const HIDDEN_MEMBERS: &str = "the members of a group that you may not read";

/// A validated request for the effective access.
pub struct AccessQuery {
    /// The keys to examine, each with the text that named it.
    keys: Vec<(String, KeyReference)>,
    /// The users, roles and groups to examine.
    holders: Vec<PolicyHolder>,
    /// Whether the named principals are examined on all keys.
    pub all_keys: bool,
    /// Whether the named keys are examined for all principals.
    pub all_principals: bool,
    /// If there are any, only access that these policies would give is reported.
    covered_by: Vec<LoadedPolicy>,
}

impl AccessQuery {
    /// Validates the keys, the principals and the policy documents of a request.
    pub fn new(
        keys: &[String],
        principals: &[String],
        covered_by: &[String],
    ) -> Result<Self, Refusal> {
        for (field, count, max) in [
            ("key_ids", keys.len(), NAMES_MAX),
            ("principals", principals.len(), NAMES_MAX),
            ("covered_by", covered_by.len(), DOCUMENTS_MAX),
        ] {
            if count > max {
                return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "items" }));
            }
        }
        let key = |text: &String| Ok((text.clone(), KeyReference::parse("key_ids", text)?));
        let policy = |text: &String| {
            let document = PolicyDocument::parse(PolicyKind::Inline, text.as_bytes());
            let document = document.map_err(|error| Refusal::from_policy_parse_error(&error))?;
            Ok(LoadedPolicy::Draft(Arc::new((String::new(), document))))
        };
        Ok(Self {
            keys: keys.iter().map(key).collect::<Result<_, Refusal>>()?,
            holders: principals
                .iter()
                .map(|it| PolicyHolder::parse("principals", it))
                .collect::<Result<_, _>>()?,
            all_keys: false,
            all_principals: false,
            covered_by: covered_by.iter().map(policy).collect::<Result<_, Refusal>>()?,
        })
    }
}

/// Whether a user can authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialStatus {
    /// The principal is a role, or the reviewer may not list its credentials.
    Unknown,
    /// At least one credential would be accepted.
    Working,
    /// Every credential is revoked, inactive or expired, or there never was one.
    None,
    /// The user is locked out.
    LockedOut,
}

/// The effective access of one user or role. Deliberately not `Debug`.
pub struct ReviewedPrincipal {
    /// The user or role.
    pub entity: EntityView,
    /// Whether the user has the fixed role `administrator`, which can give anybody any access.
    pub is_administrator: bool,
    /// Whether the user can authenticate.
    pub credential_status: CredentialStatus,
    /// The kinds of credential that would be accepted, such as "an access key".
    pub credentials: BTreeSet<String>,
    /// The trust policy, if the principal is a role that the reviewer may read.
    pub trust_policy: Option<String>,
    /// The access paths to the keys that were examined.
    pub paths: Vec<EffectivePath>,
}

/// One page's computation of the effective access. It caches what several principals need.
pub struct AccessReview<'a> {
    ctx: &'a DecisionContext<'a>,
    reviewer: Reviewer<'a>,
    query: &'a AccessQuery,
    list_rows: ListRows<'a>,
    named_keys: BTreeSet<KeyId>,
    named_principals: BTreeSet<PrincipalId>,
    named_groups: BTreeSet<String>,
    /// The ids of all keys in ascending order, once they are needed.
    every_key: Option<Rc<[KeyId]>>,
    /// The keys read so far. `None` stands for one that is missing, or that the reviewer may not see.
    keys: BTreeMap<KeyId, Option<Rc<ReviewedKey>>>,
    roles: Option<Rc<[RoleWithTrust]>>,
    tokens: Option<TokenIndex>,
    /// The access of the users and roles as which others can call.
    borrowed: UsesByIdentity,
    /// The named keys that the reviewer may not review, as the request spelt them.
    pub hidden_keys: Vec<String>,
    /// What the reviewer's rights kept the review from checking.
    pub unchecked: BTreeSet<&'static str>,
}

impl<'a> AccessReview<'a> {
    /// Starts a review, if the caller may review anything. Names that don't exist are ignored.
    pub fn new(
        ctx: &'a DecisionContext<'a>,
        caller: &'a AuthenticatedCaller,
        query: &'a AccessQuery,
        list_rows: ListRows<'a>,
    ) -> ReadOutcome<Self> {
        let mut review = Self {
            ctx,
            reviewer: or_return!(Reviewer::admit(ctx, caller)?),
            query,
            list_rows,
            named_keys: BTreeSet::new(),
            named_principals: BTreeSet::new(),
            named_groups: BTreeSet::new(),
            every_key: None,
            keys: BTreeMap::new(),
            roles: None,
            tokens: None,
            borrowed: UsesByIdentity::default(),
            hidden_keys: Vec::new(),
            unchecked: BTreeSet::new(),
        };
        for (text, key) in &query.keys {
            if review.may_see_users_of(key)? {
                review.named_keys.extend(DecisionReader::for_cluster(ctx).resolve_key(key)?);
            } else {
                review.hidden_keys.push(text.clone());
                review.unchecked.insert(HIDDEN_KEYS);
            }
        }
        for holder in &query.holders {
            match holder {
                PolicyHolder::Principal(reference) => {
                    let found = DecisionReader::for_cluster(ctx).principal(reference)?;
                    review.named_principals.extend(found.map(|principal| principal.id));
                }
                PolicyHolder::Group(name) => match get_group(ctx, caller, name)? {
                    Ok(_) => drop(review.named_groups.insert(name.as_str().to_owned())),
                    Err(refusal) => {
                        review.unchecked.extend(refusal.is_denial().then_some(HIDDEN_MEMBERS))
                    }
                },
            }
        }
        // Say this whether or not such a principal exists, so that it reveals nothing.
        if query.all_principals && !review.reviewer.simulates_all {
            review.unchecked.insert(HIDDEN_PRINCIPALS);
        }
        Ok(Ok(review))
    }

    /// Whether the reviewer may learn how many users and roles there are.
    #[must_use]
    pub fn may_count_principals(&self) -> bool {
        self.reviewer.lists_all
    }

    /// Whether the second-person rule is on, as far as the reviewer may know.
    pub fn has_approval_rule(&self) -> Result<bool, ReadError> {
        let (ctx, caller) = (self.ctx, self.reviewer.caller);
        Ok(check_operation_allowed(ctx, caller, Operation::ListPendingChanges, None)?.is_ok()
            && is_approval_rule_on(&mut DecisionReader::for_cluster(ctx))?)
    }

    /// Returns the rows of the principals to examine, in ascending order.
    pub fn principal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        if self.query.all_principals || !self.named_groups.is_empty() {
            return (self.list_rows)(RowTable::Principals);
        }
        Ok(self.named_principals.iter().map(|id| RowId::principal(*id)).collect())
    }

    /// Examines one principal on the keys after `after`. It calls `is_page_full` after each key, with
    /// the number of paths so far.
    ///
    /// Returns the result unless there is nothing to show, and the last key if keys remain.
    pub fn examine(
        &mut self,
        row: RowId,
        after: Option<KeyId>,
        is_page_full: impl Fn(usize) -> bool,
    ) -> Result<(Option<ReviewedPrincipal>, Option<KeyId>), ReadError> {
        let mut reader = DecisionReader::for_cluster(self.ctx);
        let Some(principal) = reader.find::<Principal>(row)?.filter(|it| !it.deleted) else {
            return Ok((None, None));
        };
        let attachments = reader.must_find::<PrincipalAttachments>(row)?;
        let is_named = self.named_principals.contains(&principal.id)
            || !self.named_groups.is_disjoint(&attachments.rules.groups);
        if !is_named && !self.query.all_principals {
            return Ok((None, None));
        }
        let may_simulate = self.reviewer.may_simulate(&principal)?;
        let is_administrator = attachments.attached_since(Role::Administrator).is_some();
        let subject = Subject::read(self, &principal, &attachments, may_simulate)?;

        let keys = match is_named && self.query.all_keys {
            true => self.every_key()?,
            false => self.named_keys.iter().copied().collect(),
        };
        let (mut paths, mut last_key) = (Vec::new(), None);
        for id in &keys[keys.partition_point(|id| Some(*id) <= after)..] {
            if let Some(key) = self.key(*id)? {
                paths.extend(subject.paths_to(self, &key)?);
            }
            if is_page_full(paths.len()) {
                last_key = Some(*id);
                break;
            }
        }
        let is_shown = !paths.is_empty()
            || (is_named && may_simulate)
            || (is_administrator && !self.named_keys.is_empty());
        let shown = is_shown.then(|| self.describe(&principal, is_administrator, paths));
        Ok((shown.transpose()?, last_key))
    }

    /// Adds a principal's credentials or trust policy to its paths, as far as the reviewer may read
    /// them.
    fn describe(
        &mut self,
        principal: &Principal,
        is_administrator: bool,
        paths: Vec<EffectivePath>,
    ) -> Result<ReviewedPrincipal, ReadError> {
        let mut reviewed = ReviewedPrincipal {
            entity: EntityView::from_principal(self.ctx.cluster, principal),
            is_administrator,
            credential_status: CredentialStatus::Unknown,
            credentials: BTreeSet::new(),
            trust_policy: None,
            paths,
        };
        let mut working = BTreeSet::new();
        if principal.kind == PrincipalKind::Role {
            let role =
                get_role(self.ctx, self.reviewer.caller, &PrincipalReference::Id(principal.id))?;
            reviewed.trust_policy = role.ok().map(|role| role.trust_policy);
            return Ok(reviewed);
        } else if principal.locked && self.reviewer.may_read_user(principal)? {
            reviewed.credential_status = CredentialStatus::LockedOut;
        } else if let Some(credentials) = self.working_credentials(principal)? {
            working = credentials;
            reviewed.credential_status =
                if working.is_empty() { CredentialStatus::None } else { CredentialStatus::Working };
        } else {
            self.unchecked.insert(HIDDEN_CREDENTIALS);
            return Ok(reviewed);
        }
        for path in &mut reviewed.paths {
            path.lacks_credential = working.iter().all(|it| it.role != path.credential_role);
        }
        reviewed.credentials = working.into_iter().map(|it| it.description).collect();
        Ok(reviewed)
    }

    /// Returns a user's credentials that would be accepted, or `None` if the reviewer may not list them.
    fn working_credentials(
        &mut self,
        user: &Principal,
    ) -> Result<Option<BTreeSet<WorkingCredential>>, ReadError> {
        if !self.reviewer.may_list_credentials(user)? {
            return Ok(None);
        }
        let tokens = match &mut self.tokens {
            Some(tokens) => tokens,
            unread => unread.insert(TokenIndex::read(self.ctx, self.list_rows)?),
        };
        tokens.working_credentials(self.ctx, user).map(Some)
    }

    /// Whether the reviewer may see who of the examined principals can use a key.
    fn may_see_users_of(&self, key: &KeyReference) -> Result<bool, ReadError> {
        let reviewer = &self.reviewer;
        Ok((reviewer.simulates_all && (reviewer.lists_all || !self.query.all_principals))
            || reviewer.may_review(key)?)
    }

    /// Returns the ids of all keys, in ascending order.
    fn every_key(&mut self) -> Result<Rc<[KeyId]>, ReadError> {
        if self.every_key.is_none() {
            let rows = (self.list_rows)(RowTable::Keys)?.into_iter();
            let mut ids: Vec<_> = rows.flat_map(|row| KeyId::from_slice(row.as_bytes())).collect();
            ids.sort_unstable();
            self.every_key = Some(ids.into());
        }
        Ok(self.every_key.clone().unwrap_or_default())
    }

    /// Returns a key to examine. The key of a service counts only if it is named, because its fixed
    /// policy lets everybody use it through that service.
    fn key(&mut self, id: KeyId) -> Result<Option<Rc<ReviewedKey>>, ReadError> {
        if let Some(known) = self.keys.get(&id) {
            return Ok(known.clone());
        }
        let is_named = self.named_keys.contains(&id);
        let mut key =
            ReviewedKey::read(self.ctx, id)?.filter(|it| is_named || it.is_customer_managed());
        if key.is_some()
            && !is_named
            && !(self.reviewer.may_find(id)? && self.may_see_users_of(&KeyReference::Id(id))?)
        {
            self.unchecked.insert(HIDDEN_KEYS);
            key = None;
        }
        Ok(self.keys.entry(id).or_insert(key.map(Rc::new)).clone())
    }

    /// Returns every role with its trust policy.
    fn roles(&mut self) -> Result<Rc<[RoleWithTrust]>, ReadError> {
        if self.roles.is_none() {
            self.roles = Some(read_roles(self.ctx, self.list_rows)?.into());
        }
        Ok(self.roles.clone().unwrap_or_default())
    }
}
