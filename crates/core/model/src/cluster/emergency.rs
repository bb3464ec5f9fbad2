//! Emergency access: a threshold of share holders creates a new administrator. It is for clusters
//! in which nobody can manage access any more.

use strongroom_audit::Operation;
use strongroom_base::TokenId;
use strongroom_crypto::{Entropy, TokenSecret};

use crate::{
    Role,
    access::{
        creation::{NewEntityAttributes, NewPrincipal},
        principals::PrincipalName,
        rights::AccessProof,
        tokens::put_token,
    },
    decision::{Decision, DecisionReader, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    fresh::fresh_id,
    rows::{
        PrincipalKind, RoleTokensGeneration, TokenRecord,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// Creates an administrator with a non-expiring token, `new`, which the new user generated. Returns
/// `None` if that was already done.
///
/// The caller must have verified the shares.
pub fn grant_emergency_access(
    ctx: &DecisionContext<'_>,
    threshold: u8,
    name: &PrincipalName,
    new: &TokenSecret,
    entropy: &mut dyn Entropy,
) -> Result<Result<Option<Decision>, Refusal>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let row = ctx.index.row_id_for_token(new);
    let existing_user =
        reader.principal_by_name(PrincipalKind::User, name)?.filter(|user| !user.deleted);
    let token = reader.find::<TokenRecord>(row)?;
    match (existing_user, token) {
        (None, None) => {}
        (Some(user), Some(token)) if token.principal == user.id => return Ok(Ok(None)),

        (Some(_), _) => return Ok(Err(Refusal::PrincipalExists)),
        (None, Some(_)) => {
            let problem = FieldProblem::Malformed("a token that was never used");
            return Ok(Err(Refusal::invalid("new_token", problem)));
        }
    }
    let user =
        or_return!(NewPrincipal::claim_name(&mut reader, PrincipalKind::User, name, entropy)?);
    if user.principal.locked {
        return Ok(Err(Refusal::PrincipalExists));
    }
    let id = TokenId::from_random(fresh_id(entropy));
    reader.expect_absent(RowTable::TokenIds, RowId::token_id(id));
    let role = Role::Administrator;
    let generation = reader.find::<RoleTokensGeneration>(RowId::role(role))?;

    let mut writer = reader.finish_reading(AccessProof::without_caller());
    let principal = user.write(&mut writer, ctx, NewEntityAttributes::default(), Some(role)).id;
    writer.put(
        RowId::role(role),
        generation
            .map_or(RoleTokensGeneration::default(), |generation| *generation)
            .next_generation(),
    );
    let token = TokenRecord {
        id,
        principal,
        role,
        created: ctx.clocks.present,
        expires: None,
        created_by: None,
        issued_revision: writer.revision(),
        sole_holder: true,
        handed_over_by: None,
        lock_out_count: 0,
    };
    put_token(&mut writer, row, token);
    let event = EventDraft::ceremony(Operation::SubmitEmergencyShare)
        .fact(facts::threshold(threshold))
        .fact(facts::principal(principal))
        .fact(facts::token(id))
        .parameter("user", name.as_str());
    Ok(Ok(Some(writer.finish(event))))
}
