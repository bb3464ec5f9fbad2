//! Grants, each of which lets one principal use a key for certain operations.
//!
//! All of one principal's grants on one key are stored in one row, which every key operation that
//! relies on a grant reads. So creating or revoking a grant takes effect on every node once it is
//! acknowledged. A grant token only identifies its grant.

use data_encoding::BASE64URL_NOPAD;
use strongroom_audit::Operation;
use strongroom_base::{GrantId, KeyId, limits};
use strongroom_crypto::{Context, Entropy};
use strongroom_policy::{self as policy, GrantContextConstraint};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        principals::{PrincipalReference, find_principal},
        reused_names::{former_holder_id, latest_holder_of_name, name_generation},
        rights::{
            AccessProof, AccessRequest, AccessTarget, CallerArns, RequestDetail,
            grants::grantee_row, permit_retirement_for_account, read_if_permitted,
            read_key_if_permitted, require_fixed_role, require_no_denial,
        },
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    fresh::fresh_id,
    keys::key_for_management,
    references::KeyReference,
    rows::{
        Grant, GranteeGrants, Key, KeyGrants,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds a grant's id.
const GRANT_PARAMETER: &str = "grant";

/// A validated request to create a grant.
pub struct CreateGrant {
    /// The KMS key that the grant lets its grantee use.
    key: KeyReference,
    /// The grant's name, which makes a retry of the request idempotent. Empty if it has none.
    name: String,
    /// The principal that gets the permissions: an ARN, a service name, or the name of one of this
    /// cluster's principals.
    grantee: String,
    /// The principal that may retire the grant, as the request names it.
    retiring_principal_name: Option<String>,
    /// The names of the key operations that the grant allows, without the prefix `kms:`.
    operations: Vec<String>,
    /// The encryption context that requests must have for the grant to apply, if it is restricted.
    constraint: Option<GrantContextConstraint>,
    /// Whether the request is only checked, without creating the grant.
    dry_run: bool,
}

impl CreateGrant {
    /// Validates the request. `grantee` and `retiring_principal_name` are ARNs, service names, or names of this
    /// cluster's principals. An empty `retiring_principal_name` means no retiring principal.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], which names the field and its limit.
    pub fn new(
        key: KeyReference,
        name: String,
        grantee: String,
        retiring_principal_name: String,
        operations: Vec<String>,
    ) -> Result<Self, Refusal> {
        const EXPECTED_GRANT_NAME_FORMAT: &str = "of A-Z a-z 0-9 : / _ - only";
        let max = limits::GRANT_NAME_CHARS_MAX;
        if name.len() > max {
            let problem = FieldProblem::TooLong { max, unit: "characters" };
            return Err(Refusal::invalid("name", problem));
        }
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b":/_-".contains(&byte);
        if !name.bytes().all(fits) {
            return Err(Refusal::invalid(
                "name",
                FieldProblem::Malformed(EXPECTED_GRANT_NAME_FORMAT),
            ));
        }
        let retiring_principal_name = Some(retiring_principal_name)
            .filter(|retiring_principal_name| !retiring_principal_name.is_empty());
        for (field, text) in [
            ("grantee_principal", Some(&grantee)),
            ("retiring_principal", retiring_principal_name.as_ref()),
        ] {
            let max = limits::PRINCIPAL_ARN_CHARS_MAX;
            match text {
                Some(text) if text.is_empty() => {
                    return Err(Refusal::invalid(field, FieldProblem::Missing));
                }
                Some(text) if text.len() > max => {
                    let problem = FieldProblem::TooLong { max, unit: "characters" };
                    return Err(Refusal::invalid(field, problem));
                }
                _ => {}
            }
        }
        if operations.is_empty() {
            return Err(Refusal::invalid("operations", FieldProblem::Missing));
        }
        // Accept `kms:Decrypt` as in policies, as well as `Decrypt` as in AWS's grants.
        let plain = |operation: String| match operation.strip_prefix("kms:") {
            Some(plain) => plain.to_owned(),
            None => operation,
        };
        let operations = operations.into_iter().map(plain).collect();
        let (constraint, dry_run) = (None, false);
        Ok(Self { key, name, grantee, retiring_principal_name, operations, constraint, dry_run })
    }

    /// Restricts the grant to encryption contexts that contain the pairs of `context`: only those
    /// pairs if `exactly` is set, or else at least those.
    #[must_use]
    pub fn with_constraint(self, exactly: bool, context: &Context) -> Self {
        let pairs = context.pairs().iter();
        let pairs = pairs.map(|(key, value)| (key.as_str().into(), value.as_str().into()));
        let constraint = if exactly {
            GrantContextConstraint::Equals(pairs.collect())
        } else {
            GrantContextConstraint::Subset(pairs.collect())
        };
        Self { constraint: Some(constraint), ..self }
    }

    /// Sets whether the request is only checked, without creating the grant.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Builds the grant in the form that the policy evaluator uses, for principals with these ARNs.
    fn to_policy_grant(
        &self,
        id: GrantId,
        grantee: &str,
        retiring: Option<&str>,
    ) -> Result<policy::Grant, Refusal> {
        let operations = self.operations.iter().map(String::as_str);
        let constraint = self.constraint.clone();
        policy::Grant::new(&id.to_string(), grantee, retiring, operations, constraint)
            .map_err(|error| Refusal::MalformedGrant(error.to_string().into()))
    }

    /// Describes the grant for an approver.
    fn change_request(&self, key_arn: &str, grantee: &str) -> ChangeRequest {
        let mut change = ChangeRequest::new(Operation::CreateGrant)
            .with("key", key_arn)
            .with("name", &self.name)
            .with("grantee", grantee)
            .with("operations", self.operations.join(", "));
        if let Some(retiring) = &self.retiring_principal_name {
            change = change.with("retiring_principal", retiring);
        }
        if let Some(constraint) = &self.constraint {
            let (name, pairs) = match constraint {
                GrantContextConstraint::Equals(pairs) => ("context_equals", pairs),
                GrantContextConstraint::Subset(pairs) => ("context_subset", pairs),
            };
            for (key, value) in pairs {
                change = change.with(name, format!("{key}={value}"));
            }
        }
        change
    }

    /// Returns whether an existing grant has this request's name and content, so that the request
    /// is a retry. An unnamed request never matches.
    fn is_retry_of(&self, grant: &Grant, retiring: Option<&str>) -> bool {
        !self.name.is_empty()
            && grant.name == self.name
            && grant.retiring_principal.as_deref() == retiring
            && grant.constraint == self.constraint
            && grant.operations == self.operations.iter().cloned().collect()
    }
}

/// The id and token of a grant that was just created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedGrant {
    pub id: GrantId,
    /// The grant token, which identifies the grant in `RetireGrant`.
    pub token: String,
}

