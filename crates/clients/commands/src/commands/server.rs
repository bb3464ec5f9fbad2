//! The arguments of `strongroom server`. The `server` crate runs the command.

use std::path::PathBuf;

use clap::Args;
use strongroom_server_common::configuration::ConfigSources;

use crate::{environment::Environment, files};

#[derive(Args)]
#[command(after_help = "\
Flags override the environment (STRONGROOM_SERVER__SECTION__KEY), which overrides the file.

Exit codes:
  0   clean shutdown
  1   the configuration can't be used, or the node can't start
  70  a write or sync failed, the disk hangs, or Raft stopped
  71  the state is damaged, differs from the majority's, or was replaced by an older copy
  72  a listener or the ledger stopped while the node was running

Signals: on TERM or INT, the node hands over leadership, finishes requests in progress and exits.
A second signal stops it immediately. HUP reloads certificates.

Examples:
  strongroom server --config /etc/strongroom/strongroom.toml
  strongroom server --config node-1.toml --check-config
  strongroom server --config node-1.toml --set raft.heartbeat_ms=200")]
pub struct ServerArgs {
    /// Configuration file, TOML [env: STRONGROOM_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Check the configuration and the certificates, then exit
    #[arg(long)]
    pub check_config: bool,
    /// Directory in which the node stores its data
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// This node's id, as in its certificate
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Address for callers (gRPC)
    #[arg(long, value_name = "IP:PORT")]
    listen_client: Option<String>,
    /// Address for the other members (gRPC)
    #[arg(long, value_name = "IP:PORT")]
    listen_peer: Option<String>,
    /// Address for metrics and health (HTTP)
    #[arg(long, value_name = "IP:PORT")]
    listen_monitor: Option<String>,
    /// Log filter, for example info or strongroom_raft=debug,info
    #[arg(long, value_name = "FILTER")]
    log_level: Option<String>,
    /// Format of log lines: auto, human, json
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Any other configuration key, as section.key=value. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::context::parse_key_value_pair)]
    set: Vec<(String, String)>,
}

impl ServerArgs {
    /// Returns the sources of the node's configuration: the file, and the overrides from flags.
    #[must_use]
    pub fn config_sources(&self, environment: &Environment) -> ConfigSources {
        let flags = [
            ("data_dir", &self.data_dir),
            ("node.id", &self.node_id),
            ("listen.client", &self.listen_client),
            ("listen.peer", &self.listen_peer),
            ("listen.monitor", &self.listen_monitor),
            ("log.level", &self.log_level),
            ("log.format", &self.log_format),
        ];
        let named =
            flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?)));
        let overrides = self.set.iter().cloned().chain(named).collect();
        let flag = self.config.as_deref().map(files::clean_path);
        ConfigSources { file: flag.or_else(|| environment.path("STRONGROOM_CONFIG")), overrides }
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
        let line = ["strongroom", "server", "--data-dir", "/a", "--set", "data_dir=/b"];
        let Command::Server(args) = Cli::try_parse_from(line).unwrap().command else {
            panic!("not the server");
        };
        let overrides = args.config_sources(&Environment::of(&[])).overrides;
        assert_eq!(overrides.last(), Some(&("data_dir".to_owned(), "/a".to_owned())));
    }

    #[test]
    fn the_file_is_that_of_the_flag_then_of_the_variable() {
        let file = |line: &[&str], variable| {
            let Command::Server(args) = Cli::try_parse_from(line).unwrap().command else {
                panic!("not the server");
            };
            args.config_sources(&Environment::of(&[("STRONGROOM_CONFIG", variable)])).file
        };
        let bare = ["strongroom", "server"];
        assert_eq!(file(&bare, ""), None);
        assert_eq!(file(&bare, "/b.toml"), Some("/b.toml".into()));
        let flag = [&bare[..], &["--config", "/a.toml"]].concat();
        assert_eq!(file(&flag, "/b.toml"), Some("/a.toml".into()));
    }
}
