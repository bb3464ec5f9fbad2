//! Arguments and helpers that the commands for users, roles and groups share.

use clap::Args;
use strongroom_admin_workflows::{application::constraint, names::Aliases, review::Grants};
use strongroom_client::proto::Tag;

use crate::{
    commands::{group::join_or_dash, key::tag::parse_tag},
    connect::CommandSession,
    output::CellTone,
};

#[derive(Args)]
pub(crate) struct BoundaryAndTagArgs {
    /// Policy to set as the permissions boundary of the new user or role
    #[arg(long, value_name = "POLICY", default_value = "", hide_default_value = true)]
    pub(super) boundary: String,
    /// Tag of the new user or role. May be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_tag)]
    pub(super) tag: Vec<Tag>,
}

/// Prints a table of the grants that a user or role holds, with a note if the list is incomplete.
pub(super) async fn print_principal_grants(
    session: &CommandSession,
    grants: &Grants,
) -> anyhow::Result<()> {
    let output = session.output;
    let key_id = |arn: &str| arn.rsplit('/').next().unwrap_or_default().to_owned();
    let aliases =
        Aliases::of(session, grants.shown.iter().map(|grant| key_id(&grant.key_arn)).collect())
            .await;
    let mut table = output.table(["KEY", "OPERATIONS", "CONTEXT", "GRANT ID"]);
    for grant in &grants.shown {
        let row = [
            aliases.label(&key_id(&grant.key_arn)),
            join_or_dash(&grant.operations),
            constraint(grant),
            grant.grant_id.clone(),
        ];
        table.add_row(row.map(|text| output.cell(text, CellTone::Plain)));
    }
    if !grants.shown.is_empty() {
        output.print_text("")?;
        output.show(&table)?;
    }
    match &grants.gap {
        Some(gap) => output.print_text(format!("\n{gap}")),
        None if grants.shown.is_empty() => output.print_text("\nIt has no grants."),
        None => Ok(()),
    }
}

/// The JSON output for a user or role together with its grants.
#[derive(serde::Serialize)]
pub(super) struct ViewWithGrants<'a, V> {
    /// The fields of the user or role itself.
    #[serde(flatten)]
    view: V,
    grants: Vec<super::grant::GrantListItem<'a>>,
    /// Whether `grants` lists every grant of the user or role.
    grants_are_complete: bool,
}

impl<'a, V> ViewWithGrants<'a, V> {
    pub(super) fn new(view: V, grants: &'a Grants) -> Self {
        Self {
            view,
            grants: grants.shown.iter().map(Into::into).collect(),
            grants_are_complete: grants.gap.is_none(),
        }
    }
}
