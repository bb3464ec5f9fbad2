//! Supplies the values of condition keys to the policy evaluator. A value is read only if a policy
//! refers to it.

use std::{cell::RefCell, collections::BTreeMap, ops::ControlFlow};

use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_crypto::EncapsulationAlgorithm;
use strongroom_policy::{self as policy, Action, ConditionValue, ConditionValues, PolicyCaller};

use super::{AccessRequest, AccessTarget};
use crate::{
    access::{AuthenticatedCaller, held_back::holds_condition_keys, sessions::session_user_id},
    algorithms::KeyAlgorithm,
    decision::DecisionReader,
    rows::{Key, KeyAliases, KeyTags, read::ReadError, schedule::days_to_ms, tables::RowId},
};

/// A decision that depends on the current time must be admitted within this period, or it is made
/// again.
const CURRENT_TIME_VALIDITY_MS: u64 = 2_000;

/// Looks up the values of condition keys for one request, and reads rows on demand.
#[derive(Clone, Copy)]
pub(super) struct RequestConditionValues<'a, 'b, 'r> {
    /// Reads rows, such as a key's tags, when a policy condition refers to them.
    pub(super) reader: &'a RefCell<&'b mut DecisionReader<'r>>,
    /// The authenticated caller, which supplies values such as its IP address, session and tags.
    pub(super) authenticated: &'a AuthenticatedCaller,
    /// The caller's ARNs, in the form that the policy evaluator takes.
    pub(super) caller: PolicyCaller<'a>,
    /// The request being authorised, which supplies values such as its algorithm and encryption
    /// context.
    pub(super) access_request: AccessRequest<'a>,
    /// The IAM action being evaluated. Some condition keys exist only for certain actions.
    pub(super) action: Action,
    /// The resource being accessed, which supplies values such as its tags and key spec.
    pub(super) target: AccessTarget<'a>,
    /// The error, if a row could not be read during the evaluation. The evaluation's result is then
    /// discarded.
    pub(super) read_error: &'a RefCell<Option<ReadError>>,
}

