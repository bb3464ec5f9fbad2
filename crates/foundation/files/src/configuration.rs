//! Configuration from a TOML file, the environment and flags.

use std::{net::SocketAddr, path::Path};

use config::{Config, ConfigError, Environment, FileFormat, Format as _, Map, Source, Value};
use serde::{Deserialize as _, Deserializer, de::Error as _};

use crate::{environment, read, text, toml_text};

/// The maximum size of a configuration file, which is far more than any needs.
const FILE_BYTES_MAX: usize = 1024 * 1024;
/// The levels of a log filter. The numbers 0 to 5 are accepted for them too.
const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// Log targets that no longer exist. A filter that names one would select nothing, without a sign.
const REMOVED_LOG_TARGETS: [&str; 9] = [
    "strongroom_edge",
    "strongroom_node::cluster::ahead",
    "strongroom_node::cluster::members",
    "strongroom_node::commit::signatures",
    "strongroom_node::jobs",
    "strongroom_node::kmip_certificate",
    "strongroom_node::replica::recall",
    "strongroom_node::replica::recover",
    "strongroom_node::seal::verify::quorum",
];

/// The contents of a parsed TOML file, as a source for the configuration builder.
#[derive(Clone, Debug)]
struct ParsedConfigFile(Map<String, Value>);

impl Source for ParsedConfigFile {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ConfigError> {
        Ok(self.0.clone())
    }
}

/// Merges the configuration from `file`, from environment variables and from `overrides`, with
/// later sources taking precedence.
///
/// A variable's name is `prefix`, then its sections, all separated by two underscores. An empty
/// variable counts as not set.
///
/// # Errors
///
/// Fails if the file or a variable can't be parsed, and says which one and why.
pub fn merge_sources(
    file: Option<&Path>,
    prefix: &str,
    overrides: &[(String, String)],
) -> Result<Config, ConfigError> {
    let mut builder = Config::builder();
    if let Some(file) = file {
        builder = builder.add_source(parse_config_file(file)?);
    }
    let ours = format!("{prefix}__");
    let is_ours =
        |name: &str| name.get(..ours.len()).is_some_and(|start| start.eq_ignore_ascii_case(&ours));
    let variables = environment::variables(is_ours);
    if let Some((name, _)) = variables.unreadable.first() {
        return Err(ConfigError::Message(format!("{name}: the value is not UTF-8")));
    }
    let values = variables.readable.into_iter().map(|(name, value)| (name, value.to_string()));
    builder = builder.add_source(
        Environment::with_prefix(prefix)
            .prefix_separator("__")
            .separator("__")
            .ignore_empty(true)
            .source(Some(values.collect())),
    );
    for (key, value) in overrides {
        builder = builder.set_override(key, value.as_str())?;
    }
    builder.build()
}

/// Reads and parses a TOML configuration file. A syntax error also points out any lookalike
/// character in the text.
fn parse_config_file(file: &Path) -> Result<ParsedConfigFile, ConfigError> {
    // The extension `.toml` may be omitted.
    let with_ending = file.with_added_extension("toml");
    let found = if !file.exists() && with_ending.is_file() { &with_ending } else { file };
    if !found.exists() {
        let problem = format!("configuration file \"{}\" not found", file.display());
        return Err(ConfigError::Message(problem));
    }
    let uri = found.display().to_string();
    let text = read::text(found, FILE_BYTES_MAX)
        .map_err(|error| ConfigError::Message(format!("can't read {uri}: {error}")))?;
    toml_text::parse_with(&text, |text| FileFormat::Toml.parse(Some(&uri), text))
        .map(ParsedConfigFile)
        .map_err(|cause| {
            let cause = match text::find_lookalike_char(&text) {
                Some(lookalike) => format!("{cause}\n{lookalike}").into(),
                None => cause.into(),
            };
            ConfigError::FileParse { uri: Some(uri), cause }
        })
}

/// Shortens an error of deserialising the configuration, which quotes the whole value at fault.
#[must_use]
pub fn shorten_error(error: ConfigError) -> ConfigError {
    let message = error.to_string();
    let short = toml_text::shorten(&message.replace('\n', "\\n"));
    if short.len() < message.len() { ConfigError::Message(short) } else { error }
}

/// Deserialises a listener's `IP:PORT` address, for use with `deserialize_with`.
///
/// # Errors
///
/// Fails for an invalid address, with an example of a valid one.
pub fn listen_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    let text = String::deserialize(deserializer)?;
    text::trim(&text).parse().map_err(|_| {
        D::Error::custom(format!(
            "'{text}' is not IP:PORT. Use 127.0.0.1:7400 or [::1]:7400 to listen on this machine \
             only, [::]:7400 to listen on all its addresses"
        ))
    })
}

/// Deserialises a list of strings, for use with `deserialize_with`. One comma-separated string is
/// accepted too, for variables and flags.
pub fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(serde::Deserialize)]
    #[serde(untagged)]
    enum Either {
        Text(String),
        List(Vec<String>),
    }
    Ok(match Either::deserialize(deserializer)? {
        Either::List(list) => list,
        Either::Text(text) => text
            .split(',')
            .map(|part| part.trim().to_owned())
            .filter(|part| !part.is_empty())
            .collect(),
    })
}

