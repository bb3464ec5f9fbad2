//! `strongroom login` and `strongroom logout`.

mod provider;
mod store;
mod terminal;

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::json;
use strongroom_admin_workflows::{names, review};
use strongroom_client::proto::{AssumableRole, AssumeRoleWithWebIdentityRequest, WhoAmIRequest};

use self::{
    provider::{Provider, ProviderArgs},
    store::{AwsCredentials, Store},
};
use crate::{
    args::GlobalArgs,
    commands::{DONE, policy::finished, role::seconds},
    connect::Session,
    output::{Output, printable},
    settings::{Environment, Settings, TokenSource},
    times::{time_text, unix_ms},
};

/// A session that ends sooner is not handed to AWS's tools.
const REMAINING_MS_MIN: u64 = 60_000;

#[derive(Args)]
#[command(after_help = "\
Commands that are given no token then use the session. The provider is remembered for this cluster.

For AWS's tools, put this line into a profile of ~/.aws/config:
  credential_process = strongroom login --credential-process --role NAME")]
pub(crate) struct LoginArgs {
    #[command(flatten)]
    provider: ProviderArgs,
    /// Sign in with a code, in a browser on any machine
    #[arg(long)]
    device: bool,
    /// The role [default: choose among those that trust you]
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// How long a new session lasts [default: as long as the role allows]
    #[arg(long, value_name = "SPAN", value_parser = seconds)]
    duration: Option<u32>,
    /// Print credentials for AWS's tools. Signs in only if the last session has ended
    #[arg(long)]
    credential_process: bool,
}

pub(crate) async fn run(
    args: LoginArgs,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let open = |token| {
        Session::new(Settings { token, ..Settings::load(global, environment)? }, environment)
    };
    let session = open(TokenSource::None)?;
    let output = session.output;
    let store = Store::of(&session.settings, environment)?;
    let known = store.provider();
    let provider = args.provider.or(known.clone())?;

    // AWS's tools start several processes at once. One signs in, and the others get its session.
    let _lock = args.credential_process.then(|| store.lock()).transpose()?;
    if args.credential_process {
        let role = args.role.as_deref().map(role_name);
        if known.as_ref() == Some(&provider)
            && let Some((token_file, credentials)) = store.session(role)
            && is_valid(&open(TokenSource::File(token_file))?).await?
        {
            return output.json(&credentials).map(|()| DONE);
        }
        ensure!(
            terminal::is_there() || (!args.device && provider::browser(environment).is_some()),
            "there is no valid session: run `strongroom login{}`",
            role.map(|role| format!(" --role {role}")).unwrap_or_default()
        );
    }

    let (role, begun) = begin(&args, &provider, &session, environment).await?;
    let credentials = AwsCredentials::new(&begun)?;
    // A tool that names its role must not change the one of the person's commands.
    let is_current = !args.credential_process || args.role.is_none();
    let token_file = store.save(&provider, &role, &begun.token, &credentials, is_current)?;
    if args.credential_process {
        return output.json(&credentials).map(|()| DONE);
    }
    if Settings::load(global, environment)?.token != TokenSource::None {
        eprintln!(
            "warning: commands still use the token of your profile or environment. Remove that setting, \
             or give --token-file {}",
            token_file.display()
        );
    }
    if output.is_json() {
        output.json(
            &json!({ "arn": begun.arn, "expires_ms": begun.expires_ms, "token_file": token_file }),
        )?;
    }
    output.say(format!("session:  {}\nexpires:  {}", begun.arn, time_text(begun.expires_ms)))?;
    Ok(DONE)
}

async fn begin(
    args: &LoginArgs,
    provider: &Provider,
    session: &Session,
    environment: &Environment,
) -> anyhow::Result<(String, strongroom_client::proto::AssumeRoleResponse)> {
    let token = provider.sign_in(args.device, environment).await?;
    let session_name = strongroom_oidc::session_name(&token);
    let roles = review::assumable_roles(session, &token, &session_name).await?;
    ensure!(
        !roles.is_empty(),
        "no role trusts {session_name}. If roles depend on groups, the provider may need --scope groups"
    );
    let role = choose(&roles, args.role.as_deref())?;
    let request = AssumeRoleWithWebIdentityRequest {
        role: role.arn.clone(),
        session_name,
        web_identity_token: token,
        duration_seconds: args.duration.unwrap_or(role.max_session_seconds),
        ..<_>::default()
    };
    Ok((
        role_name(&role.arn).to_owned(),
        session.client.assume_role_with_web_identity(request).await?,
    ))
}

/// Of a name, `role/NAME`, or an ARN.
fn role_name(role: &str) -> &str {
    role.rsplit('/').next().unwrap_or(role)
}

fn choose<'a>(
    roles: &'a [AssumableRole],
    wanted: Option<&str>,
) -> anyhow::Result<&'a AssumableRole> {
    let offered = roles.iter().map(|role| role_name(&role.arn)).collect::<Vec<_>>().join(", ");
    let named = |name: &str| {
        let is_meant = |role: &&AssumableRole| {
            [&role.arn, &names::principal(&role.arn), role_name(&role.arn)].contains(&name)
        };
        roles
            .iter()
            .find(is_meant)
            .with_context(|| format!("{name} is none of the roles that trust you: {offered}"))
    };
    match (wanted, roles) {
        (Some(name), _) => named(name),
        (None, [only]) => Ok(only),
        (None, _) if terminal::is_there() => {
            for (number, role) in (1..).zip(roles) {
                terminal::tell(&printable(&format!(
                    "{number:3}  {:24}  {}",
                    role_name(&role.arn),
                    role.description
                )));
            }
            let answer = terminal::ask("Which role? ")?;
            let numbered =
                answer.parse::<usize>().ok().and_then(|number| roles.get(number.checked_sub(1)?));
            numbered.map_or_else(|| named(&answer), Ok)
        }
        (None, _) => bail!("several roles trust you: give --role with one of {offered}"),
    }
}

/// Only the cluster knows whether a session was revoked.
async fn is_valid(session: &Session) -> anyhow::Result<bool> {
    match session.client.who_am_i(WhoAmIRequest {}).await {
        Err(error) if error.kind() == strongroom_client::ErrorKind::Unauthenticated => Ok(false),
        caller => Ok(caller?.expires_ms > unix_ms() + REMAINING_MS_MIN),
    }
}

/// The token of the last sign-in to this cluster.
pub(crate) fn token_file(settings: &Settings, environment: &Environment) -> Option<PathBuf> {
    Some(Store::of(settings, environment).ok()?.session(None)?.0)
}

pub(crate) fn logout(global: &GlobalArgs, environment: &Environment) -> anyhow::Result<u8> {
    let settings = Settings::load(global, environment)?;
    Store::of(&settings, environment)?.forget_sessions()?;
    let text = "This machine has no session of the cluster. Copies work until they expire.";
    finished(Output::new(settings.format), text.to_owned()).map(|()| DONE)
}
