//! Creates, replaces, tags and deletes policies.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_policy::Action;

use super::{FoundPolicy, ParsedPolicy, PolicyName, PolicyOrGroupUsage, versions::PolicyEdit};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        creation::EntityOptions,
        entities::{EntityView, IamEntity},
        iam::require_no_iam_denial,
        policies::versions::version_rows,
        rights::AccessRequest,
        tags::TagChange,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    rows::{ManagedPolicy, PolicyDetails, PolicyVersion, read::ReadError, tables::RowTable},
};

/// The contents of a request to create a policy.
pub struct NewPolicy {
    /// The policy's first version.
    pub document: ParsedPolicy,
    /// The description, which can't be changed later.
    pub description: String,
    /// The policy's path and tags.
    pub options: EntityOptions,
}

/// A policy that was just created.
#[derive(Debug)]
pub struct CreatedPolicy {
    /// The new policy's ARN, id and creation time.
    pub entity: EntityView,
    /// Warnings about likely mistakes in the document.
    pub advice: Vec<String>,
}

/// Creates a policy. Refuses if the name is in use.
pub fn create_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    new: &NewPolicy,
) -> Result<DecisionOutcome<CreatedPolicy>, ReadError> {
    decide_policy_creation(
        DecisionReader::for_caller(ctx, caller),
        caller,
        name.start_event(caller, Operation::CreatePolicy),
        name,
        new,
    )
}

/// Decides the creation of a managed policy for `CreatePolicy` or `PutPolicy`: checks access, the
/// document and approval, then writes the rows.
fn decide_policy_creation(
    mut reader: DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    name: &PolicyName,
    new: &NewPolicy,
) -> Result<DecisionOutcome<CreatedPolicy>, ReadError> {
    let ctx = reader.ctx;
    let operation = event.operation();
    let entity = new.options.permit_creation(&mut reader, caller, operation, name.as_str())?;
    let (entity, proof) = or_refuse!(reader, event, entity);
    let event = event.parameter("is_new", "true");
    or_refuse!(reader, event, check_new_policy(&mut reader, name, &entity.path, &new.description)?);
    let advice = new.document.check_for_cluster(ctx, &name.journal_object(), None)?;
    let advice = or_refuse!(reader, event, advice);
    let mut request = ChangeRequest::new(operation)
        .with("policy", name.as_str())
        .with("document", &new.document.text);
    if operation == Operation::CreatePolicy {
        request = entity
            .add_to_change_request(request)
            .with("path", format!("/{}", entity.path))
            .with("description", &new.description);
    }
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);

    let row = name.row_id(ctx);
    let now = ctx.clocks.present;
    reader.expect_absent(RowTable::PolicyDetails, row);
    let mut writer = reader.finish_reading(proof);
    if operation == Operation::CreatePolicy {
        writer.put(
            row,
            PolicyDetails {
                tags: entity.tags,
                ..PolicyDetails::for_new_policy(ctx.cluster, &new.description, now)
            },
        );
    }
    let arn = ctx.cluster.identity_arn(&format!("policy/{}{}", entity.path, name.name));
    let ParsedPolicy { text, document } = new.document.clone();
    writer.put(
        row,
        ManagedPolicy {
            name: name.name.clone(),
            path: entity.path,
            text,
            document,
            created: now,
            updated: now,
        },
    );
    Ok(writer.allow(event, CreatedPolicy { entity: EntityView::with_derived_id(arn, now), advice }))
}

/// Validates a new managed policy's name, path and description, and refuses a name that is in use.
fn check_new_policy(
    reader: &mut DecisionReader<'_>,
    name: &PolicyName,
    path: &str,
    description: &str,
) -> ReadOutcome<()> {
    let max = limits::ROLE_DESCRIPTION_CHARS_MAX;
    let refusal = if name.arn.is_some() {
        Refusal::invalid("policy_name", FieldProblem::Malformed("a name, for a new policy"))
    } else if path.starts_with(PolicyName::BUILT_IN_PREFIX) {
        Refusal::invalid("path", FieldProblem::Malformed("outside /strongroom/, which is reserved"))
    } else if description.chars().count() > max {
        Refusal::invalid("description", FieldProblem::TooLong { max, unit: "characters" })
    } else if name.find(reader)?.is_some() {
        Refusal::PolicyExists
    } else {
        return Ok(Ok(()));
    };
    Ok(Err(refusal))
}

