//! Builds a realistic access request from a simulation, and passes it to the functions that check
//! real requests.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{EncryptionAlgorithm, KeySpec, KeyUsage};
use strongroom_policy::{Action, ActionResourceType, Key as Of, WAIVER_ACTION, required_actions};

use super::{SimulatedAction, SimulationInput};
use crate::{
    access::{
        AuthenticatedCaller,
        entities::{IamEntity, IamResource},
        iam::permit_iam,
        listing::KeyReadScope,
        policies::PolicyName,
        principals::PrincipalReference,
        rights::{
            AccessProof, AccessRequest, AccessTarget, NewKeyProperties, RequestDetail, permit,
            permit_assume_role, permit_by_policies, permit_retirement_for_account,
            permit_synchronization, permitted_key, require_fixed_role, require_no_denial,
        },
        sessions::{RoleWithTrust, Session, find_role},
        waiver::{WAIVER_OPERATION, simulate_waiver},
    },
    decision::{DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    references::KeyReference,
    rows::{Key, KeyOrigin, read::FoundRow, tables::RowId},
};

/// A simulation's input, together with the rows of the key and role that it names.
pub(super) struct ResolvedSimulation<'a> {
    /// The hypothetical request whose permissions are simulated.
    request: &'a SimulationInput,
    /// The row of the KMS key that the simulated request names, if it exists.
    key: Option<FoundRow<Key>>,
    /// The IAM role that the simulated request tries to assume, with its trust policy.
    role: Option<RoleWithTrust>,
}

impl<'a> ResolvedSimulation<'a> {
    /// Looks up the key and the role that a policy simulation names.
    pub(super) fn resolve(
        reader: &mut DecisionReader<'_>,
        request: &'a SimulationInput,
    ) -> ReadOutcome<Self> {
        let role = request.assumed_role.as_ref().map(|role| find_role(reader, role)).transpose()?;
        if matches!(role, Some(None)) {
            return Ok(Err(Refusal::PrincipalNotFound));
        }
        let key = match request.key.as_ref().map(|key| reader.resolve_key(key)).transpose()? {
            Some(Ok(id)) => reader.find::<Key>(RowId::key(id))?,
            Some(Err(refusal)) => return Ok(Err(refusal)),
            None => None,
        };
        Ok(Ok(Self { request, key, role: role.flatten() }))
    }

