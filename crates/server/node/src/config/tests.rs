//! Laws of the configuration.

mod fuzz;

use std::io::Write;

use super::*;

const GOOD: &str = r#"
data_dir = "data"
[node]
id = 2
[cluster]
id = "5b0cd1f0-6f0c-4d36-9a9b-3f6f3c1d2e4f"
[[cluster.members]]
id = 1
address = "127.0.0.1:7411"
[[cluster.members]]
id = 2
address = "127.0.0.1:7421"
[listen]
client = "127.0.0.1:0"
peer = "127.0.0.1:7421"
monitor = "127.0.0.1:0"
[tls]
certificate = "n.pem"
key = "/k.pem"
ca = "ca.pem"
"#;

fn load(text: &str, overrides: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let mut file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    Config::load(&ConfigSources {
        file: Some(file.path().to_owned()),
        overrides: overrides.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
    })
}

fn refusal(text: &str, overrides: &[(&str, &str)]) -> String {
    load(text, overrides).expect_err("must be refused").to_string()
}

#[test]
fn an_unknown_key_is_refused_by_name() {
    assert!(refusal(&format!("{GOOD}\n[raft]\nheartbeet_ms = 5\n"), &[]).contains("heartbeet_ms"));
}

#[test]
fn a_node_that_is_no_member_is_refused() {
    assert!(refusal(GOOD, &[("node.id", "7")]).contains("not among the members"));
}

#[test]
fn an_election_shorter_than_three_heartbeats_is_refused() {
    let settings = [("raft.heartbeat_ms", "400"), ("raft.election_min_ms", "1000")];
    assert!(refusal(GOOD, &settings).starts_with("raft.election_min_ms"));
}

#[test]
fn unset_times_keep_their_defaults_unless_those_are_too_short() {
    let times = |key, value| {
        let times = load(GOOD, &[(key, value)]).unwrap().raft.times();
        [times.heartbeat_ms, times.election_min_ms, times.election_max_ms, times.flush_lag_max_ms]
    };
    assert_eq!(times("raft.heartbeat_ms", "166"), [166, 500, 1000, 3000]);
    assert_eq!(times("raft.election_min_ms", "900"), [100, 900, 1000, 3000]);
    assert_eq!(times("raft.election_max_ms", "3000"), [100, 500, 3000, 3000]);
    assert_eq!(times("raft.heartbeat_ms", "200"), [200, 1000, 2000, 3000]);
    assert_eq!(times("raft.election_min_ms", "2000"), [100, 2000, 4000, 12_000]);
    assert_eq!(times("raft.heartbeat_ms", "10000"), [10_000, 50_000, 60_000, 180_000]);
}

#[test]
fn an_election_that_never_ends_is_refused() {
    let endless = [("raft.election_min_ms", "18446744073709551615")];
    assert!(refusal(GOOD, &endless).starts_with("raft.election_max_ms"));
}

#[test]
fn a_region_that_breaks_arns_is_refused() {
    assert!(refusal(GOOD, &[("cluster.region", "a:b")]).starts_with("cluster.region"));
}

#[test]
fn a_partition_that_aws_can_not_have_is_refused() {
    assert!(refusal(GOOD, &[("cluster.partition", "cn")]).starts_with("cluster.partition"));
    let config = load(GOOD, &[("cluster.partition", "aws-cn")]).unwrap();
    assert_eq!(config.cluster.partition, "aws-cn");
    assert_eq!(load(GOOD, &[]).unwrap().cluster.partition, "aws");
}

#[test]
fn node_id_zero_is_refused() {
    assert!(refusal(GOOD, &[("node.id", "0")]).contains("node id"));
}

#[test]
fn a_log_filter_that_shows_nothing_by_mistake_is_told() {
    for level in ["info # normal", "inof", "info;", ""] {
        let log = load(GOOD, &[("log.level", level)]).unwrap().log;
        assert!(log.filter_problem().is_some(), "{level}");
    }
    assert!(refusal(GOOD, &[("log.level", "h2=wran")]).starts_with("log.level"));
    for level in ["debug", "info,strongroom_raft=debug", "h2=warn"] {
        assert_eq!(load(GOOD, &[("log.level", level)]).unwrap().log.filter_problem(), None);
    }
}

#[test]
fn flags_win_over_the_file_and_paths_are_anchored_to_it() {
    let config = load(GOOD, &[("raft.snapshot_every", "50")]).unwrap();
    assert_eq!(config.raft.snapshot_every, 50);
    assert!(config.tls.certificate.is_absolute());
    assert_eq!(config.tls.key, PathBuf::from("/k.pem"));
    assert_eq!(config.peer_address(), Some("127.0.0.1:7421"));
    assert_eq!(config.node_name(), "node-2");
}

#[test]
fn the_example_names_every_key_and_what_it_comments_out_are_the_defaults() {
    let example = include_str!("../../../../../deploy/strongroom.toml");
    let uncommented = |line| match str::strip_prefix(line, '#') {
        Some(key) if key.starts_with(|first: char| first.is_ascii_lowercase()) => key,
        _ => line,
    };
    let spelt_out = example.lines().map(uncommented).collect::<Vec<&str>>().join("\n");
    let show = |text| {
        let mut config = load(text, &[]).unwrap();
        config.raft = config.raft.with_all_times_set();
        config.given = <_>::default();
        format!("{config:?}")
    };
    let shown = show(example);
    assert_eq!(shown, show(&spelt_out));
    // No file can set these.
    let keys = shown.split_whitespace().filter_map(|word| word.strip_suffix(':'));
    let internal = ["given", "is_development", "fixed_keys", "is_emulated"];
    for key in keys.filter(|key| !internal.contains(key)) {
        let is_there = |sign| spelt_out.contains(&format!("{key}{sign}"));
        assert!(is_there(" = ") || is_there("]"), "{key} is missing in the example");
    }
}