impl CreatedGrant {
    fn new(key: KeyId, id: GrantId) -> Self {
        let token = BASE64URL_NOPAD.encode(&[key.as_bytes().as_slice(), id.as_bytes()].concat());
        Self { id, token }
    }
}

/// Parses a grant token into the key and the grant that it identifies.
pub fn parse_grant_token(token: &str) -> Result<(KeyReference, GrantId), Refusal> {
    let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).ok();
    let ids = bytes.as_deref().and_then(|bytes| bytes.split_at_checked(16));
    let ids = ids.and_then(|(key, grant)| {
        Some((KeyId::from_slice(key).ok()?, GrantId::from_slice(grant).ok()?))
    });
    let problem = FieldProblem::Malformed("a grant token from CreateGrant");
    let (key, grant) = ids.ok_or(Refusal::invalid("grant_token", problem))?;
    Ok((KeyReference::Id(key), grant))
}

/// Returns whether `name` is an AWS service principal, such as `s3.amazonaws.com`.
fn is_service_principal(name: &str) -> bool {
    !name.contains(':')
        && [".amazonaws.com", ".amazonaws.com.cn"].iter().any(|end| name.ends_with(end))
}

/// Resolves a grantee or retiring principal in a request to an ARN or a service name. Refuses a
/// principal of this cluster that does not exist.
fn resolve_grant_principal(
    reader: &mut DecisionReader<'_>,
    field: &'static str,
    text: &str,
) -> Result<Result<String, Refusal>, ReadError> {
    let cluster = reader.ctx.cluster;
    let account_arn_prefix = cluster.identity_arn("");
    if text == cluster.account.as_str() {
        return Ok(Ok(cluster.identity_arn("root")));
    }
    let is_foreign = text.contains(':') && !text.starts_with(&account_arn_prefix);
    if is_foreign || text.strip_prefix(&account_arn_prefix) == Some("root") {
        return Ok(Ok(text.to_owned()));
    }
    let reference = match PrincipalReference::parse(field, text) {
        Ok(reference) => reference,
        Err(refusal) => return Ok(Err(refusal)),
    };
    Ok(match find_principal(reader, &reference)? {
        Some(found) => Ok(cluster.principal_arn(&found)),
        None if is_service_principal(text) => Ok(text.to_owned()),
        None => Err(Refusal::PrincipalNotFound),
    })
}

