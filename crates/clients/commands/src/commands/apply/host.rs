//! Gives the planner of `strongroom apply` the cluster, the environment and standard error.

use strongroom_admin_workflows::{Calls, Rpc};
use strongroom_apply_plan::{ApplyHost, StoreTable};
use strongroom_client::{Client, proto::ObjectStore};
use strongroom_operations::Reason;

use crate::{
    commands::backup::location::StoreArgs, connect::CommandSession, environment::Environment,
    output::printable, workflows,
};

/// A host that needs no session, because `dev` and the chart's jobs have only a client.
pub(super) struct CommandLineHost<'a> {
    pub(super) client: &'a Client,
    pub(super) environment: &'a Environment,
}

impl Calls for CommandLineHost<'_> {
    type Error = anyhow::Error;

    fn reason(error: &anyhow::Error) -> Reason {
        CommandSession::reason(error)
    }

    fn metadata<'a>(error: &'a anyhow::Error, name: &str) -> Option<&'a str> {
        CommandSession::metadata(error, name)
    }

    fn refusal(message: String) -> anyhow::Error {
        CommandSession::refusal(message)
    }

    fn skipped() -> anyhow::Error {
        CommandSession::skipped()
    }

    async fn call<R: Rpc>(&self, request: R) -> anyhow::Result<R::Response> {
        workflows::call(self.client, request).await
    }
}

impl ApplyHost for CommandLineHost<'_> {
    fn note(&self, text: &str) {
        eprintln!("note: {}", printable(text));
    }

    fn warn(&self, text: &str) {
        eprintln!("warning: {}", printable(text));
    }

    fn object_store(
        &self,
        destination: &str,
        store: &StoreTable,
    ) -> anyhow::Result<Option<ObjectStore>> {
        StoreArgs::from(store.clone()).object_store_for(destination, self.environment)
    }
}
