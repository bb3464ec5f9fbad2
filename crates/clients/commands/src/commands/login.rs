//! `strongroom login` and `strongroom logout`: sign in through an identity provider, and store the
//! session on this machine.

mod roles;

use anyhow::ensure;
use clap::Args;
use serde_json::json;
use strongroom_client::proto::WhoAmIRequest;
use strongroom_oidc::{LoginError, LoginPrompt, LoginTokens};

use self::roles::role_name;
use crate::{
    commands::{EXIT_SUCCESS, policy::print_success, role::parse_session_seconds},
    connect::CommandSession,
    environment::Environment,
    global_args::GlobalArgs,
    output::{Output, printable},
    settings::{ConnectionSettings, TokenSource},
    sign_in::{
        provider::{self, LoginProviderSettings, ProviderArgs, SignInFlow},
        store::{AwsCredentials, LoginStore, RefreshToken},
        terminal,
    },
    times::{time_text, unix_ms},
};

/// The minimum remaining lifetime of a session that is handed to AWS tools.
const REMAINING_MS_MIN: u64 = 60_000;
/// The remaining lifetime below which a session is renewed. In a session's last 15 minutes,
/// botocore requests credentials before every call.
const RENEW_BEFORE_EXPIRY_MS: u64 = 16 * 60_000;

#[derive(Args)]
#[command(after_help = "\
After you sign in, commands use the session unless you give them a token. The provider is
remembered for this cluster.

For AWS's tools, put this line into a profile of ~/.aws/config:
  credential_process = strongroom login --credential-process --role NAME")]
pub(crate) struct LoginArgs {
    #[command(flatten)]
    provider: ProviderArgs,
    /// Sign in with a device code, using a browser on any machine
    #[arg(long)]
    device: bool,
    /// Role to assume [default: choose among those that trust you]
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// How long a new session lasts [default: as long as the role allows]
    #[arg(long, value_name = "SPAN", value_parser = parse_session_seconds)]
    duration: Option<u32>,
    /// Print credentials for the AWS CLI and SDKs. Signs in only if the last session has ended
    #[arg(long)]
    credential_process: bool,
    /// Also print your claims, the roles that trust you, and a request id
    #[arg(long, conflicts_with = "credential_process")]
    explain: bool,
}

/// Runs `strongroom login`: signs in at an OIDC provider, assumes a role, and stores the session on
/// this machine.
pub(crate) async fn run(
    args: LoginArgs,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let open = |token| {
        CommandSession::new(
            ConnectionSettings { token, ..ConnectionSettings::load(global, environment)? },
            environment,
        )
    };
    let session = open(TokenSource::None)?;
    let output = session.output;
    let store = LoginStore::for_cluster(&session.settings, environment)?;
    let stored_provider = store.provider();
    let provider = args.provider.resolve(stored_provider.clone())?;

    // AWS tools start several processes at once. With the lock, one of them signs in and the others
    // reuse its session.
    let _lock = args.credential_process.then(|| store.lock()).transpose()?;
    if args.credential_process {
        let role = args.role.as_deref().map(role_name);
        if stored_provider.as_ref() == Some(&provider)
            && let Some((token_file, credentials)) = store.session(role)
        {
            let remaining_ms =
                fetch_session_remaining_ms(&open(TokenSource::File(token_file))?).await?;
            let is_valid = remaining_ms > REMAINING_MS_MIN;
            let would_last = args
                .duration
                .is_none_or(|seconds| u64::from(seconds) * 1000 > RENEW_BEFORE_EXPIRY_MS);
            if !is_valid || (remaining_ms < RENEW_BEFORE_EXPIRY_MS && would_last) {
                match renew_login_session(&args, &provider, &store, &session, environment).await {
                    Ok(Some(renewed)) => return output.json(&renewed).map(|()| EXIT_SUCCESS),
                    Ok(None) => {}
                    Err(error) => eprintln!(
                        "warning: the session was not renewed: {}",
                        printable(&format!("{error:#}"))
                    ),
                }
            }
            if is_valid {
                return output.json(&credentials).map(|()| EXIT_SUCCESS);
            }
        }
        ensure!(
            terminal::is_terminal_available()
                || (!args.device && provider::browser_program(environment).is_some()),
            "there is no valid session: run `strongroom login{}`",
            role.map(|role| format!(" --role {role}")).unwrap_or_default()
        );
    }

    let tokens = sign_in(&args, &provider, environment).await?;
    let (role, assumed) =
        roles::assume_role_with_id_token(&args, args.role.as_deref(), tokens.id, &session).await?;
    let credentials = AwsCredentials::new(&assumed)?;
    // A tool that names its own role must not change the role that the user's commands use.
    let is_current = !args.credential_process || args.role.is_none();
    let token_file = store.save(&provider, &role, &assumed.token, &credentials, is_current)?;
    if provider.keeps_refresh_token() && tokens.refresh.is_none() {
        eprintln!(
            "warning: the provider sent no refresh token, so the session will not be renewed"
        );
    }
    let refresh = tokens.refresh.filter(|_| provider.keeps_refresh_token());
    store.set_refresh_token(
        &role,
        refresh.map(|secret| RefreshToken { provider, secret, scope: tokens.scope }).as_ref(),
    )?;
    if args.credential_process {
        return output.json(&credentials).map(|()| EXIT_SUCCESS);
    }
    if ConnectionSettings::load(global, environment)?.token != TokenSource::None {
        eprintln!(
            "warning: commands still use the token of your profile or environment. Remove that setting, \
             or give --token-file {}",
            token_file.display()
        );
    }
    if output.is_json() {
        output.json(
            &json!({ "arn": assumed.arn, "expires_ms": assumed.expires_ms, "token_file": token_file }),
        )?;
    }
    output.print_text(format!(
        "session:  {}\nexpires:  {}",
        assumed.arn,
        time_text(assumed.expires_ms)
    ))?;
    Ok(EXIT_SUCCESS)
}

