//! `AcceptTime`: a person confirms a leap of the members' clocks (ADR 0028).

use strongroom_audit::Operation;
use strongroom_model::{self as model, leap_advice};
use strongroom_node::{
    cluster::time::acceptance,
    commit::{
        attempt::{RequestEffect, commit, require_permission},
        caller::UnverifiedCaller,
        errors,
    },
    membership::migration,
};
use strongroom_wire::v1;

use super::ClusterService;
use crate::services::handler::HandlerError;

impl ClusterService {
    /// Handles `AcceptTime`: makes all members believe their clocks, if those show the given date.
    pub(super) async fn accept_time(
        &self,
        caller: UnverifiedCaller,
        request: v1::AcceptTimeRequest,
    ) -> Result<v1::AcceptTimeResponse, HandlerError> {
        let core = &self.core;
        migration::require_newest_version(core)?;
        let is_operator = caller.operator_name().is_some();
        if !is_operator {
            require_permission(core, &caller, Operation::AcceptTime).await?;
        }
        let before = core.cluster.time.read();
        let checked_at = std::time::Instant::now();
        let median = before.median.ok_or_else(errors::no_quorum)?;
        if !acceptance::is_date_of(median, &request.date) {
            let problem = format!("is not the date of the nodes' clocks: {}", leap_advice(median));
            return Err(errors::invalid_argument("date", &problem).into());
        }
        if is_operator {
            core.seal.ceremony.record_with_caller(core, &caller, Operation::AcceptTime, &[]).await;
        } else {
            commit(core, &caller, RequestEffect::Change, |ctx, by, _| model::accept_time(ctx, by))
                .await?;
        }
        // Confirm the time that was checked, because the clocks may have leapt again meanwhile.
        let time = median.plus_ms(checked_at.elapsed().as_secs() * 1000);
        if !acceptance::confirm_for_cluster(core, time, caller.deadline().0).await {
            return Err(errors::outcome_unknown().into());
        }
        Ok(v1::AcceptTimeResponse {
            unchanged: !before.is_leap_pending && !before.are_clocks_behind(),
        })
    }
}
