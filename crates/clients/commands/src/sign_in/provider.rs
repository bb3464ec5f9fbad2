//! Obtains an ID token from an OIDC identity provider.

use std::{
    path::{self, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};
use strongroom_oidc::{
    LoginAttempt, LoginClient, LoginEndpoints, LoginPrompt, LoginTokens, ProviderLocation,
    RedirectListener,
};

use super::terminal::print_to_terminal;
use crate::{
    environment::Environment,
    files::{self, read_pem},
    output::printable,
};

/// How long `strongroom login` waits for the user to sign in at the identity provider.
const BROWSER_SIGN_IN_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Args)]
pub(crate) struct ProviderArgs {
    /// URL of the identity provider
    #[arg(long, value_name = "URL", requires = "client_id")]
    issuer: Option<String>,
    /// Client id of this program at the provider; it must be one of the provider's audiences in the
    /// cluster
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File with the client secret, if the provider requires one
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// CA certificate of the provider [default: those of this machine]
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// Additional scope to request, such as groups
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    scope: Option<Vec<String>>,
    /// Local port that the provider redirects the browser to [default: any free one]
    #[arg(long, conflicts_with = "device")]
    port: Option<u16>,
    /// URI that the provider redirects the browser to, such as http://localhost
    /// [default: http://127.0.0.1/callback]
    #[arg(long, value_name = "URI", conflicts_with_all = ["device", "port"])]
    #[allow(rustdoc::bare_urls, reason = "it is a help text")]
    redirect_uri: Option<String>,
}

/// The settings for signing in at an identity provider, which are remembered for each cluster.
#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
pub(crate) struct LoginProviderSettings {
    /// The URL of the OIDC identity provider.
    issuer: String,
    /// The OAuth client id under which `strongroom login` is registered at the provider.
    client_id: String,
    /// The file with the OAuth client secret, if the provider needs one.
    client_secret_file: Option<PathBuf>,
    /// The file with CA certificates by which the identity provider's TLS certificate is verified.
    ca: Option<PathBuf>,
    /// The OAuth scopes from `--scope` to request at sign-in, such as `groups` or `offline_access`.
    scopes: Vec<String>,
    /// The local port to which the provider redirects the browser after sign-in, or 0 for any free
    /// port.
    port: u16,
    /// The OAuth redirect URI, if it is not `http://127.0.0.1:PORT/callback`.
    redirect_uri: Option<String>,
}

/// The OAuth flow by which an ID token is obtained.
#[derive(Clone, Copy)]
pub(crate) enum SignInFlow<'a> {
    Browser(LoginPrompt),
    DeviceCode,
    RefreshToken(&'a super::store::RefreshToken),
}

impl ProviderArgs {
    /// Combines the flags with the provider of the `last` sign-in. If `--issuer` is given, the
    /// earlier settings are ignored.
    pub(crate) fn resolve(
        &self,
        last: Option<LoginProviderSettings>,
    ) -> anyhow::Result<LoginProviderSettings> {
        let base = match &self.issuer {
            Some(issuer) => {
                LoginProviderSettings { issuer: issuer.clone(), ..LoginProviderSettings::default() }
            }
            None => {
                last.context("the first sign-in to a cluster needs --issuer and --client-id")?
            }
        };
        ensure!(base.issuer.starts_with("https://"), "--issuer must begin with https://");
        let absolute = |file: &Option<PathBuf>| file.as_ref().map(path::absolute).transpose();
        Ok(LoginProviderSettings {
            issuer: base.issuer,
            client_id: self.client_id.clone().unwrap_or(base.client_id),
            client_secret_file: absolute(&self.client_secret_file)?.or(base.client_secret_file),
            ca: absolute(&self.provider_ca)?.or(base.ca),
            scopes: self.scope.clone().unwrap_or(base.scopes),
            port: self.port.unwrap_or(base.port),
            redirect_uri: self
                .redirect_uri
                .clone()
                .or(base.redirect_uri.filter(|_| self.port.is_none())),
        })
    }
}

impl LoginProviderSettings {
    /// Returns whether the user requested the scope `offline_access`. A refresh token outlives
    /// sessions, so it is stored only then.
    pub(crate) fn keeps_refresh_token(&self) -> bool {
        self.scopes
            .iter()
            .flat_map(|scopes| scopes.split(' '))
            .any(|scope| scope == "offline_access")
    }

