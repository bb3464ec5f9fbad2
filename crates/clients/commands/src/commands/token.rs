//! `strongroom token` and `whoami`: creates, lists, renews and revokes tokens, and shows the
//! caller's identity.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_admin_workflows::{
    credentials,
    removal::{EndState, Outcome},
};
use strongroom_client::{
    Token, limits,
    proto::{
        CreateTokenRequest, ListTokensRequest, RenewTokenRequest, RevokeTokenRequest, Role,
        TokenMetadata, WhoAmIRequest, revoke_token_request::Target,
    },
};
use strongroom_operations::Reason;
use zeroize::Zeroizing;

use crate::{
    commands::{EXIT_SUCCESS, policy::print_success, user},
    connect::CommandSession,
    files::{self, FilePrivacy},
    names::{self, RoleArg},
    output::{CellTone, Output, list::ListPrinter, printable},
    progress::with_spinner,
    removal,
    result_files::ResultFiles,
    times::{span_seconds, time_text},
    views,
    workflows::ListPages,
};

#[derive(Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token; it is shown only once
    Create(CreateArgs),
    /// List tokens by id; the tokens themselves are never shown
    List(ListArgs),
    /// Replace your own token with a new one that nobody else has seen
    Renew(RenewArgs),
    /// Revoke a token, or all tokens of a role; they stop working at once
    Revoke(RevokeArgs),
}

#[derive(Args)]
#[command(after_help = "\
The person who created your token may have a copy of it. After this command, only you have a
token with your permissions. If the renewal needs a second person's approval, run the same
command again once it is approved.

Example:
  strongroom token renew --token-out my.token")]
pub(crate) struct RenewArgs {
    /// Write the new token to this new file, with mode 0600. Keep the old token until the command
    /// has succeeded
    #[arg(long, value_name = "FILE")]
    token_out: PathBuf,
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom token create --user orders --role policy --duration 90d --token-out orders.token
  strongroom token create --user ann --role auditor")]
pub(crate) struct CreateArgs {
    /// Name of the user; a user that does not exist is created
    #[arg(long = "user", value_name = "NAME")]
    principal: String,
    /// Fixed role of the token
    #[arg(long, value_name = "ROLE")]
    role: RoleArg,
    /// How long the token is valid, for example 12h or 90d [default: forever]
    #[arg(long = "duration", value_name = "SPAN", value_parser = span_seconds)]
    ttl: Option<u64>,
    /// Write the token to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
    /// If a user with this name was deleted, create a new one
    #[arg(long)]
    reuse_name: bool,
}

#[derive(Args)]
pub(crate) struct ListArgs {
    /// List all tokens of this user
    #[arg(long, value_name = "NAME", conflicts_with_all = ["marker", "limit"])]
    user: Option<String>,
    /// List all pages, not only the first
    #[arg(long, conflicts_with = "marker")]
    all: bool,
    /// Tokens per page, 1 to 1,000
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=limits::TOKENS_PAGE_MAX as i64))]
    limit: u32,
    /// Start after this marker, which the previous page printed
    #[arg(long, value_name = "MARKER", default_value = "")]
    marker: String,
}

#[derive(Args)]
#[group(required = true, multiple = true)]
pub(crate) struct RevokeArgs {
    /// Id of the token, as `token list` shows it
    #[arg(conflicts_with_all = ["role", "principal"])]
    token_id: Option<String>,
    /// Revoke the tokens of this user, and end all sessions that it began; with --role, only the
    /// tokens that have that role
    #[arg(long = "user", value_name = "NAME")]
    principal: Option<String>,
    /// Revoke every token issued so far for this role, except the one that you are using
    #[arg(long, value_name = "ROLE")]
    role: Option<RoleArg>,
}