/// Creates a grant. Retrying a request that has a name returns the grant that was created the first
/// time.
pub fn create_grant(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &CreateGrant,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<CreatedGrant>, ReadError> {
    const OPERATION: Operation = Operation::CreateGrant;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let grantee = resolve_grant_principal(&mut reader, "grantee_principal", &request.grantee)?;
    let retiring_principal = request.retiring_principal_name.as_ref();
    let retiring_principal =
        retiring_principal.map(|of| resolve_grant_principal(&mut reader, "retiring_principal", of));
    let retiring_principal = retiring_principal.transpose()?.transpose();
    let id = GrantId::from_random(fresh_id(entropy));
    let resolved = grantee.and_then(|grantee| {
        let retiring_principal = retiring_principal?;
        let rule = request.to_policy_grant(id, &grantee, retiring_principal.as_deref())?;
        Ok((grantee, retiring_principal, rule))
    });
    // Check access before reporting an unknown principal, so that a caller who may not create
    // grants learns nothing about users.
    let rule = resolved.as_ref().ok().map(|(_, _, rule)| rule);
    let details = create_grant_details(
        request,
        resolved
            .as_ref()
            .ok()
            .map(|(grantee, retiring_principal, _)| (grantee, retiring_principal)),
    );
    let access_request = AccessRequest { details: &details, grant: rule, ..OPERATION.into() };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, &request.key)?
    );
    let (grantee, retiring_principal, rule) = match resolved {
        Ok(resolved) => resolved,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let is_useless = |name: &&String| !crate::algorithms::can_be_granted(name, key.spec, key.usage);
    if let Some(name) = request.operations.iter().find(is_useless) {
        let (spec, usage) = (key.spec.name(), key.usage.name());
        let problem = format!("{name} is not supported by a key of spec {spec} and usage {usage}");
        return Ok(reader.refuse(event, Refusal::MalformedGrant(problem.into())));
    }

    let row = grantee_row(ctx, key.id, &grantee);
    let before = reader.find::<GranteeGrants>(row)?;
    let existing_grants = before.iter().flat_map(|before| &before.grants);
    let mut min_name_generation = 0;
    for arn in [&grantee].into_iter().chain(&retiring_principal) {
        min_name_generation = min_name_generation.max(
            latest_holder_of_name(&mut reader, arn)?.map_or(0, |holder| holder.name_generation),
        );
    }
    let retried_grant = existing_grants.clone().find(|grant| {
        grant.name_generation >= min_name_generation
            && request.is_retry_of(grant, retiring_principal.as_deref())
    });
    if let Some(retried_grant) = retried_grant.filter(|_| !request.dry_run) {
        let retried_grant = CreatedGrant::new(key.id, retried_grant.id);
        return Ok(reader.allow(
            proof,
            event.parameter(GRANT_PARAMETER, &retried_grant.id.to_string()),
            retried_grant,
        ));
    }
    let grant = Grant {
        id,
        name: request.name.clone(),
        retiring_principal,
        operations: request.operations.iter().cloned().collect(),
        constraint: request.constraint.clone(),
        created: ctx.clocks.present,
        created_by: caller.principal_id(),
        name_generation: name_generation(&mut reader)?,
        rule,
    };
    let mut grants: Vec<Grant> = existing_grants.cloned().chain([grant]).collect();
    grants.sort_unstable_by_key(|grant| grant.id);
    let after = GranteeGrants { key: key.id, grantee, grants };
    let grantees = reader.find::<KeyGrants>(RowId::key(key.id))?;
    let mut grantees = grantees.as_deref().cloned().unwrap_or_default();
    let is_new = grantees.0.insert(row);
    if after.grants.len() > limits::GRANTS_OF_GRANTEE_MAX
        || after.encoded_len() > limits::GRANTS_OF_GRANTEE_BYTES_MAX
        || grantees.0.len() > limits::GRANTEES_OF_KEY_MAX
    {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::Grants)));
    }
    if request.dry_run {
        return Ok(reader.refuse(event, Refusal::DryRun));
    }
    let change = request.change_request(&ctx.cluster.key_arn(key.id), &after.grantee);
    if let Err(refusal) = require_approval(&mut reader, caller, change)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.put(row, after);
    if is_new {
        writer.put(RowId::key(key.id), grantees);
    }
    if !key.has_grants {
        writer.put(RowId::key(key.id), Key { has_grants: true, ..Key::clone(&key) });
    }
    let event = event.parameter(GRANT_PARAMETER, &id.to_string());
    Ok(writer.allow(event, CreatedGrant::new(key.id, id)))
}

