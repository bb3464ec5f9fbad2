//! Checks that the principals of a `Deny` can call the cluster.

use strongroom_base::PrincipalId;

use super::{ItemFit, check_items};
use crate::{
    actions::{Action, ActionSet},
    document::{Effect, NegatableList, PolicyDocument, Statement},
    error::nearest_name,
    lint::{ArnScope, DenyFlaw, RestrictionGap, forms, pattern_for_message, web_identity},
    principal::PrincipalPattern,
};

/// The actions that only the holder of an identity provider's token requests.
const SIGN_IN_ACTIONS: [Action; 2] =
    [Action::AssumeRoleWithSaml, Action::AssumeRoleWithWebIdentity];
/// The further actions that a sign-in can need.
const LABEL_ACTIONS: [Action; 2] = [Action::SetSourceIdentity, Action::TagSession];

/// Returns those of `actions` that a principal of the statement can request.
pub(super) fn check(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
    scope: ArnScope<'_>,
) -> Result<ActionSet, RestrictionGap> {
    let Some(NegatableList { except: false, list }) = &statement.principals else {
        return Ok(actions);
    };
    let mut requested = ActionSet::default();
    check_items(list.iter().map(|principal| {
        let own_actions = actions_of(principal, actions);
        let fit = principal_fit(principal, own_actions, scope);
        if matches!(fit, ItemFit::Good) {
            requested = requested.union(own_actions);
        }
        fit
    }))?;
    find_misspelt_provider(document, statement).map_or(Ok(requested), Err)
}

/// Returns those of `actions` that this kind of principal requests.
fn actions_of(principal: &PrincipalPattern, actions: ActionSet) -> ActionSet {
    let is_requested = |action: &Action| match principal {
        PrincipalPattern::Everyone => true,
        PrincipalPattern::Provider(_) => {
            SIGN_IN_ACTIONS.contains(action) || LABEL_ACTIONS.contains(action)
        }
        _ => !SIGN_IN_ACTIONS.contains(action),
    };
    actions.iter().filter(is_requested).collect()
}

/// Judges one principal. `actions` are those of the statement that its kind requests.
fn principal_fit(principal: &PrincipalPattern, actions: ActionSet, scope: ArnScope<'_>) -> ItemFit {
    let flaw = |name: &str, advice: &str| {
        let name = pattern_for_message(name.as_bytes());
        DenyFlaw::new(format!("`{name}` never requests its actions in this cluster"), advice)
    };
    let (name, forms): (&str, &[&str]) = match principal {
        PrincipalPattern::Everyone => return ItemFit::Good,
        // The cluster refuses the id of a deleted principal with a message of its own.
        PrincipalPattern::Arn(id) if id.parse::<PrincipalId>().is_ok() => return ItemFit::Good,
        PrincipalPattern::Service(name) => {
            let advice =
                "name users or roles; for calls through the S3 gateway, compare `kms:ViaService`";
            return ItemFit::Elsewhere(flaw(name, advice));
        }
        PrincipalPattern::Provider(name) if name.contains("://") => {
            return ItemFit::Malformed(flaw(name, "write the provider's name without `https://`"));
        }
        PrincipalPattern::Provider(name) if actions.is_empty() => {
            let advice = "deny `sts:AssumeRoleWithWebIdentity` in a trust policy, or name the role";
            return ItemFit::Elsewhere(flaw(name, advice));
        }
        PrincipalPattern::Account(name) | PrincipalPattern::Arn(name) if actions.is_empty() => {
            let advice = "name the provider as `Federated`, or deny `sts:AssumeRole`";
            return ItemFit::Elsewhere(flaw(name, advice));
        }
        PrincipalPattern::Provider(arn) if arn.starts_with("arn:") => (arn, &[forms::PROVIDER_ARN]),
        PrincipalPattern::Provider(_) => return ItemFit::Good,
        PrincipalPattern::Account(account) => (account, &["<account>"]),
        PrincipalPattern::Arn(arn) => {
            (arn, &[forms::USER_ARN, forms::ROLE_ARN, forms::SESSION_ARN])
        }
    };
    if forms.iter().any(|form| scope.has_form(form, name.as_bytes())) {
        return ItemFit::Good;
    }
    ItemFit::Elsewhere(flaw(name, &format!("write {}", scope.describe_forms(forms))))
}

/// Finds a `Deny` in a trust policy that is about none of the providers which that policy admits,
/// but about one with nearly the same name.
fn find_misspelt_provider(
    document: &PolicyDocument,
    statement: &Statement,
) -> Option<RestrictionGap> {
    let allows = document.statements.iter().filter(|other| other.effect == Effect::Allow);
    let admitted = Vec::from_iter(allows.flat_map(Statement::providers));
    let named: Vec<&str> = match web_identity::names_everyone(statement) {
        true => statement.claim_keys().filter_map(|key| Some(key.rsplit_once(':')?.0)).collect(),
        false => statement.providers().collect(),
    };
    // A claim's own name can have colons, so only the start of its key is the provider.
    let is_admitted = |name: &&str| {
        admitted.iter().any(|provider| {
            let rest = name.strip_prefix(provider);
            rest.is_some_and(|rest| matches!(rest, "" | "/") || rest.starts_with(':'))
        })
    };
    if named.iter().any(is_admitted) {
        return None;
    }
    named.iter().find_map(|name| {
        let meant = nearest_name(name, admitted.iter().copied())?;
        let problem = format!("the policy admits no tokens of `{name}`");
        Some(DenyFlaw::new(problem, format!("is `{meant}` meant?")).misses_some())
    })
}
