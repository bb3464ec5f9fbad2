//! Merges additional settings into a configuration that `tls init` or `join` writes.

use std::collections::BTreeMap;

use anyhow::Context as _;
use toml_edit::{DocumentMut, Item, Table, Value};

/// One configuration setting: a dotted key such as `backup.directory`, and its TOML value.
#[derive(Clone)]
pub(crate) struct ConfigSetting {
    /// The setting's dotted name in a node's configuration, such as `backup.directory`.
    key: String,
    value: Value,
}

impl ConfigSetting {
    /// Parses `KEY=VALUE`. A value that is not valid TOML is taken as a string.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let is_key = |key: &str| {
            key.split('.').all(|part| {
                !part.is_empty() && part.bytes().all(|it| it.is_ascii_lowercase() || it == b'_')
            })
        };
        let (key, value) = text
            .split_once('=')
            .filter(|(key, _)| is_key(key.trim()))
            .ok_or("give KEY=VALUE, such as backup.directory=/mnt/backups")?;
        let value = value.trim().parse().unwrap_or_else(|_| value.trim().into());
        Ok(Self { key: key.trim().to_owned(), value })
    }

    /// Converts the settings that a node sent, whose values are JSON.
    pub(crate) fn from_json_map(sent: &BTreeMap<String, String>) -> anyhow::Result<Vec<Self>> {
        let settings = sent.iter().map(|(key, json)| {
            let value = serde_json::from_str(json).ok().and_then(json_to_toml);
            Ok(Self {
                key: key.clone(),
                value: value.with_context(|| format!("the node sent no value for {key}"))?,
            })
        });
        settings.collect()
    }
}

/// Returns the host of `cluster.shared_address`, if these settings make a node listen for it.
pub(crate) fn shared_host(settings: &[ConfigSetting]) -> Option<String> {
    let find = |key: &str| settings.iter().find(|it| it.key == key)?.value.as_str();
    let (host, _) = find("listen.shared").and(find("cluster.shared_address"))?.rsplit_once(':')?;
    Some(host.to_owned())
}

/// Converts JSON to TOML. Nulls are dropped, because TOML has none.
fn json_to_toml(json: serde_json::Value) -> Option<Value> {
    use serde_json::Value as Json;
    Some(match json {
        Json::Null => return None,
        Json::Bool(flag) => flag.into(),
        Json::Number(number) => number.as_i64()?.into(),
        Json::String(text) => text.into(),
        Json::Array(items) => items.into_iter().filter_map(json_to_toml).collect(),
        Json::Object(fields) => fields
            .into_iter()
            .filter_map(|(key, value)| Some((key, json_to_toml(value)?)))
            .collect(),
    })
}

/// Returns the text of a configuration with these settings applied. Its comments are preserved.
pub(crate) fn merge_into_config(
    config: &str,
    settings: &[ConfigSetting],
) -> anyhow::Result<String> {
    let mut document: DocumentMut = strongroom_files::toml_text::parse_with(config, str::parse)?;
    for ConfigSetting { key, value } in settings {
        let mut item = document.as_item_mut();
        for name in key.split('.') {
            let table = item.as_table_mut().with_context(|| format!("{key} is no setting"))?;
            let mut empty = Table::new();
            empty.set_implicit(true);
            item = table.entry(name).or_insert(Item::Table(empty));
        }
        *item = Item::Value(value.clone())
            .into_array_of_tables()
            .map_or_else(|item| item, Item::ArrayOfTables);
    }
    Ok(document.to_string())
}

/// Returns a drop-in for the packaged systemd unit that lets the node write to the directories in
/// these settings, or `None` if there are none.
pub(crate) fn unit_drop_in(settings: &[ConfigSetting]) -> Option<String> {
    let directories = settings.iter().filter(|it| it.key.ends_with(".directory"));
    // The leading dash lets the node start even if the network share is not mounted.
    let lines: std::collections::BTreeSet<_> = directories
        .filter_map(|it| it.value.as_str().filter(|path| path.starts_with('/')))
        .map(|path| format!("ReadWritePaths={:?}\n", format!("-{}", path.replace('%', "%%"))))
        .collect();
    (!lines.is_empty()).then(|| {
        format!("[Unit]\nAfter=remote-fs.target\n\n[Service]\n{}", String::from_iter(lines))
    })
}