/// Runs a subcommand of `strongroom token`.
pub(crate) async fn run(command: TokenCommand, session: CommandSession) -> anyhow::Result<u8> {
    match command {
        TokenCommand::Create(args) => create_token(args, &session).await?,
        TokenCommand::List(args) => list_tokens(args, &session).await?,
        TokenCommand::Renew(args) => renew_token(&args, &session).await?,
        TokenCommand::Revoke(RevokeArgs { principal: Some(name), role, .. }) => {
            return revoke_tokens_of_user(&name, role.map(Role::from), &session).await;
        }
        TokenCommand::Revoke(args) => revoke_tokens(args, &session).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// Runs `token create`: creates a token for a user, who is created too if new, and prints or stores
/// it.
async fn create_token(args: CreateArgs, session: &CommandSession) -> anyhow::Result<()> {
    let result_files =
        ResultFiles::open_and_test([(&args.token_out, FilePrivacy::Owner)], args.force.into())?;
    let output = session.output;
    let request = CreateTokenRequest {
        principal_name: args.principal,
        role: Role::from(args.role).into(),
        ttl_seconds: args.ttl.unwrap_or(0),
        reuse_name: args.reuse_name,
    };
    let call = credentials::create_token(session, request);
    let response = with_spinner(output, "creating a token", call).await?;
    let is_new = response.principal_created;
    let metadata = deliver_new_token(response, result_files, args.token_out.as_ref(), output)?;
    if is_new {
        note_new_user(session, &metadata).await;
        super::team::option::warn_of_prefix(session, &metadata.principal_name).await;
    }
    Ok(())
}

/// Writes a new token to its file, or prints it, and returns its metadata.
pub(super) fn deliver_new_token(
    created: strongroom_client::proto::CreateTokenResponse,
    result_files: ResultFiles<1>,
    file: Option<&PathBuf>,
    output: Output,
) -> anyhow::Result<TokenMetadata> {
    let token = Zeroizing::new(created.token);
    let metadata = created.metadata.context("the server sent no metadata of the token")?;
    let line = Zeroizing::new(format!("{}\n", *token));
    result_files
        .deliver([line.as_bytes()], output, "token", |[shown]| {
            print_created_token(output, shown.then_some(&token), file.filter(|_| !shown), &metadata)
        })
        .with_context(|| {
            format!("the token was created; if you did not get it, revoke {}", metadata.token_id)
        })?;
    Ok(metadata)
}

/// Prints a note that creating the token also created its user, so that a typo in the name does not
/// go unnoticed.
async fn note_new_user(session: &CommandSession, token: &TokenMetadata) {
    let name = &token.principal_name;
    let rights = match token.role() {
        Role::Administrator => "manage every key and all access",
        Role::User => "use every key",
        Role::Auditor => "read the audit log",
        _ => "do nothing until it gets a policy",
    };
    let end = if token.expires_ms == 0 { ", and the token never expires" } else { "" };
    eprintln!("note: there was no user {name}, so it was created. It can {rights}{end}.");
    if !crate::workflows::may_look_up(
        &session.client,
        &strongroom_client::proto::ListUsersRequest::default(),
    )
    .await
    {
        return;
    }
    let users = user::fetch_all_users(session, "", "").await.unwrap_or_default();
    let others =
        users.iter().map(|user| user.principal_name.as_str()).filter(|other| other != name);
    if let Some(similar) = strongroom_policy::nearest_name(name, others) {
        eprintln!(
            "note: if you meant the user {similar}, undo this with `strongroom user delete {name}`."
        );
    }
}

/// Replaces the caller's token with a new one that is generated locally.
///
/// The new token is first written to a file of its own, because the old one may be revoked even if
/// the response is lost. A second run reads it from there, because an approval applies only to that
/// token.
async fn renew_token(args: &RenewArgs, session: &CommandSession) -> anyhow::Result<()> {
    let (path, output) = (&args.token_out, session.output);
    anyhow::ensure!(
        !path.try_exists()?,
        "{} exists, and may have the token that you use now: choose another name",
        path.display()
    );
    let mut pending = path.clone().into_os_string();
    pending.push(".new");
    let pending = PathBuf::from(pending);
    let new_token = if pending.try_exists()? {
        files::read_secret_text(&pending)?.to_string()
    } else {
        let new = Token::generate();
        let line = Zeroizing::new(format!("{}\n", new.expose()));
        files::write(
            &pending,
            line.as_bytes(),
            FilePrivacy::Owner,
            files::OverwritePolicy::Refuse,
        )?;
        new.expose().to_owned()
    };
    let request = RenewTokenRequest { new_token };
    let response =
        with_spinner(output, "renewing the token", session.client.renew_token(request)).await;
    let waits = response.as_ref().is_err_and(|it| it.reason() == Reason::ApprovalRequired.text());
    let response = response.with_context(|| {
        let pending = pending.display();
        match waits {
            true => format!(
                "keep {pending} until a third person has approved, who is neither you nor your token's creator"
            ),
            false => format!(
                "the new token is in {pending}. If `strongroom --token-file {pending} whoami` works, the \
                 token was renewed; otherwise run this command again"
            ),
        }
    })?;
    std::fs::rename(&pending, path)
        .with_context(|| format!("the token was renewed, and is in {}", pending.display()))?;
    let metadata = response.metadata.context("the server sent no metadata of the token")?;
    print_created_token(output, None, Some(path), &metadata)
}

/// Prints a new token's metadata, with the token itself or the file that contains it.
fn print_created_token(
    output: Output,
    token: Option<&Zeroizing<String>>,
    token_file: Option<&PathBuf>,
    metadata: &TokenMetadata,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom token create` and `token renew`.
    #[derive(Serialize)]
    struct CreatedTokenView<'a> {
        /// The secret token, or `None` if it was written to a file.
        #[serde(skip_serializing_if = "Option::is_none")]
        token: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        token_file: Option<&'a PathBuf>,
        metadata: views::TokenMetadataView<'a>,
    }
    let token = token.map(|token| token.as_str());
    if output.is_json() {
        return output.json(&CreatedTokenView { token, token_file, metadata: metadata.into() });
    }
    if let Some(token) = token {
        output.print_text(Zeroizing::new(format!("token:      {token}")).as_str())?;
    }
    output.print_text(format!("token id:   {}", metadata.token_id))?;
    output.print_text(format!("principal:  {}", metadata.principal_name))?;
    output.print_text(format!("role:       {}", names::fixed_role_name(metadata.role)))?;
    output.print_text(format!("expires:    {}", time_text(metadata.expires_ms)))?;
    match token_file {
        Some(path) => eprintln!("The token is in {}.", path.display()),
        None => eprintln!("Keep the token: it is never shown again."),
    }
    Ok(())
}

async fn list_tokens(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let mut list = ListPrinter::new(output, "tokens", &TOKEN_TITLES);
    let mut marker = args.marker;
    loop {
        if let Some(name) = &args.user {
            let user = crate::workflows::fetch_principal(session, name).await?;
            let request = ListTokensRequest { limit: 1000, marker: String::new() };
            let mut pages = ListPages::new(session, "listing tokens", request);
            let is_of_user = |token: &TokenMetadata| token.principal_id == user.principal_id;
            while let Some(mut tokens) = pages.next_part(is_of_user).await? {
                tokens.sort_by_key(|token| std::cmp::Reverse(token.created_ms));
                print_token_page(&mut list, output, &tokens)?;
            }
            break;
        }
        let request = ListTokensRequest { limit: args.limit, marker };
        let page =
            with_spinner(output, "listing tokens", session.client.list_tokens(request)).await?;
        print_token_page(&mut list, output, &page.tokens)?;
        marker = page.next_marker;
        if !args.all || marker.is_empty() {
            break;
        }
    }
    list.finish_with(&serde_json::json!({ "next_marker": marker }))?;
    if !marker.is_empty() && !output.is_json() {
        eprintln!("There are more: use --all, or --marker {}", printable(&marker));
    }
    Ok(())
}

const TOKEN_TITLES: [&str; 6] = ["TOKEN ID", "PRINCIPAL", "ROLE", "CREATED", "EXPIRES", "VALID"];

/// Prints tokens as a table. The output must not be JSON.
pub(super) fn print_token_table(output: Output, tokens: &[TokenMetadata]) -> anyhow::Result<()> {
    let mut list = ListPrinter::new(output, "tokens", &TOKEN_TITLES);
    print_token_page(&mut list, output, tokens)?;
    list.finish()
}

fn print_token_page(
    list: &mut ListPrinter,
    output: Output,
    tokens: &[TokenMetadata],
) -> anyhow::Result<()> {
    list.print_page(tokens, views::TokenMetadataView::from, |token| {
        let valid = match token.valid {
            true => output.cell("yes", CellTone::Good),
            false => output.cell("no", CellTone::Bad),
        };
        [
            output.cell(&token.token_id, CellTone::Plain),
            output.cell(&token.principal_name, CellTone::Plain),
            output.cell(names::fixed_role_name(token.role), CellTone::Plain),
            output.cell(time_text(token.created_ms), CellTone::Plain),
            output.cell(time_text(token.expires_ms), CellTone::Plain),
            valid,
        ]
    })
}

/// Runs `token revoke`: revokes one token by its id, or all tokens of a fixed role.
async fn revoke_tokens(args: RevokeArgs, session: &CommandSession) -> anyhow::Result<()> {
    let (target, description) = match (args.token_id, args.role) {
        (Some(id), _) => (Target::TokenId(id.clone()), id),
        (None, Some(role)) => {
            let role = Role::from(role);
            let description =
                format!("all tokens of the role {}", names::fixed_role_name(role.into()));
            (Target::Role(role.into()), description)
        }
        (None, None) => anyhow::bail!("name a token, or a role with --role"),
    };
    let call = session.client.revoke_token(RevokeTokenRequest { target: Some(target) });
    with_spinner(session.output, "revoking", call).await?;
    print_success(session.output, format!("revoked: {description}"))
}

/// Runs `token revoke --user`. The exit code says whether the tokens and sessions have ended.
async fn revoke_tokens_of_user(
    name: &str,
    role: Option<Role>,
    session: &CommandSession,
) -> anyhow::Result<u8> {
    let user = crate::workflows::fetch_principal(session, name).await?;
    let call = credentials::revoke_tokens(session, &user, role);
    let revoked = with_spinner(session.output, "revoking", call).await?;
    session.output.print_text(match revoked.token_ids.as_slice() {
        [] => format!("{name} has no token"),
        ids => format!("revoked: {}", ids.join(", ")),
    })?;
    let mut problems = Vec::new();
    match revoked.has_ended_sessions {
        true => session.output.print_text(format!("the sessions that {name} began have ended"))?,
        false => problems.push(credentials::SESSIONS_NOT_ENDED.to_owned()),
    }
    if revoked.has_new_token {
        problems.push(format!(
            "{name} has got a new token meanwhile: after a theft, use `strongroom lock-out {name}`"
        ));
    }
    // An access key works as a token, too. If there is no other, the caller has meant that one.
    let end_state =
        revoked.token_ids.is_empty().then_some(EndState::NoCredentials { user: user.principal_id });
    let mut report = removal::check(session, end_state.as_ref()).await;
    if !problems.is_empty() {
        report.outcome = Outcome::NotReached;
    }
    removal::finish(session, &report, problems)
}

/// Runs `strongroom whoami`: prints the user, role and credential that the cluster sees for the
/// caller.
pub(crate) async fn whoami(session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom whoami`: the caller's identity as the cluster sees it.
    #[derive(Serialize)]
    struct WhoAmIView<'a> {
        principal_id: &'a str,
        principal_name: &'a str,
        /// The fixed role of the caller's credential, such as `administrator`.
        role: &'static str,
        token_id: &'a str,
        /// When the caller's credential expires, in Unix milliseconds, or 0 if it does not.
        expires_ms: u64,
        arn: &'a str,
        /// The name of the caller's session, if the caller has assumed an IAM role.
        #[serde(skip_serializing_if = "str::is_empty")]
        session_name: &'a str,
        #[serde(skip_serializing_if = "str::is_empty")]
        access_key_id: &'a str,
    }
    let output = session.output;
    let call = session.client.who_am_i(WhoAmIRequest {});
    let response = with_spinner(output, "asking", call).await?;
    if output.is_json() {
        output.json(&WhoAmIView {
            principal_id: &response.principal_id,
            principal_name: &response.principal_name,
            role: names::fixed_role_name(response.role),
            token_id: &response.token_id,
            expires_ms: response.expires_ms,
            arn: &response.arn,
            session_name: &response.session_name,
            access_key_id: &response.access_key_id,
        })?;
        return Ok(EXIT_SUCCESS);
    }
    let credentials = if !response.token_id.is_empty() {
        ("token id", response.token_id.as_str())
    } else if !response.access_key_id.is_empty() {
        ("access key id", response.access_key_id.as_str())
    } else {
        ("credentials", "client certificate")
    };
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    output.show(&output.key_value_table([
        ("principal", plain(&response.principal_name)),
        ("principal id", plain(&response.principal_id)),
        ("ARN", plain(&response.arn)),
        ("role", plain(names::fixed_role_name(response.role))),
        (credentials.0, plain(credentials.1)),
        ("expires", plain(&time_text(response.expires_ms))),
    ]))?;
    Ok(EXIT_SUCCESS)
}
