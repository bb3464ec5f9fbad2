//! The effective access of the cluster: who can do what with which key, by which statement or
//! grant, and who can get that access with one call (ADR 0107).
//!
//! The policy evaluator of real requests computes it. The review reads each principal's policies
//! once, chooses the keys that they can concern (ADR 0124), and then goes through those.

mod candidates;
mod paths;
mod query;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_policy::ResourceSelection;

use self::paths::{Subject, UsesByIdentity};
pub use self::{
    paths::{AccessSource, EffectivePath},
    query::AccessQuery,
};
use super::{
    ListRows,
    credentials::{TokenIndex, WorkingCredential},
    index::{AccessIndex, IndexReader, ResourceKind, first_after, token_of},
    reviewed_key::ReviewedKey,
    visibility::Reviewer,
};
use crate::{
    Role,
    access::{
        AuthenticatedCaller, approvals::is_approval_rule_on, entities::EntityView,
        groups::GroupName, policies::holders::PolicyHolder, principals::PrincipalReference,
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    references::KeyReference,
    rows::{
        Key, KeyManager, Principal, PrincipalAttachments, PrincipalKind,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The search for a key that the reviewer may not see gives up after this many, and assumes one.
const KEYS_SEARCHED_FOR_HIDDEN_MAX: usize = 5000;

const HIDDEN_KEYS: &str = "keys whose users you may not list";
pub(super) const HIDDEN_PRINCIPALS: &str =
    "the roles and IAM rights of users whom you may not simulate";
pub(super) const HIDDEN_CREDENTIALS: &str =
    "the credentials of users whose tokens and access keys you may not list";
const HIDDEN_MEMBERS: &str = "the members of a group that you may not read";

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
    index: IndexReader<'a>,
    named_keys: BTreeSet<RowId>,
    /// The named users and roles, each as its id, its ARN, `user/NAME` or `role/NAME`.
    named_principals: BTreeSet<String>,
    named_groups: BTreeMap<&'a str, &'a GroupName>,
    /// The keys read so far. `None` stands for one that is missing, or that the reviewer may not see.
    keys: BTreeMap<KeyId, Option<Rc<ReviewedKey>>>,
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
        let reviewer = or_return!(Reviewer::admit(ctx, caller)?);
        Self::for_reviewer(ctx, reviewer, query, list_rows).map(Ok)
    }

    /// Starts a review that hides nothing, for those who have opened the rows with the shares.
    pub fn unrestricted(
        ctx: &'a DecisionContext<'a>,
        query: &'a AccessQuery,
        list_rows: ListRows<'a>,
    ) -> Result<Self, ReadError> {
        Self::for_reviewer(ctx, Reviewer::unrestricted(ctx), query, list_rows)
    }

    fn for_reviewer(
        ctx: &'a DecisionContext<'a>,
        reviewer: Reviewer<'a>,
        query: &'a AccessQuery,
        list_rows: ListRows<'a>,
    ) -> Result<Self, ReadError> {
        let mut review = Self {
            ctx,
            reviewer,
            query,
            list_rows,
            index: IndexReader::new(ctx, list_rows, Arc::default()),
            named_keys: BTreeSet::new(),
            named_principals: BTreeSet::new(),
            named_groups: BTreeMap::new(),
            keys: BTreeMap::new(),
            borrowed: UsesByIdentity::default(),
            hidden_keys: Vec::new(),
            unchecked: BTreeSet::new(),
        };
        let sees_all_users = review.may_see_users_of(None)?;
        for (text, key) in &query.keys {
            if sees_all_users || review.may_see_users_of(Some(key))? {
                let found = DecisionReader::for_cluster(ctx).resolve_key(key)?;
                review.named_keys.extend(found.map(RowId::key));
            } else {
                review.hidden_keys.push(text.clone());
                review.unchecked.insert(HIDDEN_KEYS);
            }
        }
        for holder in &query.holders {
            match holder {
                PolicyHolder::Principal(reference) => {
                    review.named_principals.insert(match reference {
                        PrincipalReference::Id(id) => id.to_string(),
                        PrincipalReference::Name(name) => format!("user/{}", name.as_str()),
                        PrincipalReference::Role(name) => format!("role/{}", name.as_str()),
                        PrincipalReference::Arn(arn) => arn.to_string(),
                    });
                }
                PolicyHolder::Group(name) => {
                    review.named_groups.insert(name.as_str(), name);
                    if !query.is_later_page && review.reviewer.is_group_hidden(name)? {
                        review.unchecked.insert(HIDDEN_MEMBERS);
                    }
                }
            }
        }
        let sees_all_keys = sees_all_users && review.reviewer.lists_keys;
        if query.has_unnamed_keys()
            && !query.is_later_page
            && !sees_all_keys
            && review.may_have_hidden_key()?
        {
            review.unchecked.insert(HIDDEN_KEYS);
        }
        // Say this whether or not such a principal exists, so that it reveals nothing.
        if query.all_principals && !review.reviewer.simulates_all {
            review.unchecked.insert(HIDDEN_PRINCIPALS);
        }
        Ok(review)
    }

    /// Whether a key of the cluster may be hidden from the reviewer. This must not depend on the
    /// candidates, or a policy written for the purpose would reveal the tags and aliases of such keys.
    fn may_have_hidden_key(&self) -> Result<bool, ReadError> {
        let rows = (self.list_rows)(RowTable::Keys)?;
        for row in rows.iter().take(KEYS_SEARCHED_FOR_HIDDEN_MAX) {
            let key = DecisionReader::for_cluster(self.ctx).find::<Key>(*row)?;
            if let Some(key) = key.filter(|key| self.is_in_scope(key))
                && !self.is_visible(key.id)?
            {
                return Ok(true);
            }
        }
        Ok(rows.len() > KEYS_SEARCHED_FOR_HIDDEN_MAX)
    }

    /// Uses an index that outlasts this page, and reads what it lacks until `is_late`. Returns whether
    /// the review can begin. Without this call, the review builds an index of its own.
    pub fn use_index(
        &mut self,
        index: Arc<AccessIndex>,
        is_late: &dyn Fn() -> bool,
    ) -> Result<bool, ReadError> {
        self.index = IndexReader::new(self.ctx, self.list_rows, index);
        Ok(self.index.load(ResourceKind::Role, is_late)?
            && self.index.load(ResourceKind::Token, is_late)?
            && (!self.query.walks_all_principals()
                || self.index.load(ResourceKind::Principal, is_late)?)
            && (!self.query.needs_key_index() || self.index.load(ResourceKind::Key, is_late)?))
    }

    /// Uses the index of a review of another state, from which this one differs only in these rows.
    pub fn use_index_of(
        &mut self,
        other: &Self,
        differing: impl Iterator<Item = (RowTable, RowId)>,
    ) {
        self.index.build_on(&other.index, differing);
    }

    /// Whether the reviewer may learn how many users and roles there are.
    #[must_use]
    pub fn may_count_principals(&self) -> bool {
        self.reviewer.lists_all
    }

    /// Whether the second-person rule is on, as far as the reviewer may know.
    pub fn has_approval_rule(&self) -> Result<bool, ReadError> {
        Ok(self.reviewer.may_call(Operation::ListPendingChanges, None)?
            && is_approval_rule_on(&mut DecisionReader::for_cluster(self.ctx))?)
    }

    /// Returns the rows of the principals to examine, in ascending order.
    pub fn principal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        if self.query.walks_all_principals() {
            return self.index.candidates(ResourceKind::Principal, &ResourceSelection::All);
        }
        let mut rows = BTreeSet::new();
        for holder in &self.query.holders {
            if let PolicyHolder::Principal(reference) = holder {
                let found = DecisionReader::for_cluster(self.ctx).principal(reference)?;
                rows.extend(found.map(|principal| RowId::principal(principal.id)));
            }
        }
        Ok(rows.into_iter().collect())
    }

    /// Whether the query names a principal, or a group of it that the reviewer may read.
    fn is_named(
        &self,
        principal: &Principal,
        attachments: &PrincipalAttachments,
    ) -> Result<bool, ReadError> {
        let names = [
            principal.id.to_string(),
            format!("{}/{}", principal.kind.name(), principal.name),
            self.ctx.cluster.principal_arn(principal),
        ];
        if names.iter().any(|name| self.named_principals.contains(name)) {
            return Ok(true);
        }
        for group in &attachments.rules.groups {
            if let Some(name) = self.named_groups.get(group.as_str())
                && !self.reviewer.is_group_hidden(name)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Examines one principal on the keys after `after`. It calls `is_page_full` after each key, with
    /// roughly the number of bytes that the paths so far take in a response.
    ///
    /// Returns the result unless there is nothing to show, and the last key if keys may remain.
    pub fn examine(
        &mut self,
        row: RowId,
        after: Option<KeyId>,
        is_page_full: impl Fn(usize) -> bool,
    ) -> Result<(Option<ReviewedPrincipal>, Option<KeyId>), ReadError> {
        let mut reader = DecisionReader::for_cluster(self.ctx);
        let Some(principal) = reader.find::<Principal>(row)?.filter(|found| !found.deleted) else {
            return Ok((None, None));
        };
        let attachments = reader.must_find::<PrincipalAttachments>(row)?;
        let is_named = self.is_named(&principal, &attachments)?;
        if !is_named && !self.query.all_principals {
            return Ok((None, None));
        }
        let may_simulate = self.reviewer.may_simulate(&principal)?;
        let is_administrator = attachments.attached_since(Role::Administrator).is_some();
        let mut subject = Subject::read(self, &principal, &attachments, may_simulate)?;
        let candidates = subject.choose_keys(self)?;

        let on_all_keys = self.query.is_everything || (is_named && self.query.all_keys);
        let (mut paths, mut bytes, mut last_key) = (Vec::new(), 0, None);
        let mut position = after.map(RowId::key);
        loop {
            position = match &candidates {
                Some(rows) => first_after(rows, position),
                None if on_all_keys => self.index.next_row(ResourceKind::Key, position)?,
                None => first_after(&self.named_keys, position),
            };
            let Some(key_row) = position else { break };
            let Ok(id) = KeyId::from_slice(key_row.as_bytes()) else { continue };
            if !on_all_keys && !self.named_keys.contains(&key_row) {
                continue;
            }
            if let Some(key) = self.key(id)? {
                let found = subject.paths_to(self, &key)?;
                bytes += found.iter().map(EffectivePath::estimated_bytes).sum::<usize>();
                paths.extend(found);
            }
            if is_page_full(bytes) {
                last_key = Some(id);
                break;
            }
        }
        // An administrator can give access to any key, so the users of every key include them.
        let lists_users_of_key = !self.named_keys.is_empty()
            || (is_administrator && self.query.is_everything && self.may_see_users_of(None)?);
        let is_shown = !paths.is_empty()
            || (is_named && may_simulate)
            || (is_administrator && lists_users_of_key);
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
            reviewed.trust_policy = self.reviewer.trust_policy(principal)?;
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
        &self,
        user: &Principal,
    ) -> Result<Option<BTreeSet<WorkingCredential>>, ReadError> {
        if !self.reviewer.may_list_credentials(user)? {
            return Ok(None);
        }
        let of_user = ResourceSelection::Has(token_of(user.id));
        let rows = self.index.candidates(ResourceKind::Token, &of_user)?;
        TokenIndex::of_rows(self.ctx, rows)?.working_credentials(self.ctx, user).map(Some)
    }

    /// Whether the reviewer may see who of the examined principals can use a key, or with `None` any key.
    fn may_see_users_of(&self, key: Option<&KeyReference>) -> Result<bool, ReadError> {
        let reviewer = &self.reviewer;
        Ok((reviewer.simulates_all && (reviewer.lists_all || !self.query.all_principals))
            || reviewer.may_review(key)?)
    }

    /// Whether the query is about a key. "All keys" omits those of services, because their fixed policy
    /// lets everybody use them through that service.
    fn is_in_scope(&self, key: &Key) -> bool {
        key.manager == KeyManager::Customer
            || self.query.is_everything
            || self.named_keys.contains(&RowId::key(key.id))
    }

    /// Whether the reviewer may see a key with its users.
    fn is_visible(&self, id: KeyId) -> Result<bool, ReadError> {
        Ok(self.named_keys.contains(&RowId::key(id))
            || (self.reviewer.may_find(id)?
                && self.may_see_users_of(Some(&KeyReference::Id(id)))?))
    }

    /// Returns a key to examine.
    fn key(&mut self, id: KeyId) -> Result<Option<Rc<ReviewedKey>>, ReadError> {
        if let Some(known) = self.keys.get(&id) {
            return Ok(known.clone());
        }
        let key = match ReviewedKey::read(self.ctx, id)? {
            Some(mut key) if self.is_in_scope(&key.row) && self.is_visible(id)? => {
                key.visible_aliases = self.reviewer.visible_aliases(id)?;
                Some(Rc::new(key))
            }
            _ => None,
        };
        Ok(self.keys.entry(id).or_insert(key).clone())
    }
}