impl RequestConditionValues<'_, '_, '_> {
    fn encryption_context_pairs(&self) -> &[(String, String)] {
        self.access_request.encryption_context.map_or(&[], |context| context.pairs())
    }

    /// Returns the key that the request is about, or `None` if there is none or it does not exist.
    fn key(&self) -> Option<&Key> {
        match self.target {
            AccessTarget::Key(key) => Some(key),
            _ => None,
        }
    }

    /// Returns whether the caller acts as its principal. The holder of an identity provider's token
    /// does not yet: it only wants to assume that role.
    fn has_principal(&self) -> bool {
        !matches!(self.caller, PolicyCaller::WebIdentity { .. })
    }

    /// Runs `read` on the request's key. Returns `None` if there is no key, or if the read fails,
    /// in which case the error is stored in `read_error`.
    fn read_for_key<R>(
        &self,
        read: impl FnOnce(&mut DecisionReader<'_>, &Key) -> Result<Option<R>, ReadError>,
    ) -> Option<R> {
        read(&mut self.reader.borrow_mut(), self.key()?).unwrap_or_else(|error| {
            *self.read_error.borrow_mut() = Some(error);
            None
        })
    }

    /// Returns the value of a single-valued condition key whose name has no variable suffix.
    fn single_value(&self, key: policy::Key) -> Option<ConditionValue<'_>> {
        use policy::Key as Of;
        if let Some(value) = self.caller.condition_value(key) {
            return Some(value);
        }
        let cluster = self.reader.borrow().ctx.cluster;
        let algorithm = |is: fn(&KeyAlgorithm) -> bool| self.access_request.algorithm.filter(is);
        Some(match key {
            Of::CurrentTime | Of::EpochTime => {
                ConditionValue::Time(read_current_time(&mut self.reader.borrow_mut()))
            }
            Of::SecureTransport => ConditionValue::Bool(true),
            Of::SourceIp => ConditionValue::Address(self.authenticated.address?),
            Of::UserId if self.has_principal() => match self.authenticated.session() {
                Some(session) => {
                    session_user_id(self.authenticated.principal_id(), &session.name).into()
                }
                None => self.authenticated.principal_id().to_string().into(),
            },
            Of::TokenIssueTime => ConditionValue::Time(self.authenticated.issued?),
            Of::SourceIdentity => {
                self.authenticated.session()?.labels.source_identity.as_deref()?.into()
            }
            Of::FederatedProvider => {
                cluster.provider_arn(self.authenticated.session()?.provider.as_deref()?).into()
            }
            // This condition key describes the caller, not the grantee.
            Of::GrantIsForAwsResource if self.action.has_condition_key_in_aws(key) => {
                ConditionValue::Bool(self.authenticated.via_service.is_some())
            }
            Of::BypassPolicyLockoutSafetyCheck if self.action.has_condition_key_in_aws(key) => {
                ConditionValue::Bool(false)
            }
            Of::TrailingDaysWithoutKeyUsage if self.action.has_condition_key_in_aws(key) => {
                ConditionValue::Number(
                    self.read_for_key(|reader, key| days_without_use(reader, key).map(Some))?,
                )
            }
            Of::ViaAwsService => ConditionValue::Bool(self.authenticated.via_service.is_some()),
            Of::ViaService => self.authenticated.via_service.as_deref()?.into(),
            Of::RequestedRegion => {
                self.access_request.region.unwrap_or(cluster.region.as_str()).into()
            }
            Of::ResourceAccount => cluster.account.as_str().into(),
            Of::PermissionsBoundary if let AccessTarget::Iam(resource) = self.target => {
                resource.boundary.as_deref()?.into()
            }
            Of::RequestAlias => self.access_request.alias?.into(),
            Of::KeySpec | Of::CustomerMasterKeySpec => self.key()?.spec.name().into(),
            Of::KeyUsage | Of::CustomerMasterKeyUsage => self.key()?.usage.name().into(),
            Of::KeyOrigin => self.key()?.origin.name().into(),
            Of::MultiRegion => ConditionValue::Bool(self.key()?.multi_region.is_some()),
            Of::MultiRegionKeyType => {
                let regions = self.key()?.multi_region.as_ref()?;
                if regions.is_primary() { "PRIMARY" } else { "REPLICA" }.into()
            }
            Of::EncryptionAlgorithm => {
                algorithm(|it| matches!(it, KeyAlgorithm::Encryption(_)))?.name().into()
            }
            Of::SigningAlgorithm => {
                algorithm(|it| matches!(it, KeyAlgorithm::Signing(_)))?.name().into()
            }
            Of::MacAlgorithm => algorithm(|it| matches!(it, KeyAlgorithm::Mac(_)))?.name().into(),
            Of::KeyAgreementAlgorithm => {
                algorithm(|it| matches!(it, KeyAlgorithm::KeyAgreement(_)))?.name().into()
            }
            // The previous release has no values for these keys.
            Of::EncapsulationAlgorithm | Of::PolicyName
                if !cluster.is_migrated() || !self.action.has_condition_key_in_aws(key) =>
            {
                return None;
            }
            // A simulation names no algorithm.
            Of::EncapsulationAlgorithm => {
                algorithm(|one| matches!(one, KeyAlgorithm::Encapsulation(_)))
                    .unwrap_or(KeyAlgorithm::Encapsulation(EncapsulationAlgorithm::MlKem))
                    .name()
                    .into()
            }
            // A key has one policy, and a request for any other name is refused before this.
            Of::PolicyName => "default".into(),
            _ => return None,
        })
    }
}

/// Returns the time for conditions, and limits how long the decision stays admissible, so that it is made
/// again if it is not admitted soon.
fn read_current_time(reader: &mut DecisionReader<'_>) -> UnixMillis {
    let now = reader.ctx.latest_time();
    reader.valid_until(now.plus_ms(CURRENT_TIME_VALIDITY_MS));
    now
}

/// Returns the number of whole days since a key was last used or, failing that, created. A key
/// operation that is admitted first supersedes the decision. Anything unknown counts as a use, and
/// so does a restore, which loses the latest uses.
fn days_without_use(reader: &mut DecisionReader<'_>, key: &Key) -> Result<i64, ReadError> {
    let ctx = reader.ctx;
    let last = ctx.rows.last_use(key.id)?;
    let restore =
        ctx.cluster.earlier_histories.last().map(|earlier| AuditSequence(earlier.audit_size));
    let now = read_current_time(reader);
    let mut since = key.created;
    for record in last.into_iter().chain(restore) {
        since = since.max(ctx.rows.committed_at(record)?.unwrap_or(now));
    }
    // The restore's record has the time of the backup. Members of the previous release count from
    // that, and all must decide alike.
    if let Some(earlier) = ctx.cluster.earlier_histories.last()
        && ctx.cluster.is_migrated()
    {
        since = since.max(ctx.rows.restored_at(earlier)?.unwrap_or(now));
    }
    let days = now.0.saturating_sub(since.0) / days_to_ms(1);
    // Further uses can't change a result of zero, so they must not keep a busy key from being
    // disabled.
    if days > 0 {
        reader.expect_last_use(key.id, last);
    }
    Ok(days.cast_signed())
}