    /// Simulates one action for a caller. A denial is a normal result; a refusal means that the
    /// simulation itself failed.
    pub(super) fn simulate_action(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        action: Action,
    ) -> ReadOutcome<SimulatedAction> {
        let denied = |reason, message, (statements, access_paths)| {
            Ok(Ok(SimulatedAction {
                action: action.name(),
                allowed: false,
                reason,
                message,
                statements,
                access_paths,
            }))
        };
        let Some(operation) = operation_of(action) else {
            return denied(
                "denied: a cluster has no such operation".to_owned(),
                None,
                <_>::default(),
            );
        };
        let details = self.details(action);
        let access_request = AccessRequest {
            action: Some(action),
            encryption_context: action
                .has_condition_key_in_aws(Of::EncryptionContext)
                .then_some(&*self.request.encryption_context),
            details: &details,
            ..operation.into()
        };
        let mut reader = DecisionReader::for_caller(ctx, caller);
        reader.explanations = Some(Vec::new());
        reader.drafts = self.request.drafts.clone();
        let permitted = self.check_access(&mut reader, caller, access_request, action)?;
        let mut explanations = reader.explanations.take().unwrap_or_default().into_iter();
        // The first explanation is for the resource `*`, even if the action is allowed only on the
        // key, so skip it.
        if action.can_be_allowed_on_key() && explanations.len() > 1 {
            explanations.next();
        }
        match permitted {
            Err(refusal) if let Some(cause) = refusal.cause() => {
                let statements =
                    explanations.next_back().map(|last| (last.statements, last.access_paths));
                denied(cause, Some(refusal.to_string().into()), statements.unwrap_or_default())
            }
            // Only permissions are simulated, so a missing key counts as allowed if its access
            // check passed.
            Ok(()) | Err(Refusal::KeyNotFound) => {
                let (reason, statements, mut access_paths) =
                    match (explanations.next(), caller.role_ceiling()) {
                        (Some(first), _) => (first.reason, first.statements, first.access_paths),
                        (None, Some(role)) => {
                            let reason = format!("allowed by the role {role} of the token");
                            (reason, vec![], vec![format!("the rights of the role {role}")])
                        }
                        (None, None) => {
                            ("allowed: every caller may do it".to_owned(), vec![], vec![])
                        }
                    };
                if access_paths.is_empty() {
                    access_paths.push(reason.clone());
                }
                let (action, allowed, message) = (action.name(), true, None);
                Ok(Ok(SimulatedAction {
                    action,
                    allowed,
                    reason,
                    message,
                    statements,
                    access_paths,
                }))
            }
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// Runs the same access check as the real operation.
    fn check_access(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        action: Action,
    ) -> ReadOutcome<()> {
        let missing = |field| Ok(Err(Refusal::invalid(field, FieldProblem::Missing)));
        // A `strongroom:` action on an IAM entity is checked under its `iam:` name.
        if let Some(of_iam) = self.iam_action(action) {
            return Ok(self
                .check_entity_access(
                    reader,
                    caller,
                    AccessRequest { action: Some(of_iam), ..access_request },
                )?
                .map(drop));
        }
        match action.resource() {
            _ if action.can_be_allowed_on_key() => Ok(KeyReadScope::check_access(
                reader,
                caller,
                access_request,
                self.request.key.as_ref(),
            )?
            .map(drop)),
            ActionResourceType::Any | ActionResourceType::Iam(_) => {
                match access_request.operation {
                    Operation::AccessObject => {
                        permit_by_policies(reader, caller, access_request, AccessTarget::Account)
                            .map(without_proof)
                    }
                    Operation::GetSessionToken if let Some(role) = caller.role_ceiling() => {
                        Ok(Err(Refusal::AccessDenied { role, operation: access_request.operation }))
                    }
                    Operation::GetSessionToken | Operation::RenewToken => {
                        require_no_denial(reader, caller, access_request, AccessTarget::Account)
                            .map(without_proof)
                    }
                    Operation::WhoAmI => Ok(Ok(())),
                    _ => permit(reader, caller, access_request, AccessTarget::Account)
                        .map(without_proof),
                }
            }
            ActionResourceType::Role => {
                let Some(role) = &self.role else { return missing("assumed_role") };
                let arn = role.arn(reader.ctx);
                Ok(permit_assume_role(reader, caller, access_request, (&arn, Some(role)))?
                    .map(drop))
            }
            ActionResourceType::Object => {
                let Some(arn) = &self.request.resource_arn else { return missing("resource_arn") };
                permit_by_policies(
                    reader,
                    caller,
                    access_request,
                    AccessTarget::Object { arn, policy: None, name_generation: 0 },
                )
                .map(without_proof)
            }
            ActionResourceType::Key | ActionResourceType::AliasAndKey => match &self.request.key {
                Some(reference) if action == WAIVER_ACTION => {
                    simulate_waiver(reader, caller, access_request, reference, self.key.as_deref())
                }
                Some(reference) => {
                    self.check_key_access(reader, caller, access_request, action, reference)
                }
                None => missing("key_id"),
            },
        }
    }

    /// Returns the `iam:` action that corresponds to `action` for the simulated resource, if there
    /// is one.
    fn iam_action(&self, action: Action) -> Option<Action> {
        if !action.counterparts().is_empty() {
            return Some(action);
        }
        let arn = self.request.resource_arn.as_deref().unwrap_or(":user/");
        let fits = |it: Action| matches!(it.resource(), ActionResourceType::Iam(kinds) if kinds.iter().any(|kind| arn.contains(&format!(":{kind}"))));
        let own_name = |it: Action| it.name().split(':').nth(1);
        let candidates = action.iam_actions().filter(|it| it.counterparts() == [action]);
        candidates.min_by_key(|it| (!fits(*it), own_name(*it) != own_name(action)))
    }

    /// Simulates the access check of an `iam:` action on the user, role, policy or other entity in
    /// the simulation's resource ARN.
    fn check_entity_access(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
    ) -> ReadOutcome<AccessProof> {
        let has_resource = access_request
            .action
            .is_some_and(|action| action.resource() != ActionResourceType::Any);
        let Some(arn) = self.request.resource_arn.as_deref().filter(|_| has_resource) else {
            return permit_iam(reader, caller, access_request, IamEntity::All);
        };
        if let Some(principal) = reader.principal(&PrincipalReference::Arn(arn.into()))? {
            return permit_iam(reader, caller, access_request, IamEntity::Principal(&principal));
        }
        if arn.contains(":iam:")
            && let Ok(name) = PolicyName::new("resource_arn", arn)
            && let Some(policy) = name.find(reader)?
        {
            return permit_iam(reader, caller, access_request, IamEntity::Policy(&policy));
        }
        permit_iam(
            reader,
            caller,
            access_request,
            IamEntity::New(&IamResource { arn: arn.to_owned(), ..IamResource::default() }),
        )
    }

    /// Simulates the access check of an action on a KMS key, and on its alias if the action needs
    /// both.
    fn check_key_access(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        action: Action,
        reference: &KeyReference,
    ) -> ReadOutcome<()> {
        if let Err(refusal) = require_fixed_role(caller, access_request.operation) {
            return Ok(Err(refusal));
        }
        if let Some(alias) =
            reference.alias().filter(|_| action.resource() == ActionResourceType::AliasAndKey)
            && let Err(refusal) =
                permit(reader, caller, access_request, AccessTarget::Alias(alias))?
        {
            return Ok(Err(refusal));
        }
        // Requests that manage a key accept no alias, so they name it by id.
        let by_id =
            self.key.as_ref().filter(|_| !action.has_condition_key_in_aws(Of::RequestAlias));
        let by_id = by_id.map(|key| KeyReference::Id(key.id));
        let reference = by_id.as_ref().unwrap_or(reference);
        match (action, &self.key) {
            (Action::RetireGrant, Some(key)) => {
                match permit_retirement_for_account(reader, caller, access_request, key)? {
                    Ok(()) => {
                        require_no_denial(reader, caller, access_request, AccessTarget::Key(key))
                            .map(without_proof)
                    }
                    refused => Ok(refused),
                }
            }
            (Action::SynchronizeMultiRegionKey, _) => {
                permit_synchronization(reader, caller, reference).map(without_proof)
            }
            _ => Ok(permitted_key(reader, caller, access_request, reference)?.map(drop)),
        }
    }

    /// Returns the condition values given for the simulation, plus the defaults that a real request
    /// would have.
    fn details(&self, action: Action) -> Vec<RequestDetail<'_>> {
        let given = self.request.condition_values.iter();
        let given: Vec<_> = given
            .map(|(key, name, value)| RequestDetail {
                key: *key,
                name,
                value: value.as_str().into(),
            })
            .collect();
        let tags = given.iter().filter(|detail| detail.key == Of::RequestTag);
        let mut implied: Vec<_> =
            tags.map(|tag| RequestDetail::new(Of::TagKeys, tag.name)).collect();
        let is_symmetric = self.key.as_ref().is_none_or(|key| !key.spec.is_asymmetric());
        let symmetric = EncryptionAlgorithm::SymmetricDefault.name();
        implied
            .extend(is_symmetric.then(|| RequestDetail::new(Of::EncryptionAlgorithm, symmetric)));
        implied.extend([
            RequestDetail::new(Of::ExpirationModel, "KEY_MATERIAL_EXPIRES"),
            RequestDetail::new(Of::MessageType, "RAW"),
            RequestDetail::new(Of::ReEncryptOnSameKey, "true"),
            RequestDetail::new(Of::RoleSessionName, Session::SIMULATED_NAME),
            RequestDetail::number(Of::RotationPeriodInDays, limits::ROTATION_DAYS_DEFAULT),
            RequestDetail::number(
                Of::ScheduleKeyDeletionPendingWindowInDays,
                limits::DELETION_DAYS_MAX,
            ),
        ]);
        if action == Action::CreateKey {
            implied.extend(self.simulated_new_key_properties().added_to(&given));
        }
        implied.retain(|it| {
            action.has_condition_key_in_aws(it.key) && given.iter().all(|given| given.key != it.key)
        });
        [given, implied].concat()
    }

    /// Returns the spec, usage and origin of the key that a simulated `CreateKey` would create,
    /// from the given condition values or the defaults.
    fn simulated_new_key_properties(&self) -> NewKeyProperties<'_> {
        let given = |key| {
            let mut values = self.request.condition_values.iter();
            values.find(|(own, ..)| *own == key).map(|(.., value)| value.as_str())
        };
        let is_multi_region =
            given(Of::MultiRegion).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        NewKeyProperties {
            spec: given(Of::KeySpec).unwrap_or(KeySpec::SymmetricDefault.name()),
            usage: given(Of::KeyUsage).unwrap_or(KeyUsage::EncryptDecrypt.name()),
            origin: given(Of::KeyOrigin).unwrap_or(KeyOrigin::AwsKms.name()),
            multi_region_type: is_multi_region.then_some("PRIMARY"),
        }
    }
}

/// Returns an operation that requires `action`.
pub(crate) fn operation_of(action: Action) -> Option<Operation> {
    match action {
        _ if let [counterpart, ..] = action.counterparts() => operation_of(*counterpart),
        Action::GetCallerIdentity => Some(Operation::WhoAmI),
        WAIVER_ACTION => Some(WAIVER_OPERATION),
        Action::SetSourceIdentity | Action::TagSession => Some(Operation::AssumeRole),
        _ if action.resource() == ActionResourceType::Object => Some(Operation::AccessObject),
        _ => Operation::ALL.iter().copied().find(|it| required_actions(*it).contains(&action)),
    }
}

/// Discards the proof of an access check. A simulation commits nothing, so it needs none.
fn without_proof(checked: Result<AccessProof, Refusal>) -> Result<(), Refusal> {
    checked.map(drop)
}