/// Returns the request's values for the condition keys of `CreateGrant`.
fn create_grant_details<'a>(
    request: &'a CreateGrant,
    principals: Option<(&'a String, &'a Option<String>)>,
) -> Vec<RequestDetail<'a>> {
    use policy::Key as Of;
    let of = |key, text: &'a str| RequestDetail::new(key, text);
    let operations = request.operations.iter().map(|name| of(Of::GrantOperations, name));
    let mut details: Vec<_> =
        operations.chain(constraint_details(request.constraint.as_ref())).collect();
    for (principal, arn, service) in [
        (principals.map(|it| it.0), Of::GranteePrincipal, Of::GranteeServicePrincipal),
        (
            principals.and_then(|it| it.1.as_ref()),
            Of::RetiringPrincipal,
            Of::RetiringServicePrincipal,
        ),
    ] {
        details.extend(principal.map(|name| of(arn, name)));
        details.extend(
            principal.filter(|name| is_service_principal(name)).map(|name| of(service, name)),
        );
    }
    details
}

/// Returns the condition values that describe a grant's constraint. As in AWS KMS, its pairs count
/// as the encryption context.
fn constraint_details(constraint: Option<&GrantContextConstraint>) -> Vec<RequestDetail<'_>> {
    use policy::Key as Of;
    let (kind, pairs) = match constraint {
        Some(GrantContextConstraint::Equals(pairs)) => ("EncryptionContextEquals", pairs),
        Some(GrantContextConstraint::Subset(pairs)) => ("EncryptionContextSubset", pairs),
        None => return Vec::new(),
    };
    let pairs = pairs.iter().flat_map(|(name, value)| {
        let pair = RequestDetail { key: Of::EncryptionContext, name, value: (&**value).into() };
        [pair, RequestDetail::new(Of::EncryptionContextKeys, &**name)]
    });
    pairs.chain([RequestDetail::new(Of::GrantConstraintType, kind)]).collect()
}

/// The location of a grant: its grantee's row, and its index in that row.
struct GrantLocation {
    /// The id of the row that holds all of the grantee's grants on the key.
    row: RowId,
    /// All of the grantee's grants on the key, including the one that was searched for.
    grantee_grants: FoundRow<GranteeGrants>,
    /// The position of the grant among its grantee's grants on the key.
    idx: usize,
}

/// Finds a grant by its id. Only the row that contains it enters the read set.
fn find_grant(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    id: GrantId,
) -> Result<Option<GrantLocation>, ReadError> {
    let ctx = reader.ctx;
    let mut unguarded_reads = ReadSet::default();
    let grantees = unguarded_reads.find::<KeyGrants>(ctx.rows, RowId::key(key.id))?;
    for row in grantees.iter().flat_map(|grantees| &grantees.0) {
        let grantee = unguarded_reads.find::<GranteeGrants>(ctx.rows, *row)?;
        if grantee.is_none_or(|grantee_grants| {
            grantee_grants.grants.binary_search_by_key(&id, |grant| grant.id).is_err()
        }) {
            continue;
        }
        // The row may have changed between the two reads.
        let Some(grantee) = reader.find::<GranteeGrants>(*row)? else { continue };
        let found = grantee.grants.binary_search_by_key(&id, |grant| grant.id);
        if let Ok(idx) = found {
            return Ok(Some(GrantLocation { row: *row, grantee_grants: grantee, idx }));
        }
    }
    Ok(None)
}

