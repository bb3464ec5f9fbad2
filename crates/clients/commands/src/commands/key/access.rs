//! `strongroom key allow` and `key disallow`: give a user access to a key, and take it away.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use strongroom_admin_workflows::teams::{parse_team_name, require_prefix};
use strongroom_admin_workflows::{
    application, grants::GrantSelection, names::find_principal, results::GrantEffect,
    shell::shell_quote,
};
use strongroom_client::proto::GrantConstraints;
use strongroom_policy::{
    Team,
    limits::{GRANT_PAIRS_MAX, GRANT_VALUE_CHARS_MAX},
};

use crate::{
    commands::{
        EXIT_SUCCESS,
        access_key::AccessKeyFiles,
        grant,
        team::option::{TeamOption, warn_of_prefix},
    },
    connect::CommandSession,
    context,
    output::printable,
    progress::with_spinner,
    removal::EXIT_NOT_REACHED,
    workflows,
};

#[derive(Args)]
#[command(after_help = "\
A new name becomes a user with an access key, which works for clients of AWS KMS and as a token.
An existing user keeps its credentials and its other rights. The exit code is 3 if the grant is not
enough, for example because of a Deny.")]
pub(crate) struct AllowArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Name of the application or user, or role/NAME
    #[arg(long, value_name = "NAME")]
    user: String,
    /// Only this operation, such as Decrypt; may be repeated [default: every use of the key]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<String>,
    /// Only for encryption contexts with at least these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context_subset: Vec<(String, String)>,
    /// Write a new access key to a file of mode 0600, as a token, instead of showing it
    #[arg(long, value_name = "FILE", group = "file")]
    token_out: Option<PathBuf>,
    /// Write a new access key to FILE as variables for the SDKs of AWS, with endpoint and region, and the CA to FILE.ca.pem
    #[arg(long, value_name = "FILE", group = "file")]
    env_out: Option<PathBuf>,
    /// Replace that file if it exists
    #[arg(long, requires = "file")]
    force: bool,
    /// If a user with this name was deleted, create a new one
    #[arg(long)]
    reuse_name: bool,
    #[command(flatten)]
    team: TeamOption,
}

#[derive(Args)]
#[command(after_help = "\
This revokes the user's grants on the key. Other users of the key are not affected, and the user keeps its credentials.
The exit code is 3 if the user still has that access, for example by a policy, or if that can't be checked.
Data keys that it already fetched keep working.")]
pub(crate) struct DisallowArgs {
    /// Key id, alias, or ARN
    pub(super) key_id: String,
    /// Name of the application or user, or role/NAME
    #[arg(long, value_name = "NAME")]
    user: String,
    /// Take only this operation away, such as Decrypt; may be repeated [default: every operation]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<String>,
    /// Only the access that was given with these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context_subset: Vec<(String, String)>,
    /// Check that the user's name belongs to this team
    #[arg(long, value_name = "NAME", value_parser = parse_team_name)]
    team: Option<Team>,
}

/// Runs `key disallow`: takes operations out of a user's grants on a key.
pub(super) async fn disallow_key_access(
    args: DisallowArgs,
    session: &CommandSession,
) -> anyhow::Result<u8> {
    if let Some(team) = &args.team {
        require_prefix(team, args.user.trim_start_matches("role/")).map_err(anyhow::Error::msg)?;
    }
    let encryption_context_subset = context::to_map(&args.context_subset)?;
    let selection = GrantSelection {
        key_id: args.key_id,
        grantee: args.user,
        operations: args.operation,
        constraints: GrantConstraints { encryption_context_subset, ..<_>::default() },
        name: String::new(),
        retiring_principal: String::new(),
    };
    grant::revoke_selected(&selection, session).await
}

/// Runs `key allow`: gives a user a grant on a key, and creates the user with an access key if the
/// name is new.
pub(super) async fn allow_key_access(
    args: AllowArgs,
    session: &CommandSession,
) -> anyhow::Result<u8> {
    let output = session.output;
    let files = [("--env-out", &args.env_out), ("--token-out", &args.token_out)];
    let wanted_file = files.into_iter().find_map(|(flag, file)| Some((flag, file.as_ref()?)));
    let wants_file = wanted_file.is_some();
    if let Some((flag, file)) = wanted_file
        && find_principal(session, &args.user).await?.is_some()
    {
        // Fail before the grant is created: a failed command must not leave an existing user with
        // more rights.
        anyhow::bail!(
            "{0} already exists, so nothing was changed. Repeat this without {flag}. Its access \
             keys stay valid; for a further one, run `strongroom access-key create {0} {flag} {1}`",
            args.user,
            if file.exists() { "NEW-FILE".into() } else { shell_quote(&file.to_string_lossy()) }
        );
    }
    let team =
        args.team.validated_team(session, Some(args.user.trim_start_matches("role/"))).await?;
    let pairs = context::to_map(&args.context_subset)?;
    let is_short = |value: &String| value.chars().count() <= GRANT_VALUE_CHARS_MAX;
    anyhow::ensure!(
        pairs.len() <= GRANT_PAIRS_MAX && pairs.values().all(is_short),
        "--context-subset takes at most {GRANT_PAIRS_MAX} pairs, with values of at most \
         {GRANT_VALUE_CHARS_MAX} characters"
    );
    let constraints = (!pairs.is_empty())
        .then(|| GrantConstraints { encryption_context_subset: pairs, ..<_>::default() });
    let files =
        AccessKeyFiles { token_file: args.token_out, env_file: args.env_out, xks_file: None };
    let delivery = files.prepare(args.force.into(), session).await?;
    let key = workflows::describe_key(session, &args.key_id).await?;
    let operations = match args.operation.is_empty() {
        true => application::operations(&key).iter().map(ToString::to_string).collect(),
        false => args.operation,
    };
    let allowed = with_spinner(
        output,
        "giving access",
        application::allow_application(
            session,
            &key,
            &args.user,
            &operations,
            constraints,
            args.reuse_name,
            team,
        ),
    )
    .await?;
    warn_of_prefix(session, &args.user).await;
    let verb = match &allowed.effect {
        GrantEffect::Allows => "can use",
        GrantEffect::Unknown => "has a grant on",
        GrantEffect::Denied(reason) => {
            eprintln!("warning: the grant is not enough: {}", printable(reason));
            "has a grant on"
        }
    };
    let summary =
        printable(&format!("{} {verb} {} for: {}", args.user, args.key_id, operations.join(", ")));
    output.print_text(format!("{summary}\ngrant id:       {}", allowed.grant_id))?;
    match allowed.access_key {
        Some(access_key) => delivery.deliver(access_key, output),
        None if wants_file => anyhow::bail!(
            "the grant is in force, but the file was not written: somebody else has just created {0}",
            args.user
        ),
        None if output.is_json() => output.json(&json!({ "grant_id": allowed.grant_id })),
        None => {
            output.print_text("It existed before, and keeps its credentials and its other rights.")
        }
    }?;
    Ok(if matches!(allowed.effect, GrantEffect::Denied(_)) {
        EXIT_NOT_REACHED
    } else {
        EXIT_SUCCESS
    })
}
