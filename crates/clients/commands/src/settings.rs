//! The connection settings of a command. Each comes from a flag, or else the environment, the
//! profile or a default, in that order.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, bail};
use clap::ValueEnum as _;
use strongroom_client::Token;

use crate::{
    environment::Environment,
    files,
    global_args::GlobalArgs,
    output::Format,
    profile::{self, Profile},
};

/// The default timeout of a request, in seconds.
const TIMEOUT_DEFAULT_SECONDS: f64 = 10.0;
/// The command line's default timeout for requests that generate an RSA key, which takes longer
/// than others.
const RSA_TIMEOUT_DEFAULT_SECONDS: f64 = (strongroom_base::limits::DEADLINE_RSA_MS / 1000) as f64;
/// The longest deadline that the cluster honours, in seconds.
const TIMEOUT_MAX_SECONDS: f64 = 60.0;
/// The default address, which is that of a node on this machine.
pub(crate) const ADDRESS_DEFAULT: &str = "127.0.0.1:7400";

/// Where a command reads the caller's token from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TokenSource {
    File(PathBuf),
    Environment,
    None,
}

/// The connection settings of a command, combined from flags, the environment and the profile.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSettings {
    /// The `HOST:PORT` addresses of the nodes or fronts that the command calls.
    pub(crate) addresses: Vec<String>,
    /// `false` if `addresses` is only the default.
    pub(crate) is_address_given: bool,
    /// The file with the CA certificate by which the command verifies the nodes.
    pub(crate) ca: Option<PathBuf>,
    /// The paths of the client certificate and its private key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// Where the command reads the caller's token from, if it has one.
    pub(crate) token: TokenSource,
    /// The timeout of one request to the cluster.
    pub(crate) timeout: Duration,
    /// The timeout of requests that generate an RSA key. It is longer than `timeout`, unless the
    /// user set a timeout.
    pub(crate) rsa_timeout: Duration,
    /// Whether the command prints tables or JSON.
    pub(crate) format: Format,
}

/// Returns the addresses from `--address`, or else from `STRONGROOM_ADDRESS`. The result is empty
/// if neither is set.
pub(crate) fn given_addresses(global: &GlobalArgs, environment: &Environment) -> Vec<String> {
    if !global.address.is_empty() {
        return global.address.clone();
    }
    let split = |text: &str| text.split(',').map(|part| part.trim().to_owned()).collect();
    environment.var("STRONGROOM_ADDRESS").map(split).unwrap_or_default()
}

impl ConnectionSettings {
    /// Reads the profile file, and combines it with the flags and the environment.
    pub(crate) fn load(global: &GlobalArgs, environment: &Environment) -> anyhow::Result<Self> {
        let is_left_over = |name: &&str| {
            *name == EXPORTED_PROFILE
                && !profile::load_all_profiles(environment).iter().any(|(own, _)| own == name)
        };
        let exported = environment.var("STRONGROOM_PROFILE").filter(|name| !is_left_over(name));
        let requested_name = global.profile.as_deref().or(exported);
        let profile = profile::load_profile(requested_name, environment)?;
        Self::resolve(global, environment, profile)
    }

    /// Takes each setting from its flag, or else from the environment, the profile or a default.
    fn resolve(
        global: &GlobalArgs,
        environment: &Environment,
        profile: Profile,
    ) -> anyhow::Result<Self> {
        let addresses = Some(given_addresses(global, environment))
            .filter(|list| !list.is_empty())
            .or(Some(profile.address).filter(|list| !list.is_empty()));
        let path = |flag: &Option<PathBuf>, variable: &str, profile: Option<PathBuf>| match flag {
            Some(path) => anyhow::Ok(Some(path.clone())),
            None => Ok(environment.file(variable)?.or(profile)),
        };
        let cert = path(&global.cert, "STRONGROOM_CERT", profile.cert)?;
        let key = path(&global.key, "STRONGROOM_KEY", profile.key)?;
        let identity = match (cert, key) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            (Some(_), None) => bail!("a certificate needs its private key: give --key too"),
            (None, Some(_)) => bail!(
                "--key is the private key of a certificate, and needs --cert; a key of the cluster is --key-id"
            ),
        };
        Ok(Self {
            is_address_given: addresses.is_some(),
            addresses: addresses.unwrap_or_else(|| vec![ADDRESS_DEFAULT.to_owned()]),
            ca: path(&global.ca, "STRONGROOM_CA", profile.ca)?,
            identity,
            token: token_source(global, environment, profile.token_file)?,
            timeout: resolve_request_timeout(global, environment, profile.timeout)?,
            rsa_timeout: resolve_request_timeout(
                global,
                environment,
                profile.timeout.or(Some(RSA_TIMEOUT_DEFAULT_SECONDS)),
            )?,
            format: requested_output_format(global, environment)?
                .or(profile.output)
                .unwrap_or_default(),
        })
    }

    /// Reads the token from its file or variable, or returns `None` if none is configured.
    pub(crate) fn read_token(&self, environment: &Environment) -> anyhow::Result<Option<Token>> {
        let token = match &self.token {
            TokenSource::None => return Ok(None),
            TokenSource::Environment => {
                let text = environment.var("STRONGROOM_TOKEN").unwrap_or_default();
                Token::new(text).context("in STRONGROOM_TOKEN")?
            }
            TokenSource::File(path) => {
                let text = files::read_secret_text(path)?;
                Token::new(&text).with_context(|| format!("in {}", path.display()))?
            }
        };
        Ok(Some(token))
    }
}