/// Deletes a grant, unless the request is a dry run.
fn delete_grant(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    event: EventDraft,
    location: &GrantLocation,
    dry_run: bool,
) -> Result<DecisionOutcome<()>, ReadError> {
    if dry_run {
        return Ok(reader.refuse(event, Refusal::DryRun));
    }
    let mut grantee = GranteeGrants::clone(&location.grantee_grants);
    grantee.grants.remove(location.idx);
    if !grantee.grants.is_empty() {
        let mut writer = reader.finish_reading(proof);
        writer.put(location.row, grantee);
        return Ok(writer.allow(event, ()));
    }
    let row = RowId::key(grantee.key);
    let mut grantees = KeyGrants::clone(&*reader.must_find::<KeyGrants>(row)?);
    grantees.0.remove(&location.row);
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::Grantees, location.row);
    writer.put(row, grantees);
    Ok(writer.allow(event, ()))
}

/// Revokes a grant, on behalf of someone who manages the key. With `dry_run`, only checks the
/// request.
pub fn revoke_grant(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    id: GrantId,
    dry_run: bool,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::RevokeGrant;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(reference.local_key_id(ctx.cluster))
        .parameter(GRANT_PARAMETER, &id.to_string());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, OPERATION, reference)?);
    match find_grant(&mut reader, &key, id)? {
        Some(location) => delete_grant(reader, proof, event, &location, dry_run),
        None => Ok(reader.refuse(event, Refusal::GrantNotFound)),
    }
}

/// Retires a grant. With `dry_run`, only checks the request.
///
/// The grant's retiring principal needs no `Allow`, nor does its grantee if the grant includes
/// `RetireGrant`, but a policy can deny either. Any other caller needs permission to act for the
/// account, and is otherwise told that the grant does not exist.
pub fn retire_grant(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    id: GrantId,
    dry_run: bool,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::RetireGrant;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(reference.local_key_id(ctx.cluster))
        .parameter(GRANT_PARAMETER, &id.to_string());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    if let Err(refusal) = require_fixed_role(caller, OPERATION) {
        return Ok(reader.refuse(event, refusal));
    }
    let key = match reader.resolve_key(reference)? {
        Ok(id) => reader.find::<Key>(RowId::key(id))?,
        Err(_) => None,
    };
    let location = match &key {
        Some(key) => find_grant(&mut reader, key, id)?,
        None => None,
    };
    let (Some(key), Some(location)) = (key, location) else {
        return Ok(reader.refuse(event, Refusal::GrantNotFound));
    };
    let grant = &location.grantee_grants.grants[location.idx];
    let is_own = grant.name_generation >= caller.principal.name_generation
        && grant.rule.can_be_retired_by(CallerArns::new(ctx.cluster, caller).as_policy_caller());
    let mut details = constraint_details(grant.constraint.as_ref());
    details.push(RequestDetail::new(policy::Key::IsOwnGrant, policy::ConditionValue::Bool(is_own)));
    let access_request = AccessRequest { details: &details, ..OPERATION.into() };
    if !is_own
        && let Err(refusal) =
            permit_retirement_for_account(&mut reader, caller, access_request, &key)?
    {
        return Ok(reader.refuse(event.with_denial_cause(&refusal), Refusal::GrantNotFound));
    }
    match require_no_denial(&mut reader, caller, access_request, AccessTarget::Key(&key))? {
        Ok(proof) => delete_grant(reader, proof, event, &location, dry_run),
        Err(refusal) => Ok(reader.refuse(event, refusal)),
    }
}

/// A grant as the API returns it. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct GrantView {
    /// The ARN of the KMS key that the grant is on.
    pub key_arn: String,
    /// The grantee's ARN or service name, or its id if it was deleted.
    pub grantee: String,
    /// The grant's id, name, operations and constraint. A deleted retiring principal is shown by
    /// its id.
    pub grant: Grant,
}