impl ConditionValues for RequestConditionValues<'_, '_, '_> {
    fn each_value(
        &self,
        key: policy::Key,
        name: &str,
        visit: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    ) {
        let matches_name = |candidate: &str| candidate.eq_ignore_ascii_case(name);
        let given =
            || self.access_request.details_for(key).filter(|detail| matches_name(detail.name));
        if given().next().is_some() {
            // Condition keys ignore case and any value can match, so prefer the exact spelling.
            // Otherwise a token could supply `sub` through a claim `Sub`.
            let is_exact = key == policy::Key::Claim && given().any(|detail| detail.name == name);
            let mut given = given().filter(|detail| !is_exact || detail.name == name);
            let _done = given.try_for_each(|detail| visit(&detail.value));
            return;
        }
        let text = |text: &String| visit(&text.as_str().into());
        let _done = match key {
            policy::Key::EncryptionContext => {
                let pairs = self
                    .encryption_context_pairs()
                    .iter()
                    .filter(|(candidate, _)| matches_name(candidate));
                pairs.map(|(_, value)| value).try_for_each(text)
            }
            policy::Key::EncryptionContextKeys => self
                .encryption_context_pairs()
                .iter()
                .map(|(candidate, _)| candidate)
                .try_for_each(text),
            policy::Key::PrincipalTag if self.has_principal() => {
                let of_session = self.authenticated.session().map(|session| &session.labels.tags);
                let of_session =
                    of_session.filter(|tags| tags.keys().any(|candidate| matches_name(candidate)));
                tag_values(of_session.unwrap_or(&self.authenticated.principal.tags), name)
                    .try_for_each(text)
            }
            policy::Key::ResourceTag | policy::Key::RoleResourceTag
                if let AccessTarget::Role { found: Some(found), .. } = self.target =>
            {
                tag_values(&found.role.tags, name).try_for_each(text)
            }
            policy::Key::ResourceTag | policy::Key::RoleResourceTag
                if let AccessTarget::Iam(resource) = self.target =>
            {
                tag_values(&resource.tags, name).try_for_each(text)
            }
            policy::Key::ResourceTag => {
                let tags =
                    self.read_for_key(|reader, key| reader.find::<KeyTags>(RowId::key(key.id)));
                tags.iter().flat_map(|tags| tag_values(&tags.0, name)).try_for_each(text)
            }
            policy::Key::ResourceAliases => {
                let aliases =
                    self.read_for_key(|reader, key| reader.find::<KeyAliases>(RowId::key(key.id)));
                aliases.iter().flat_map(|aliases| &aliases.0).try_for_each(text)
            }
            _ => self.single_value(key).iter().try_for_each(visit),
        };
    }

    fn is_withheld(&self, claim: &str) -> bool {
        let crate::LoginMethod::WebIdentity(identity) = &self.authenticated.login else {
            return false;
        };
        identity.withholds(claim)
    }

    fn is_omitted(&self, claim: &str) -> bool {
        let is_omitted = match &self.authenticated.login {
            crate::LoginMethod::WebIdentity(identity) => identity.omits(claim),
            // Only a simulation signs in without a token. Its claims are the given values.
            _ if self.action == Action::AssumeRoleWithWebIdentity => {
                let mut given = self.access_request.details_for(policy::Key::Claim);
                !given.any(|detail| detail.name.eq_ignore_ascii_case(claim))
            }
            _ => false,
        };
        is_omitted && self.reader.borrow().ctx.cluster.is_migrated()
    }

    fn is_held_back(&self, key: policy::Key) -> bool {
        policy::NEW_CONDITION_KEYS.contains(&key) && holds_condition_keys(self.reader.borrow().ctx)
    }

    fn context_len(&self) -> usize {
        self.encryption_context_pairs().len()
    }
}

/// Returns the values of all tags whose key equals `name`, ignoring case.
fn tag_values<'a>(
    tags: &'a BTreeMap<String, String>,
    name: &'a str,
) -> impl Iterator<Item = &'a String> {
    tags.iter().filter(move |(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}