/// Chooses the token's source. The command line takes priority over the environment, which takes
/// priority over the profile.
fn token_source(
    global: &GlobalArgs,
    environment: &Environment,
    profile: Option<PathBuf>,
) -> anyhow::Result<TokenSource> {
    Ok(if let Some(path) = &global.token_file {
        TokenSource::File(path.clone())
    } else if environment.var("STRONGROOM_TOKEN").is_some() {
        TokenSource::Environment
    } else {
        let path = environment.file("STRONGROOM_TOKEN_FILE")?.or(profile);
        path.map_or(TokenSource::None, TokenSource::File)
    })
}

/// Takes the timeout from `--timeout`, `STRONGROOM_TIMEOUT`, the profile or the default, and checks
/// its range.
pub(crate) fn resolve_request_timeout(
    global: &GlobalArgs,
    environment: &Environment,
    profile: Option<f64>,
) -> anyhow::Result<Duration> {
    let variable = environment
        .var("STRONGROOM_TIMEOUT")
        .map(|text| text.parse::<f64>().context("STRONGROOM_TIMEOUT is not a number of seconds"))
        .transpose()?;
    let seconds = global.timeout.or(variable).or(profile).unwrap_or(TIMEOUT_DEFAULT_SECONDS);
    if !(0.01..=TIMEOUT_MAX_SECONDS).contains(&seconds) {
        bail!("the timeout must be from 0.01 to {TIMEOUT_MAX_SECONDS} seconds");
    }
    Ok(Duration::from_secs_f64(seconds))
}

