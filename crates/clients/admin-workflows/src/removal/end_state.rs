//! The states that a task can promise, and the look-ups that say whether they hold.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_policy::{AccessLevel, Action, Key as ConditionKey, Team};

use super::{Outcome, RemovalReport};
use crate::{
    Calls,
    effective_access::{self, AccessFinding, EffectiveAccess, is_use},
    names,
    optional::Optional,
    pages::list_all,
    v1::*,
};

/// A state that a task names. The task has failed unless the state holds afterwards.
pub enum EndState {
    /// Nobody has this access, either directly or by assuming a role.
    NoAccess(KeyAccess),
    /// No credential of this user works.
    NoCredentials { user: String },
}

/// The access of some principals to one key.
pub struct KeyAccess {
    pub key_id: String,
    pub holders: Holders,
    /// Actions such as `kms:Decrypt`, or `None` for every use of the key.
    pub actions: Option<BTreeSet<String>>,
    /// Limits the access to requests with this encryption context, unless it is empty.
    pub context: BTreeMap<String, String>,
}

/// Whose access an end state is about.
pub enum Holders {
    /// A user or `role/NAME`, by name or id.
    One(String),
    /// The users and roles of a team.
    Team(Team),
}

/// Returns the user or role behind the ARN of a user, role or session.
pub(crate) fn holder_of(arn: &str) -> Option<String> {
    let name = names::principal(arn);
    let role = name.strip_prefix("assumed-role/").and_then(|names| names.split('/').next());
    role.map(|role| format!("role/{role}")).or((name != arn).then(|| name.clone()))
}

impl EndState {
    /// Compares the cluster with this state, and adds the outcome to an empty report.
    pub(super) async fn check<C: Calls>(&self, calls: &C, report: &mut RemovalReport) {
        let (what, remains) = match self {
            Self::NoAccess(access) => {
                ("whether the access remains", access.check(calls, report).await)
            }
            Self::NoCredentials { user } => {
                ("whether a credential remains", check_credentials(calls, user, report).await)
            }
        };
        if let Err(error) = &remains {
            report.add_failure::<C>(what, error);
        }
        report.outcome = match remains {
            Ok(true) => Outcome::NotReached,
            Ok(false) if report.unchecked.is_empty() => Outcome::Reached,
            Ok(false) | Err(_) => Outcome::Unknown,
        };
    }
}

/// Reads the effective access, and fails if the caller may not.
async fn read<C: Calls>(
    calls: &C,
    request: ListEffectiveAccessRequest,
) -> Result<EffectiveAccess, C::Error> {
    let access = effective_access::read(calls, request, |_, _| {}).await?;
    access.filter(|access| access.hidden_keys.is_empty()).ok_or_else(C::skipped)
}

/// Returns whether a user still has a credential that works.
async fn check_credentials<C: Calls>(
    calls: &C,
    user: &str,
    report: &mut RemovalReport,
) -> Result<bool, C::Error> {
    let request =
        ListEffectiveAccessRequest { principals: vec![user.to_owned()], ..<_>::default() };
    let found = read(calls, request).await?.principals.pop();
    let Some(found) =
        found.filter(|user| user.credential_status() != CredentialStatus::Unspecified)
    else {
        report.unchecked.insert(format!("the credentials of {user}: you may not list them all"));
        return Ok(false);
    };
    report.add_credentials(&found);
    Ok(!found.credentials.is_empty())
}

