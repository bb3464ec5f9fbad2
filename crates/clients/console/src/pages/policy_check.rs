//! Checks a draft policy before it is saved, and simulates requests.

use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::{application, names, unmatched};
use strongroom_policy::{LintConcern, PolicyDocument, PolicyKind, lint_at};
use strongroom_wire::v1::{
    DescribeKeyRequest, SimulatePrincipalPolicyRequest, SimulatedDecision, WhoAmIRequest,
};

use crate::{api::ConsoleApiClient, form::Form, problem::ConsoleError};

/// The result of checking a draft policy and simulating requests: its errors, advice and decisions.
#[derive(Default)]
pub(crate) struct PolicyCheck {
    /// The error that prevents saving or simulating the draft policy, or empty.
    pub(crate) problem: String,
    /// The linter's warnings about the draft policy, which its author must accept before saving.
    pub(crate) advice: Vec<String>,
    /// The values in the policy that match nothing in the cluster. The cluster decides whether they
    /// prevent saving.
    pub(crate) unmatched: Vec<String>,
    /// The hash of the checked document. A form that sends it back accepts the advice.
    pub(crate) digest: String,
    /// The stored document that the draft would replace, as of when its editor was opened.
    pub(crate) stored: String,
    /// Whether each simulated action is allowed, and why.
    pub(crate) decisions: Vec<SimulatedDecision>,
    /// What the decisions leave out: the key's state, lock-outs, credentials and steps.
    pub(crate) notes: Vec<String>,
    /// The submitted form, with the fields of the simulation.
    pub(crate) form: Form,
}

impl PolicyCheck {
    /// Parses and lints a policy document.
    pub(crate) fn of(kind: PolicyKind, text: &str, form: &Form) -> Self {
        let digest = HEXLOWER.encode(&Sha256::digest(text.as_bytes()));
        let check = Self { digest, form: form.without_secrets(), ..Self::default() };
        match PolicyDocument::parse(kind, text.as_bytes()) {
            Ok(it) => Self {
                advice: strongroom_policy::lint(&it).iter().map(ToString::to_string).collect(),
                ..check
            },
            Err(error) => {
                Self { problem: ConsoleError::refused(&error.to_string()).text(), ..check }
            }
        }
    }

    /// Adds the values in the document `text` that match nothing in the cluster.
    pub(crate) async fn with_unmatched(
        self,
        api: &ConsoleApiClient,
        kind: PolicyKind,
        text: &str,
    ) -> Self {
        let Ok(document) = PolicyDocument::parse(kind, text.as_bytes()) else { return self };
        // Whether a `Deny` holds can depend on the cluster's account and region.
        let caller = api.send(WhoAmIRequest {}).await.unwrap_or_default();
        let warnings = lint_at(&document, unmatched::arn_scope(&caller).into());
        let gaps =
            warnings.iter().filter(|one| matches!(one.concern, LintConcern::WiderThanItReads(_)));
        let gaps = gaps.map(ToString::to_string).filter(|gap| !self.advice.contains(gap));
        let mut findings = Vec::from_iter(gaps);
        findings.extend(unmatched::check_document(api, document).await);
        Self { unmatched: findings, ..self }
    }

    /// Returns `true` if the policy may be saved: it is valid, and its author has accepted any
    /// advice.
    pub(crate) fn is_passed(&self) -> bool {
        self.problem.is_empty()
            && (self.advice.is_empty() || self.form.text("accepted") == self.digest)
    }

    /// Simulates `request` with the address, context and action from the form. Does nothing without
    /// a principal, or if the policy is invalid.
    pub(crate) async fn simulate(
        &mut self,
        api: &ConsoleApiClient,
        request: SimulatePrincipalPolicyRequest,
    ) {
        if self.problem.is_empty() && !request.principal.is_empty() {
            match decisions(api, &self.form, request).await {
                Ok((decisions, notes)) => (self.decisions, self.notes) = (decisions, notes),
                Err(problem) => self.problem = problem.text(),
            }
        }
    }
}

/// Simulates the action in the console's form, or all operations of its key, and returns whether
/// each is allowed, with notes about the principal.
async fn decisions(
    api: &ConsoleApiClient,
    form: &Form,
    mut request: SimulatePrincipalPolicyRequest,
) -> Result<(Vec<SimulatedDecision>, Vec<String>), ConsoleError> {
    request.key_id = names::key(&request.key_id);
    request.encryption_context = form.context("context")?;
    form.trimmed("address").clone_into(&mut request.source_address);
    request.actions = match form.trimmed("try") {
        "" if request.key_id.is_empty() => {
            return Err(ConsoleError::refused("Enter a key, or an action."));
        }
        "" => {
            let key =
                api.send(DescribeKeyRequest { key_id: request.key_id.clone() }).await?.key_metadata;
            application::operations(&key.unwrap_or_default())
                .iter()
                .map(
                    |name| {
                        if name.contains(':') { (*name).to_owned() } else { format!("kms:{name}") }
                    },
                )
                .collect()
        }
        action if action.contains(':') => vec![action.to_owned()],
        action => vec![format!("kms:{action}")],
    };
    let decisions = api.send(request.clone()).await?.decisions;
    let notes = strongroom_admin_workflows::effective_access::notes_on_simulation(
        api, &request, &decisions,
    )
    .await?;
    Ok((decisions, notes))
}
