//! Lets a test cluster follow clocks that the test has put ahead.

use std::time::Duration;

use anyhow::Context as _;
use strongroom_wire::v1::AcceptTimeRequest;

use crate::{Cluster, TestIdentity, caller::ExplainFailure as _, wait};

impl Cluster {
    /// Accepts the date of the first running node's clock as an operator, once a majority shows it.
    ///
    /// # Errors
    ///
    /// Fails if cluster time does not follow within a minute.
    pub async fn accept_time(&self) -> anyhow::Result<()> {
        wait::until("the time is accepted", Duration::from_mins(1), || async {
            let node = self.running().into_iter().next().context("no node runs")?;
            let clock =
                jiff::Timestamp::from_millisecond(node.status().await?.clock_ms.try_into()?)?;
            let request = AcceptTimeRequest { date: clock.strftime("%F").to_string() };
            let mut cluster = node.caller_as(TestIdentity::Operator)?.cluster();
            cluster.accept_time(request).await.explain("AcceptTime")?;
            Ok(())
        })
        .await
    }
}