    /// Obtains an ID token from the OIDC provider: in a browser, with a device code, or with a
    /// refresh token.
    pub(crate) async fn sign_in(
        &self,
        flow: SignInFlow<'_>,
        environment: &Environment,
    ) -> anyhow::Result<LoginTokens> {
        let ca = self.ca.as_deref().map(read_pem).transpose()?.unwrap_or_default();
        let ca = strongroom_files::text::decode(&ca).context("--provider-ca must be PEM")?;
        let secret = self
            .client_secret_file
            .as_deref()
            .map(files::read_secret_text)
            .transpose()?
            .unwrap_or_default();
        let login = LoginClient {
            source: ProviderLocation { issuer: &self.issuer, ca: &ca },
            client_id: &self.client_id,
            client_secret: &secret,
            redirect_uri: "",
            scopes: &self.scopes.join(" "),
        };
        let endpoints = LoginEndpoints::discover(login.source)
            .await
            .context("check --issuer and --provider-ca")?;
        let tokens = match flow {
            SignInFlow::RefreshToken(token) => {
                return Ok(login
                    .refresh(&endpoints, &token.secret, token.scope.as_deref())
                    .await?);
            }
            SignInFlow::DeviceCode => {
                let code = login.start_device_login(&endpoints, random_oauth_value()?).await?;
                print_to_terminal(&format!(
                    "Open this page, and enter or confirm the code {}:\n  {}",
                    printable(&code.user_code),
                    printable(&code.address)
                ));
                login.poll_device_login(&endpoints, &code).await?
            }
            SignInFlow::Browser(prompt) => {
                self.sign_in_with_browser(login, &endpoints, prompt, environment).await?
            }
        };
        Ok(LoginTokens { scope: tokens.scope.or_else(|| Some(login.scope())), ..tokens })
    }

    /// Sends a browser to the provider, and redeems the code with which it comes back.
    async fn sign_in_with_browser(
        &self,
        login: LoginClient<'_>,
        endpoints: &LoginEndpoints,
        prompt: LoginPrompt,
        environment: &Environment,
    ) -> anyhow::Result<LoginTokens> {
        let uri = self
            .redirect_uri
            .clone()
            .unwrap_or_else(|| format!("http://127.0.0.1:{}/callback", self.port));
        let loopback = RedirectListener::listen(&uri)
            .await
            .with_context(|| format!("can't listen at {uri}"))?;
        let login = LoginClient { redirect_uri: &loopback.redirect_uri, ..login };
        let attempt = LoginAttempt {
            state: random_oauth_value()?,
            nonce: random_oauth_value()?,
            verifier: random_oauth_value()?,
        };
        open_in_browser(&login.authorization_url(endpoints, &attempt, prompt), environment);
        let redirect = tokio::time::timeout(
            BROWSER_SIGN_IN_TIMEOUT,
            loopback.wait_for_redirect(&attempt.state),
        )
        .await;
        let parameters = redirect.context("nobody signed in within ten minutes")??;
        let Some(code) = parameters.get("code") else {
            let refusal = parameters.get("error_description").or(parameters.get("error"));
            bail!(
                "the identity provider refused: {}",
                refusal.map_or("it sent no code", String::as_str)
            );
        };
        Ok(login.redeem(endpoints, code, &attempt).await?)
    }
}

/// Returns the program that opens a web page, if this machine has one.
pub(crate) fn browser_program(environment: &Environment) -> Option<&str> {
    let desktop = environment.var("DISPLAY").or(environment.var("WAYLAND_DISPLAY"));
    let usual = if cfg!(target_os = "macos") { Some("open") } else { desktop.map(|_| "xdg-open") };
    environment.var("BROWSER").or(usual)
}

/// Prints the identity provider's sign-in URL, and opens it in a browser if this machine has one.
fn open_in_browser(address: &str, environment: &Environment) {
    print_to_terminal(&format!(
        "Sign in with a browser on this machine, or use --device:\n  {}",
        printable(address)
    ));
    let Some(program) = browser_program(environment) else { return };
    // Detach the browser from our output, or AWS tools would wait until it exits.
    let started = Command::new(program)
        .arg(address)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    if let Err(error) = started {
        print_to_terminal(&format!("warning: can't start {program}: {error}"));
    }
}

/// Returns 32 random bytes in base64url, for the state, nonce or PKCE verifier of an OIDC sign-in.
fn random_oauth_value() -> anyhow::Result<String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(anyhow::Error::msg)?;
    Ok(BASE64URL_NOPAD.encode(&bytes))
}