/// Validates a log filter more strictly than `EnvFilter` of `tracing-subscriber` does. That treats
/// every unknown word as a target, so a misspelt level switches logging off. `targets` are the
/// prefixes of this program's log targets.
///
/// # Errors
///
/// Returns a message that says what is wrong, and what would be right.
pub fn check_log_filter(filter: &str, targets: &[&str]) -> Result<(), String> {
    if filter.split(',').all(str::is_empty) {
        return Err("is empty, so nothing would be logged: write info, or off".to_owned());
    }
    for (part, number) in filter.split(',').zip(1..) {
        // Brackets enclose a span and its fields, which may contain anything.
        let span = part.find('[').zip(part.rfind(']')).filter(|(begin, end)| begin < end);
        let (target, level) = match span {
            Some((begin, end)) => (&part[..begin], &part[end..]),
            None => (part, ""),
        };
        let is_odd = |c: char| c.is_whitespace() || c == '#' || c == ';';
        if target.contains(is_odd) || level.contains(is_odd) {
            return Err("must not contain white space, '#' or ';'. Commas separate its parts: \
                        info,strongroom_raft=debug"
                .to_owned());
        }
        if let Some(removed) = REMOVED_LOG_TARGETS.iter().find(|name| target.starts_with(*name)) {
            return Err(format!(
                "names {removed}, which no longer exists: write strongroom, or the target that a \
                 log line shows"
            ));
        }
        let is_level = LOG_LEVELS.iter().any(|level| part.eq_ignore_ascii_case(level))
            || part.parse().is_ok_and(|level: usize| level < LOG_LEVELS.len());
        let is_target = targets.iter().filter_map(|target| part.strip_prefix(target)).any(|rest| {
            // The prefix must end at a word of a crate's name, or at a module.
            rest.is_empty() || rest.starts_with('_') || rest.starts_with("::")
        });
        if !(part.is_empty() || part.contains(['=', '[']) || is_level || is_target) {
            return Err(format!(
                "part {number} is neither a level ({}) nor a target of this program",
                LOG_LEVELS.join(", ")
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const TEXT: &str = "[node]\r\nid = 7\r\nname = \"grün\"\r\n";

    fn read(bytes: &[u8]) -> Result<Config, ConfigError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node-1.toml");
        fs::write(&path, bytes).unwrap();
        merge_sources(Some(&path.with_extension("")), "STRONGROOM_NOBODY", &[])
    }

    fn refusal(bytes: &[u8]) -> String {
        read(bytes).unwrap_err().to_string()
    }

    #[test]
    fn what_can_not_be_read_is_refused_by_its_cause() {
        assert!(
            refusal(b"# 1\nname = \"gr\xfcn\"")
                .ends_with("line 2 is not UTF-8: save the file as UTF-8")
        );
        let space = refusal("[node]\nid\u{a0}= 7".as_bytes());
        assert!(space.contains("line 2 contains an unusual space (U+00A0)"), "{space}");
        let none = merge_sources(Some(Path::new("/nonexistent/a")), "STRONGROOM_NOBODY", &[]);
        assert!(none.unwrap_err().to_string().contains("\"/nonexistent/a\" not found"));
    }

    #[test]
    fn a_log_filter_that_would_switch_the_log_off_by_mistake_is_refused() {
        let check = |filter| check_log_filter(filter, &["strongroom", "h2"]);
        for filter in ["", "info # normal", "info;", "info, h2=warn", "info\r"] {
            assert!(check(filter).is_err(), "{filter:?}");
        }
        for filter in ["inof", "info,wran", "6", "h3", "“info”"] {
            let problem = check(filter).unwrap_err();
            assert!(problem.contains("neither a level"), "{problem}");
            assert!(!problem.contains(filter), "{problem}");
        }
        for filter in [
            "info",
            "DEBUG",
            "3",
            "info,strongroom_raft=debug,",
            "h2=warn",
            "strongroom_node::disk",
            "other=debug",
            "warn,h2[send{path=\"a b;\"}]=trace",
        ] {
            assert_eq!(check(filter), Ok(()), "{filter:?}");
        }
    }

    #[test]
    fn a_log_filter_that_names_a_removed_target_is_refused() {
        let check = |filter| check_log_filter(filter, &["strongroom"]);
        for filter in ["strongroom_edge", "info,strongroom_node::jobs::backup=debug"] {
            assert!(check(filter).unwrap_err().contains("no longer exists"), "{filter}");
        }
        for filter in ["strongroom_jobs=debug", "strongroom_node::cluster::member_list=debug"] {
            assert_eq!(check(filter), Ok(()), "{filter}");
        }
    }

    #[test]
    fn a_file_is_read_as_any_editor_saves_it() {
        let marked = format!("\u{feff}{TEXT}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>();
        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &utf16] {
            let config = read(bytes).unwrap();
            assert_eq!(config.get_int("node.id").unwrap(), 7);
            assert_eq!(config.get_string("node.name").unwrap(), "grün");
        }
    }
}