/// Returns the output format from the command's flags or else `STRONGROOM_OUTPUT`, or `None` if
/// neither sets it.
fn requested_output_format(
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<Option<Format>> {
    let parse = |text: &str| {
        Format::from_str(text, true)
            .map_err(|_| anyhow::anyhow!("STRONGROOM_OUTPUT must be table or json"))
    };
    match global.output {
        Some(format) => Ok(Some(format)),
        None => environment.var("STRONGROOM_OUTPUT").map(parse).transpose(),
    }
}

/// Returns the output format from the flags or the environment alone. It is used for errors before
/// a profile is read, and by commands that read none.
pub(crate) fn format_before_profile(global: &GlobalArgs, environment: &Environment) -> Format {
    requested_output_format(global, environment).ok().flatten().unwrap_or_default()
}

/// The profile that the variables exported by a development server select. The variable outlives a
/// switch to another profile file, so it is ignored if the file has no such profile.
pub const EXPORTED_PROFILE: &str = "strongroom-dev";

#[cfg(test)]
mod tests {
    use super::*;

    fn profile() -> Profile {
        Profile {
            address: vec!["profile:1".to_owned()],
            ca: Some("profile-ca".into()),
            token_file: Some("profile-token".into()),
            timeout: Some(3.0),
            output: Some(Format::Json),
            ..Profile::default()
        }
    }

    const VARIABLES: [(&str, &str); 5] = [
        ("STRONGROOM_ADDRESS", "env:1, env:2"),
        ("STRONGROOM_CA", "env-ca"),
        ("STRONGROOM_TOKEN_FILE", "env-token"),
        ("STRONGROOM_TIMEOUT", "2"),
        ("STRONGROOM_OUTPUT", "TABLE"),
    ];

    fn flags() -> GlobalArgs {
        GlobalArgs {
            address: vec!["flag:1".to_owned()],
            ca: Some("flag-ca".into()),
            token_file: Some("flag-token".into()),
            timeout: Some(1.0),
            output: Some(Format::Json),
            ..GlobalArgs::default()
        }
    }

    fn resolve(
        flags: &GlobalArgs,
        variables: &[(&str, &str)],
        profile: Profile,
    ) -> ConnectionSettings {
        ConnectionSettings::resolve(flags, &Environment::of(variables), profile).unwrap()
    }

    #[test]
    fn a_certificate_without_its_key_is_refused() {
        let flags = GlobalArgs { cert: Some("c".into()), ..GlobalArgs::default() };
        let environment = Environment::of(&[]);
        assert!(ConnectionSettings::resolve(&flags, &environment, Profile::default()).is_err());
        let environment = Environment::of(&[("STRONGROOM_KEY", "k")]);
        let settings =
            ConnectionSettings::resolve(&flags, &environment, Profile::default()).unwrap();
        assert_eq!(settings.identity, Some(("c".into(), "k".into())));
    }

    #[test]
    fn a_timeout_out_of_bounds_is_refused() {
        for seconds in [0.0, -1.0, 61.0, f64::NAN] {
            let flags = GlobalArgs { timeout: Some(seconds), ..GlobalArgs::default() };
            let settings =
                ConnectionSettings::resolve(&flags, &Environment::of(&[]), Profile::default());
            assert!(settings.is_err(), "{seconds}");
        }
    }

    #[test]
    fn flag_beats_environment_beats_profile_beats_default() {
        let flag = resolve(&flags(), &VARIABLES, profile());
        assert_eq!(flag.addresses, ["flag:1"]);
        assert_eq!(flag.ca, Some("flag-ca".into()));
        assert_eq!(flag.token, TokenSource::File("flag-token".into()));
        assert_eq!((flag.timeout.as_secs(), flag.format), (1, Format::Json));

        let variable = resolve(&GlobalArgs::default(), &VARIABLES, profile());
        assert_eq!(variable.addresses, ["env:1", "env:2"]);
        assert_eq!(variable.ca, Some("env-ca".into()));
        assert_eq!(variable.token, TokenSource::File("env-token".into()));
        assert_eq!((variable.timeout.as_secs(), variable.format), (2, Format::Table));

        let of_profile = resolve(&GlobalArgs::default(), &[], profile());
        assert_eq!(of_profile.addresses, ["profile:1"]);
        assert_eq!(of_profile.token, TokenSource::File("profile-token".into()));
        assert_eq!((of_profile.timeout.as_secs(), of_profile.format), (3, Format::Json));

        let default = resolve(&GlobalArgs::default(), &[], Profile::default());
        assert_eq!(default.addresses, [ADDRESS_DEFAULT]);
        assert_eq!(default.token, TokenSource::None);
        assert_eq!((default.timeout.as_secs(), default.format), (10, Format::Table));
    }

    #[test]
    fn a_token_in_the_environment_beats_the_profile_and_not_the_flag() {
        let variables = [("STRONGROOM_TOKEN", "srt_x")];
        let settings = resolve(&GlobalArgs::default(), &variables, profile());
        assert_eq!(settings.token, TokenSource::Environment);
        let settings = resolve(&flags(), &variables, profile());
        assert_eq!(settings.token, TokenSource::File("flag-token".into()));
    }

    #[test]
    fn a_secret_in_place_of_a_path_is_refused_and_not_repeated() {
        let token = format!("srt_{}", "Canary".repeat(8));
        let pem = "-----BEGIN PRIVATE KEY-----\nCanary\n-----END PRIVATE KEY-----";
        for (name, value) in [("STRONGROOM_TOKEN_FILE", token.as_str()), ("STRONGROOM_KEY", pem)] {
            let environment = Environment::of(&[(name, value)]);
            let settings = ConnectionSettings::resolve(
                &GlobalArgs::default(),
                &environment,
                Profile::default(),
            );
            let problem = format!("{:#}", settings.unwrap_err());
            assert!(problem.starts_with(name) && !problem.contains("Canary"), "{problem}");
        }
    }

    #[test]
    fn an_empty_variable_counts_as_not_set() {
        let settings =
            resolve(&GlobalArgs::default(), &[("STRONGROOM_ADDRESS", "")], Profile::default());
        assert_eq!(settings.addresses, [ADDRESS_DEFAULT]);
    }
}
