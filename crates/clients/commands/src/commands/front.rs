//! The arguments of `strongroom front`, the load balancer. The `server` crate runs the command.

use std::path::PathBuf;

use clap::Args;
use strongroom_server_common::configuration::ConfigSources;

use crate::{environment::Environment, files};

#[derive(Args)]
#[command(after_help = "\
Flags override the environment (STRONGROOM_FRONT__SECTION__KEY), which overrides the file.

Exit codes:
  0   clean shutdown
  1   the configuration can't be used, or the front can't start

Signals: on TERM or INT, the front finishes requests in progress and exits. A second signal stops
it immediately. HUP reloads certificates.

Examples:
  strongroom front --config /etc/strongroom-front/strongroom-front.toml
  strongroom front --config front-1.toml --check-config
  strongroom front --config front-1.toml --nodes kms-1:7400,kms-2:7400,kms-3:7400")]
pub struct FrontArgs {
    /// Configuration file, TOML [env: STRONGROOM_FRONT_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Check the configuration and the certificates, then exit
    #[arg(long)]
    pub check_config: bool,
    /// Client addresses of the nodes, separated by commas
    #[arg(long, value_name = "HOST:PORT,…")]
    nodes: Option<String>,
    /// Address for callers (gRPC)
    #[arg(long, value_name = "IP:PORT")]
    listen_client: Option<String>,
    /// Address for metrics and health (HTTP)
    #[arg(long, value_name = "IP:PORT")]
    listen_monitor: Option<String>,
    /// Log filter, for example info or info,access=off
    #[arg(long, value_name = "FILTER")]
    log_level: Option<String>,
    /// Format of log lines: auto, human, json
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Any other configuration key, as section.key=value. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::context::parse_key_value_pair)]
    set: Vec<(String, String)>,
}

impl FrontArgs {
    /// Returns the sources of the front's configuration: the file, and the overrides from flags.
    #[must_use]
    pub fn config_sources(&self, environment: &Environment) -> ConfigSources {
        let flags = [
            ("nodes", &self.nodes),
            ("listen.client", &self.listen_client),
            ("listen.monitor", &self.listen_monitor),
            ("log.level", &self.log_level),
            ("log.format", &self.log_format),
        ];
        let named =
            flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?)));
        let overrides = self.set.iter().cloned().chain(named).collect();
        let flag = self.config.as_deref().map(files::clean_path);
        ConfigSources {
            file: flag.or_else(|| environment.path("STRONGROOM_FRONT_CONFIG")),
            overrides,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::{
        args::{Cli, Command},
        environment::Environment,
    };

    #[test]
    fn a_named_flag_comes_after_set_and_so_wins() {
        let line = ["strongroom", "front", "--nodes", "a:1,b:2", "--set", "nodes=c:3"];
        let Command::Front(args) = Cli::try_parse_from(line).unwrap().command else {
            panic!("not the front");
        };
        let overrides = args.config_sources(&Environment::of(&[])).overrides;
        assert_eq!(overrides.last(), Some(&("nodes".to_owned(), "a:1,b:2".to_owned())));
    }
}
