//! `strongroom alias`: creates, updates, deletes and lists the aliases of keys.

use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{CreateAliasRequest, DeleteAliasRequest, ListAliasesRequest, UpdateAliasRequest},
};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{CellTone, list::ListPrinter, printable},
    progress::{await_change, with_spinner},
    times::time_text,
    views,
};

#[derive(Subcommand)]
pub(crate) enum AliasCommand {
    /// Create an alias for a key
    #[command(after_help = "\
Example:
  strongroom alias create alias/shop/orders 8a3f5c1e-2b7d-4e6f-9a0b-1c2d3e4f5a6b")]
    Create {
        /// Name of the alias, with or without alias/. It may contain letters, digits, / _ and -
        alias_name: String,
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Point an alias to another key; the change takes effect at once
    Update {
        /// The alias, with or without alias/
        alias_name: String,
        /// Key id, alias, or ARN of a key of the same type and usage
        key_id: String,
    },
    /// Delete an alias, but not its key
    Delete {
        /// The alias, with or without alias/
        alias_name: String,
    },
    /// List aliases
    List(ListArgs),
}

#[derive(Args)]
pub(crate) struct ListArgs {
    /// List only the aliases of this key: key id or ARN
    #[arg(long, value_name = "KEY", default_value = "")]
    key_id: String,
    /// List all pages, not only the first
    #[arg(long, conflicts_with = "marker")]
    all: bool,
    /// Aliases per page, 1 to 100
    #[arg(long, value_name = "N", default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..=limits::ALIASES_PAGE_MAX as i64))]
    limit: u32,
    /// Start after this marker, which the previous page printed
    #[arg(long, value_name = "MARKER", default_value = "")]
    marker: String,
    /// Only aliases with this prefix, such as shop/
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
}

/// Runs a `strongroom alias` subcommand, and returns the exit code.
pub(crate) async fn run(mut command: AliasCommand, session: CommandSession) -> anyhow::Result<u8> {
    if let AliasCommand::Create { key_id, .. }
    | AliasCommand::Update { key_id, .. }
    | AliasCommand::List(ListArgs { key_id, .. }) = &mut command
    {
        crate::workflows::resolve_alias(&session, key_id, false).await?;
    }
    let CommandSession { client, output, .. } = &session;
    match command {
        AliasCommand::Create { alias_name, key_id } => {
            let target_key_id = key_id.clone();
            let request = CreateAliasRequest { alias_name: alias_name.clone(), target_key_id };
            with_spinner(*output, "creating the alias", client.create_alias(request)).await?;
            super::team::option::warn_of_prefix(&session, &alias_name).await;
            show_alias_target(&session, &alias_name, &key_id).await?;
        }
        AliasCommand::Update { alias_name, key_id } => {
            let target_key_id = key_id.clone();
            let request = UpdateAliasRequest { alias_name: alias_name.clone(), target_key_id };
            await_change(*output, "changing the alias", client.update_alias(request)).await?;
            super::team::option::warn_of_prefix(&session, &alias_name).await;
            show_alias_target(&session, &alias_name, &key_id).await?;
        }
        AliasCommand::Delete { alias_name } => {
            let request = DeleteAliasRequest { alias_name: alias_name.clone() };
            with_spinner(*output, "deleting the alias", client.delete_alias(request)).await?;
            print_deleted_alias(&session, &alias_name).await?;
        }
        AliasCommand::List(args) => list_aliases(args, &session).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// Prints the key to which an alias points, after it was created or updated.
async fn show_alias_target(
    session: &CommandSession,
    alias_name: &str,
    target_key_id: &str,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom alias create` and `strongroom alias update`.
    #[derive(Serialize)]
    struct AliasTargetView<'a> {
        alias_name: &'a str,
        /// The id of the key to which the alias points.
        target_key_id: &'a str,
    }
    if session.output.is_json() {
        return crate::removal::print_json(session, &AliasTargetView { alias_name, target_key_id })
            .await;
    }
    session.output.print_text(format!("{alias_name} points to {target_key_id}"))
}

async fn print_deleted_alias(session: &CommandSession, alias_name: &str) -> anyhow::Result<()> {
    /// The JSON output of `strongroom alias delete`.
    #[derive(Serialize)]
    struct DeletedAliasView<'a> {
        alias_name: &'a str,
    }
    if session.output.is_json() {
        return crate::removal::print_json(session, &DeletedAliasView { alias_name }).await;
    }
    session.output.print_text(format!("{alias_name} is deleted"))
}

/// Runs `strongroom alias list`: fetches one page of aliases, or all with `--all`, and prints them.
async fn list_aliases(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    /// The fields that follow the aliases in the JSON output of `strongroom alias list`.
    #[derive(Serialize)]
    struct Continuation<'a> {
        /// The `--marker` with which the list of aliases continues, or empty after the last page.
        next_marker: &'a str,
        /// Whether there are more aliases after this page.
        truncated: bool,
    }
    let CommandSession { client, output, .. } = session;
    let mut list = ListPrinter::new(*output, "aliases", &["ALIAS", "KEY ID", "UPDATED"]);
    let mut marker = args.marker;
    loop {
        let key_id = args.key_id.clone();
        let prefix =
            strongroom_admin_workflows::names::alias(args.prefix.as_deref().unwrap_or_default());
        let request =
            ListAliasesRequest { key_id, limit: args.limit, marker, alias_prefix: prefix };
        let page = with_spinner(*output, "listing aliases", client.list_aliases(request)).await?;
        list.print_page(&page.aliases, views::AliasListEntryView::from, |alias| {
            [
                output.cell(&alias.alias_name, CellTone::Plain),
                output.cell(&alias.target_key_id, CellTone::Plain),
                output.cell(time_text(alias.last_updated_ms), CellTone::Faint),
            ]
        })?;
        marker = page.next_marker;
        if !args.all || marker.is_empty() {
            break;
        }
    }
    list.finish_with(&Continuation { next_marker: &marker, truncated: !marker.is_empty() })?;
    if !marker.is_empty() && !output.is_json() {
        eprintln!("There are more: use --all, or --marker {}", printable(&marker));
    }
    Ok(())
}
