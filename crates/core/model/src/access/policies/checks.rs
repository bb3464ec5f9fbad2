//! Refuses a new policy document that restricts less than it appears to, by the rules of the crate
//! `policy` (ADR 0123).

use strongroom_policy::{
    self as policy, ArnScope, LintWarning, PolicyDocument, PolicySite, RefusalRules,
};

use super::{ParsedPolicy, earlier_documents::has_earlier_document};
use crate::{
    decision::ReadOutcome, decision_context::DecisionContext, errors::Refusal,
    rows::cluster::ClusterInfo,
};

impl ClusterInfo {
    /// Returns the partition, account and region of the cluster's ARNs.
    #[must_use]
    pub fn arn_scope(&self) -> ArnScope<'_> {
        ArnScope {
            partition: self.partition.as_str(),
            account: self.account.as_str(),
            region: self.region.as_str(),
        }
    }
}

impl DecisionContext<'_> {
    /// Returns which new statements this cluster refuses.
    pub(crate) fn refusal_rules(&self) -> RefusalRules {
        match self.cluster.is_migrated() {
            true => RefusalRules::new(self.is_emulated),
            false => RefusalRules::PreviousRelease,
        }
    }
}

impl ParsedPolicy {
    /// Returns the first statement that is not in `before`, and for which the cluster refuses the
    /// document at `site`.
    pub(crate) fn find_refusal_reason(
        &self,
        ctx: &DecisionContext<'_>,
        before: Option<&PolicyDocument>,
        site: PolicySite<'_>,
    ) -> Option<LintWarning> {
        policy::find_refusal_reason(&self.document, before, site, ctx.refusal_rules())
    }

    /// Refuses the document for `reason`, if there is one. A document that `object`, such as
    /// `role/shop`, had before is accepted anyway, so that every change can be undone.
    pub(crate) fn refuse_unless_put_back(
        &self,
        ctx: &DecisionContext<'_>,
        object: &str,
        reason: Option<impl ToString>,
    ) -> ReadOutcome<()> {
        let Some(reason) = reason else { return Ok(Ok(())) };
        if ctx.cluster.is_migrated() && has_earlier_document(ctx, object, &self.text)? {
            return Ok(Ok(()));
        }
        Ok(Err(Refusal::MalformedPolicy(reason.to_string().into())))
    }

    /// Checks that an identity-based policy of `object` may replace `before`, and returns advice for
    /// its author.
    pub(crate) fn check_for_cluster(
        &self,
        ctx: &DecisionContext<'_>,
        object: &str,
        before: Option<&PolicyDocument>,
    ) -> ReadOutcome<Vec<String>> {
        let site = ctx.cluster.arn_scope().into();
        let reason = self.find_refusal_reason(ctx, before, site);
        Ok(self.refuse_unless_put_back(ctx, object, reason)?.map(|()| self.advice(site)))
    }

    /// Returns warnings about likely mistakes in the document at `site`, such as ARNs of another
    /// account.
    pub(crate) fn advice(&self, site: PolicySite<'_>) -> Vec<String> {
        let account = site.scope.account;
        let advice = policy::lint_at(&self.document, site);
        let foreign = self.foreign_account(account).map(|foreign| {
            format!("it names the account {foreign}, but the account of this cluster is {account}")
        });
        advice.iter().map(ToString::to_string).chain(foreign).collect()
    }

    /// Returns the first account id in the document's ARNs that differs from `account`.
    fn foreign_account(&self, account: &str) -> Option<&str> {
        let arns = self.text.split('"').filter(|text| text.starts_with("arn:"));
        let mut accounts = arns.filter_map(|arn| arn.split(':').nth(4));
        let is_account = |text: &str| text.len() == 12 && text.bytes().all(|b| b.is_ascii_digit());
        accounts.find(|other| is_account(other) && *other != account)
    }
}