impl GrantView {
    /// Builds the view of a grant. A deleted principal is shown by its id instead of its ARN.
    pub(crate) fn new(
        ctx: &DecisionContext<'_>,
        row: &GranteeGrants,
        grant: &Grant,
    ) -> Result<Self, ReadError> {
        let shown = |arn: &String| {
            former_holder_id(ctx, arn, grant.name_generation)
                .map(|id| id.unwrap_or_else(|| arn.clone()))
        };
        Ok(Self {
            key_arn: ctx.cluster.key_arn(row.key),
            grantee: shown(&row.grantee)?,
            grant: Grant {
                retiring_principal: grant.retiring_principal.as_ref().map(shown).transpose()?,
                ..grant.clone()
            },
        })
    }
}

/// Lists the first `limit` grants of a key whose ids are wanted, in ascending order of id. With
/// `grantee`, it lists only that principal's.
pub fn list_grants(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    grantee: Option<&str>,
    is_wanted: impl Fn(GrantId) -> bool,
    limit: usize,
) -> ReadOutcome<Vec<GrantView>> {
    read_key_if_permitted(ctx, caller, Operation::ListGrants, reference, |reader, key| {
        let wanted = match grantee
            .map(|of| resolve_grant_principal(reader, "grantee_principal", of))
            .transpose()?
        {
            None => None,
            Some(Ok(arn)) => Some(grantee_row(ctx, key.id, &arn)),
            Some(Err(Refusal::PrincipalNotFound)) => return Ok(Ok(Vec::new())),
            Some(Err(refusal)) => return Ok(Err(refusal)),
        };
        let is_wanted_row = |row: &RowId| wanted.is_none_or(|wanted| wanted == *row);
        read_grant_views(ctx, key.id, is_wanted_row, |grant| is_wanted(grant.id), limit).map(Ok)
    })
}

/// Returns the first `limit` wanted grants of a key's wanted grantee rows, in ascending order of id.
fn read_grant_views(
    ctx: &DecisionContext<'_>,
    key: KeyId,
    is_wanted_row: impl Fn(&RowId) -> bool,
    is_wanted: impl Fn(&Grant) -> bool,
    limit: usize,
) -> Result<Vec<GrantView>, ReadError> {
    let grantees = ReadSet::default().find::<KeyGrants>(ctx.rows, RowId::key(key))?;
    let mut rows = Vec::new();
    for row in grantees.iter().flat_map(|grantees| &grantees.0).filter(|row| is_wanted_row(row)) {
        // Each row gets its own read set, because a set is searched from its start.
        rows.extend(ReadSet::default().find::<GranteeGrants>(ctx.rows, *row)?);
    }
    let all = rows.iter().flat_map(|row| row.grants.iter().map(move |grant| (row, grant)));
    let mut wanted = Vec::from_iter(all.filter(|(_, grant)| is_wanted(grant)));
    wanted.sort_unstable_by_key(|(_, grant)| grant.id);
    // A view looks up its principals, so only the grants of this page get one.
    wanted.into_iter().take(limit).map(|(row, grant)| GrantView::new(ctx, row, grant)).collect()
}

/// Lists the grants on one key whose retiring principal is `retiring`. `key` is an id from the
/// table [`RowTable::KeyGrants`].
pub fn retirable_grants(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    retiring: &str,
    key: KeyId,
) -> ReadOutcome<Vec<GrantView>> {
    read_if_permitted(ctx, caller, Operation::ListRetirableGrants, || {
        let mut reader = DecisionReader::for_cluster(ctx);
        let arn = match resolve_grant_principal(&mut reader, "retiring_principal", retiring)? {
            Ok(arn) => arn,
            Err(Refusal::PrincipalNotFound) => return Ok(Ok(Vec::new())),
            Err(refusal) => return Ok(Err(refusal)),
        };
        let is_retirable = |grant: &Grant| grant.retiring_principal.as_ref() == Some(&arn);
        let mut grants = read_grant_views(ctx, key, |_| true, is_retirable, usize::MAX)?;
        // The view shows an id in place of the ARN of a deleted principal that had the same name.
        grants.retain(|view| is_retirable(&view.grant));
        Ok(Ok(grants))
    })
}