/// Signs the person in at the provider. If a wanted refresh token is missing, it asks once more, with
/// consent: some providers issue one only then, and others would show their form at every sign-in.
async fn sign_in(
    args: &LoginArgs,
    provider: &LoginProviderSettings,
    environment: &Environment,
) -> anyhow::Result<LoginTokens> {
    if args.device {
        return provider.sign_in(SignInFlow::DeviceCode, environment).await;
    }
    let tokens = provider.sign_in(SignInFlow::Browser(LoginPrompt::Usual), environment).await?;
    if tokens.refresh.is_some() || !provider.keeps_refresh_token() {
        return Ok(tokens);
    }
    terminal::print_to_terminal(
        "The provider sent no refresh token. It may need your consent for one.",
    );
    // The first sign-in is good for a session, whatever happens to the second.
    let consented = provider.sign_in(SignInFlow::Browser(LoginPrompt::Consent), environment).await;
    Ok(consented.unwrap_or(tokens))
}

/// Starts a new session with the stored refresh token, without user interaction. Returns `None` if
/// there is no refresh token.
async fn renew_login_session(
    args: &LoginArgs,
    provider: &LoginProviderSettings,
    store: &LoginStore,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<Option<AwsCredentials>> {
    let Some(role) = store.role(args.role.as_deref().map(role_name)) else { return Ok(None) };
    let Some(refresh) = store.refresh_token(&role) else { return Ok(None) };
    let tokens = refresh.provider.sign_in(SignInFlow::RefreshToken(&refresh), environment).await;
    if let Err(error) = &tokens
        && let Some(LoginError::Refused(_) | LoginError::Missing(_)) = error.downcast_ref()
    {
        store.set_refresh_token(&role, None)?;
    }
    let tokens = tokens?;
    // Store the new refresh token immediately, because the provider may accept each one only once.
    if let Some(secret) = tokens.refresh {
        store.set_refresh_token(&role, Some(&RefreshToken { secret, ..refresh }))?;
    }

    let (_, assumed) =
        roles::assume_role_with_id_token(args, Some(&role), tokens.id, session).await?;
    let credentials = AwsCredentials::new(&assumed)?;
    store.save(provider, &role, &assumed.token, &credentials, false)?;
    Ok(Some(credentials))
}

/// Returns the remaining lifetime of a session, or 0 if it is no longer valid. Asks the cluster,
/// because only it knows whether the session was revoked.
async fn fetch_session_remaining_ms(session: &CommandSession) -> anyhow::Result<u64> {
    match session.client.who_am_i(WhoAmIRequest {}).await {
        Err(error) if error.kind() == strongroom_client::ErrorKind::Unauthenticated => Ok(0),
        caller => Ok(caller?.expires_ms.saturating_sub(unix_ms())),
    }
}

/// Runs `strongroom logout`: deletes this machine's stored sessions of the cluster. Copies stay
/// valid until they expire.
pub(crate) fn logout(global: &GlobalArgs, environment: &Environment) -> anyhow::Result<u8> {
    let settings = ConnectionSettings::load(global, environment)?;
    LoginStore::for_cluster(&settings, environment)?.forget_sessions()?;
    let text = "This machine has no session of the cluster. Copies work until they expire.";
    print_success(Output::new(settings.format), text.to_owned()).map(|()| EXIT_SUCCESS)
}