impl KeyAccess {
    /// Adds each path that gives this access, or leads to it in one step. Returns whether somebody
    /// has the access.
    async fn check<C: Calls>(
        &self,
        calls: &C,
        report: &mut RemovalReport,
    ) -> Result<bool, C::Error> {
        let mut request =
            ListEffectiveAccessRequest { key_ids: vec![self.key_id.clone()], ..<_>::default() };
        match &self.holders {
            Holders::One(name) => request.principals.push(name.clone()),
            Holders::Team(_) => request.all_principals = true,
        }
        let mut access = read(calls, request).await?;
        report.unchecked.append(&mut access.unchecked);
        if let Holders::One(name) = &self.holders
            && access.principals.is_empty()
        {
            // A named principal without paths is listed only for those who may simulate it.
            report
                .unchecked
                .insert(format!("the roles that {name} can assume: you may not simulate {name}"));
        }
        let mut remains = false;
        for mut principal in
            access.principals.into_iter().filter(|found| self.concerns(&found.entity))
        {
            for path in &mut principal.paths {
                path.actions.retain(|action| {
                    self.actions.as_ref().map_or(is_use(action), |named| named.contains(action))
                });
            }
            principal.paths.retain(|path| !path.actions.is_empty());
            report.paths.extend(AccessFinding::all_of(&principal, |_| true));
            remains = remains || self.is_held_by(calls, &principal).await?;
        }
        Ok(self.check_reads(calls, report).await? || remains)
    }

    fn concerns(&self, entity: &Option<Entity>) -> bool {
        let Some(Entity { arn, id, .. }) = entity else { return false };
        match &self.holders {
            Holders::One(name) => {
                names::principal(arn) == name.trim_start_matches("user/") || name.ends_with(id)
            }
            Holders::Team(team) => Team::from_arn(arn).as_ref() == Some(team),
        }
    }

    /// Whether one of the principal's paths gives the access. A step that changes something does not:
    /// it leaves a trace, and can need a second person.
    async fn is_held_by<C: Calls>(
        &self,
        calls: &C,
        principal: &PrincipalAccess,
    ) -> Result<bool, C::Error> {
        // A grant's constraint is a condition without a key.
        let is_about_context = |condition: &String| {
            !condition.contains(':')
                || condition
                    .starts_with(ConditionKey::EncryptionContext.text().trim_end_matches(':'))
        };
        let mut doubtful = BTreeSet::new();
        for path in &principal.paths {
            if path.step.is_empty()
                && path.session_name.is_empty()
                && !self.context.is_empty()
                && !path.conditions.is_empty()
                && path.conditions.iter().all(is_about_context)
            {
                doubtful.extend(path.actions.iter().cloned());
            } else if path.step.is_empty() || path.step == Action::AssumeRole.name() {
                return Ok(true);
            }
        }
        if doubtful.is_empty() {
            return Ok(false);
        }
        // These paths can be for other contexts, such as another tenant's.
        let request = SimulatePrincipalPolicyRequest {
            principal: effective_access::name_of(principal),
            actions: doubtful.into_iter().collect(),
            key_id: self.key_id.clone(),
            encryption_context: self.context.clone(),
            ..<_>::default()
        };
        let decisions = Optional(calls).call(request).await?.decisions;
        Ok(decisions.iter().any(|decision| decision.allowed))
    }

    /// Checks the named actions that only read, such as `kms:GetPublicKey`. The effective access
    /// leaves those out.
    async fn check_reads<C: Calls>(
        &self,
        calls: &C,
        report: &mut RemovalReport,
    ) -> Result<bool, C::Error> {
        let is_read = |name: &&String| {
            Action::from_name(name).is_some_and(|action| {
                matches!(action.access_level(), AccessLevel::List | AccessLevel::Read)
            })
        };
        let actions = Vec::from_iter(self.actions.iter().flatten().filter(is_read).cloned());
        if actions.is_empty() {
            return Ok(false);
        }
        let request =
            ListKeyUsersRequest { key_id: self.key_id.clone(), actions, ..<_>::default() };
        let users = list_all(&Optional(calls), request).await?;
        let known = report.paths.len();
        for user in users.into_iter().filter(|user| self.concerns(&user.entity)) {
            let principal = names::principal(&user.entity.unwrap_or_default().arn);
            report.paths.extend(user.decisions.into_iter().map(|decision| AccessFinding {
                principal: principal.clone(),
                key_ids: vec![self.key_id.clone()],
                actions: vec![decision.action],
                way: decision.ways.join("; "),
                needs_step: false,
                lacks_credential: false,
            }));
        }
        Ok(report.paths.len() > known)
    }
}
