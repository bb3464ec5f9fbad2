//! The settings that should be the same on all members, because any of them can lead or be called.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::{
    BackupConfig, Config, ConsoleConfig, FeedsConfig, PlaceConfig, RaftConfig, TransitConfig,
};

/// The settings that all members should share, as JSON values under keys such as
/// `backup.directory`. Defaults are left out.
pub(crate) type SharedSettings = BTreeMap<String, String>;

/// The settings that name files which an operator must copy by hand. Their paths may differ between
/// machines.
pub(crate) const MANUAL_SETTINGS: [&str; 4] = [
    "console.identity_provider.ca",
    "console.identity_provider.client_secret",
    "regions",
    "unsealers",
];

/// Extracts the settings that all members should share. They contain no secret, because the
/// configuration names only the files of secrets.
pub(crate) fn from_config(config: &Config) -> SharedSettings {
    // No `..` here, so that a new section must be classified. The sections bound to `_` are
    // specific to one machine.
    let Config {
        backup,
        audit,
        feeds,
        console,
        transit,
        regions,
        unsealers,
        raft,
        limits,
        cluster,
        data_dir: _,
        node: _,
        listen: _,
        tls: _,
        kmip: _,
        log: _,
        traces: _,
        given: _,
        is_development: _,
        fixed_keys: _,
        is_emulated: _,
    } = config;
    let mut all = SharedSettings::new();
    add_shared_setting(&mut all, "backup", backup, &BackupConfig::default());
    add_shared_setting(&mut all, "audit", audit, &PlaceConfig::default());
    add_shared_setting(&mut all, "feeds", feeds, &FeedsConfig::default());
    add_shared_setting(&mut all, "console", console, &ConsoleConfig::default());
    add_shared_setting(&mut all, "transit", transit, &TransitConfig::default());
    add_shared_setting(&mut all, "regions", regions, &Vec::new());
    add_shared_setting(&mut all, "unsealers", unsealers, &Vec::new());
    add_shared_setting(&mut all, "raft", &raft.times(), &RaftConfig::default().times());
    add_shared_setting(&mut all, "limits.rates", &limits.rates, &Vec::new());
    add_shared_setting(
        &mut all,
        "cluster.remove_dead_after_minutes",
        &cluster.remove_dead_after_minutes,
        &0,
    );
    add_shared_setting(&mut all, "cluster.shared_address", &cluster.shared_address, &String::new());
    all
}

/// Adds a section or key of the configuration to the settings that members compare, leaving out
/// defaults.
fn add_shared_setting<T: Serialize>(all: &mut SharedSettings, key: &str, value: &T, default: &T) {
    let json = |value| serde_json::to_value(value).unwrap_or_default();
    flatten_setting(all, key, &json(value), &json(default));
}

/// Adds each value of a configuration section that differs from its default, under a dotted key
/// such as `backup.directory`.
fn flatten_setting(all: &mut SharedSettings, key: &str, value: &Value, default: &Value) {
    if let Value::Object(table) = value {
        for (name, value) in table {
            flatten_setting(all, &format!("{key}.{name}"), value, &default[name]);
        }
    } else if let Some(Ok(path)) =
        value.as_str().filter(|_| key.ends_with(".directory")).map(std::path::absolute)
    {
        // Report the absolute path, because other nodes have another working directory.
        all.insert(key.to_owned(), Value::from(path.to_string_lossy()).to_string());
    } else if value != default {
        all.insert(key.to_owned(), value.to_string());
    }
}

/// Returns the part of a setting's value that must be equal on all members, in a normalised form.
pub(crate) fn comparable_value(key: &str, value: &str) -> Vec<String> {
    let mut parts: Vec<_> = match serde_json::from_str(value) {
        Ok(Value::Array(items)) => {
            items.iter().map(|item| item.get("name").unwrap_or(item).to_string()).collect()
        }
        _ if MANUAL_SETTINGS.contains(&key) => Vec::new(),
        Ok(Value::String(path)) if key.ends_with("directory") => {
            vec![path.trim_end_matches('/').to_owned()]
        }
        _ => vec![value.to_owned()],
    };
    parts.sort();
    parts
}

/// Rebuilds another member's section `[feeds]`. Returns `None` if its program has keys that this
/// one lacks.
pub(crate) fn feeds_config(settings: &SharedSettings) -> Option<FeedsConfig> {
    let section = settings.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix("feeds.")?.to_owned(), serde_json::from_str(value).ok()?))
    });
    serde_json::from_value(Value::Object(section.collect())).ok()
}