/// Creates a policy, or gives an existing one a new default version, deleting the oldest version if
/// there is no room. Returns advice for the author.
///
/// If `replaced_version` is given, it must be the current default version, unless the policy
/// already has this document.
pub fn put_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    parsed_policy: &ParsedPolicy,
    replaced_version: Option<u64>,
) -> Result<DecisionOutcome<Vec<String>>, ReadError> {
    const OPERATION: Operation = Operation::PutPolicy;
    let event = name.start_event(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    if name.find(&mut reader)?.is_none() && replaced_version.is_none() {
        let new = NewPolicy {
            document: parsed_policy.clone(),
            description: String::new(),
            options: EntityOptions::default(),
        };
        let outcome = decide_policy_creation(reader, caller, event, name, &new)?;
        return Ok(outcome.map(|created| created.advice));
    }

    let access_request = AccessRequest::new(OPERATION, Action::IamCreatePolicyVersion);
    let mut edit =
        or_refuse!(reader, event, PolicyEdit::begin(&mut reader, caller, access_request, name)?);
    let event = event.parameter("is_new", "false");
    let advice = parsed_policy.check_for_cluster(
        ctx,
        &name.journal_object(),
        Some(&edit.policy.document),
    )?;
    let advice = or_refuse!(reader, event, advice);
    if parsed_policy.text != edit.policy.text {
        if replaced_version.is_some_and(|version| version != edit.details.default_version) {
            let refusal =
                Refusal::ChangedMeanwhile { field: "replaced_version", subject: "the policy" };
            return Ok(reader.refuse(event, refusal));
        }
        if let Some(oldest) = edit.version_to_evict() {
            let found = FoundPolicy::Stored(edit.policy.clone());
            let deletion = require_no_iam_denial(
                &mut reader,
                caller,
                OPERATION,
                &[Action::IamDeletePolicyVersion],
                IamEntity::Policy(&found),
            )?;
            or_refuse!(reader, event, deletion);
            edit.remove_version(oldest);
        }
        let number = edit.add_version(parsed_policy, ctx.clocks.present);
        edit.make_default(number, parsed_policy.clone());
    }
    let request = ChangeRequest::new(OPERATION)
        .with("policy", name.as_str())
        .with("document", &parsed_policy.text)
        .with_each("replaced_version", replaced_version);
    edit.finish(reader, caller, event, request, advice)
}

/// Adds and removes tags of a policy.
pub fn tag_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    change: &TagChange,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::TagPolicy;
    let event = name.start_event(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut edit = Err(Refusal::invalid("tags", FieldProblem::Missing));
    for (action, details) in &change.required_actions(Action::IamTagPolicy, Action::IamUntagPolicy)
    {
        let access_request = AccessRequest { details, ..AccessRequest::new(OPERATION, *action) };
        edit = Ok(or_refuse!(
            reader,
            event,
            PolicyEdit::begin(&mut reader, caller, access_request, name)?
        ));
    }
    let mut edit = or_refuse!(reader, event, edit);
    or_refuse!(reader, event, change.apply(&mut edit.details.tags));
    let request =
        change.add_to_change_request(ChangeRequest::new(OPERATION).with("policy", name.as_str()));
    edit.finish(reader, caller, event, request, ())
}

/// Deletes a policy with all its versions. Refuses if the policy is still in use.
pub fn delete_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
) -> Result<DecisionOutcome<()>, ReadError> {
    let access_request = AccessRequest::new(Operation::DeletePolicy, Action::IamDeletePolicy);
    let event = name.start_event(caller, access_request.operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let edit =
        or_refuse!(reader, event, PolicyEdit::begin(&mut reader, caller, access_request, name)?);
    let row = name.row_id(ctx);
    let usage_count = PolicyOrGroupUsage::read(&mut reader, row)?;
    if usage_count.count > 0 {
        return Ok(reader.refuse(event, Refusal::PolicyInUse { users: usage_count.count }));
    }
    let request = ChangeRequest::new(access_request.operation).with("policy", name.as_str());
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);

    let mut rows = vec![(RowTable::Policies, row)];
    rows.extend(reader.find::<PolicyDetails>(row)?.map(|_| (RowTable::PolicyDetails, row)));
    for row in version_rows(ctx, name.as_str()) {
        rows.extend(reader.find::<PolicyVersion>(row)?.map(|_| (RowTable::PolicyVersions, row)));
    }
    let mut writer = reader.finish_reading(edit.proof);
    rows.into_iter().for_each(|(table, row)| writer.delete(table, row));
    usage_count.delete(&mut writer);
    Ok(writer.allow(event, ()))
}
