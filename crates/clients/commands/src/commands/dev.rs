//! The arguments of `strongroom dev`. The `server` crate runs the command.

use std::{
    ffi::OsStr,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use clap::{
    Arg, Args, Command,
    builder::{BoolishValueParser, FalseyValueParser, TypedValueParser},
    parser::ValueSource,
};
use strongroom_base::{AccountId, Region};

#[derive(Args)]
#[command(after_help = "\
The share is stored beside the data: anyone who can read the directory can read every key. Use this
only for trials and tests.

Examples:
  strongroom dev
  strongroom dev --emulator                    in place of LocalStack, at http://localhost:4566
  strongroom dev --s3                          with an S3 gateway that encrypts
  strongroom dev --apply keys.toml             with the keys that your tests expect
  strongroom dev --dir ~/.strongroom-dev       keeps the keys for the next start")]
pub struct DevArgs {
    /// Stand in for AWS in tests: KMS, STS, IAM and S3 by plain HTTP, with any credentials
    #[arg(long, env = EMULATOR_VARIABLE, value_parser = BoolishValueParser::new())]
    pub emulator: bool,
    /// Keep everything in this directory [default: a temporary one, removed at the end]
    #[arg(long, value_name = "DIR", env = "STRONGROOM_DEV_DIR")]
    pub dir: Option<PathBuf>,
    /// Address for callers; port 0 picks a free port. An emulator's default port is 4566
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7400", env = "STRONGROOM_DEV_LISTEN", value_parser = ListenAddressParser)]
    pub listen: DevListenAddress,
    /// Address for metrics and health. If the default port is taken, or with port 0, a free one is used
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7402", env = "STRONGROOM_DEV_MONITOR", value_parser = ListenAddressParser)]
    pub monitor: DevListenAddress,
    /// A further host name or IP address by which callers reach it, such as that of a container. May be repeated
    #[arg(long, value_name = "HOST", value_delimiter = ',', env = "STRONGROOM_DEV_HOST")]
    pub host: Vec<String>,
    /// Copy the CA's certificate to this file, which every user can read
    #[arg(long, value_name = "FILE", env = "STRONGROOM_DEV_CA_OUT")]
    pub ca_out: Option<PathBuf>,
    /// Apply this file, as `strongroom apply` does. Here its keys may have a fixed `id` and `material`
    #[arg(long, value_name = "FILE", env = "STRONGROOM_DEV_APPLY")]
    pub apply: Option<PathBuf>,
    /// Recreate deleted users and roles that the --apply file names
    #[arg(long,  env = "STRONGROOM_DEV_REUSE_NAME", value_parser = BoolishValueParser::new())]
    pub reuse_name: bool,
    /// Region in ARNs and signatures [default: that of --dir, or local. For an emulator: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_DEV_REGION", value_parser = parse_region)]
    pub region: Option<Region>,
    /// Further regions of an emulator, separated by commas, for multi-Region keys
    #[arg(long, value_name = "NAMES", value_delimiter = ',', env = "STRONGROOM_DEV_REGIONS", value_parser = parse_region)]
    pub regions: Vec<Region>,
    /// Account in ARNs, twelve digits [default: that of --dir, or 000000000000]
    #[arg(long, value_name = "ID", env = "STRONGROOM_DEV_ACCOUNT")]
    pub account: Option<AccountId>,
    /// A fixed id for the access key, such as AKIAIOSFODNN7EXAMPLE [default: a random one]
    #[arg(
        long,
        value_name = "ID",
        requires = "secret_access_key",
        env = "STRONGROOM_DEV_ACCESS_KEY_ID"
    )]
    pub access_key_id: Option<String>,
    /// Its secret: 40 letters, digits, + or /
    #[arg(
        long,
        value_name = "SECRET",
        requires = "access_key_id",
        env = "STRONGROOM_DEV_SECRET_ACCESS_KEY",
        hide_env_values = true
    )]
    pub secret_access_key: Option<String>,
    /// Also run an S3 gateway, which keeps its objects in the directory
    #[arg(long, env = "STRONGROOM_DEV_S3", value_parser = BoolishValueParser::new())]
    pub s3: bool,
    /// Address of the S3 gateway. If the default port is taken, or with port 0, a free one is used
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7480", requires = "s3", env = "STRONGROOM_DEV_S3_LISTEN", value_parser = ListenAddressParser)]
    pub s3_listen: DevListenAddress,
    /// Also listen for KMIP clients at this address, such as 127.0.0.1:5696
    #[arg(long, value_name = "IP:PORT", env = "STRONGROOM_DEV_KMIP")]
    pub kmip: Option<SocketAddr>,
    /// Log filter of the node
    #[arg(long, value_name = "FILTER", default_value = "warn", env = "STRONGROOM_DEV_LOG_LEVEL")]
    pub log_level: String,
}

/// The environment variable that makes `strongroom dev` run in place of LocalStack, like
/// `--emulator`.
const EMULATOR_VARIABLE: &str = "STRONGROOM_DEV_EMULATOR";

/// Returns whether `STRONGROOM_DEV_EMULATOR` is set to anything but a false value. `dev` itself
/// refuses an invalid value.
pub(crate) fn is_emulator_requested() -> bool {
    let is_on = |value| FalseyValueParser::new().parse(&Command::new(""), None, value).ok();
    std::env::var_os(EMULATOR_VARIABLE).and_then(is_on) == Some(true)
}

/// Makes a flag ignore its environment variable if that is empty, because Docker Compose passes on
/// an unset variable as an empty one.
pub(crate) fn ignore_empty_variable(flag: Arg) -> Arg {
    match flag.get_env().and_then(std::env::var_os) {
        Some(value) if value.is_empty() => flag.env(None),
        _ => flag,
    }
}

/// Parses a region name given to `strongroom dev`, ignoring surrounding whitespace.
fn parse_region(text: &str) -> anyhow::Result<Region> {
    Ok(Region::new(text.trim())?)
}

/// An IP address for the development server to listen on, with an optional port.
#[derive(Clone, Copy)]
pub struct DevListenAddress {
    pub ip: IpAddr,
    /// The port, or `None` if the user did not name one.
    pub port: Option<u16>,
}

impl DevListenAddress {
    pub fn with_default_port(self, default_port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, self.port.unwrap_or(default_port))
    }
}

/// Parses `IP` or `IP:PORT` for the flags of `strongroom dev`. The port of a flag's default value
/// counts as not given.
#[derive(Clone)]
struct ListenAddressParser;

impl TypedValueParser for ListenAddressParser {
    type Value = DevListenAddress;

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        text: &OsStr,
    ) -> Result<DevListenAddress, clap::Error> {
        let parse = |text: &str| match text.parse() {
            Ok(ip) => Ok(DevListenAddress { ip, port: None }),
            Err(_) => text
                .parse()
                .map(|it: SocketAddr| DevListenAddress { ip: it.ip(), port: Some(it.port()) }),
        };
        parse.parse_ref(command, flag, text)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        text: &OsStr,
        source: ValueSource,
    ) -> Result<DevListenAddress, clap::Error> {
        let DevListenAddress { ip, port } = self.parse_ref(command, flag, text)?;
        Ok(DevListenAddress { ip, port: port.filter(|_| source != ValueSource::DefaultValue) })
    }
}
