//! Checks for empty arguments, so that an unset shell variable never lifts a restriction.
//!
//! In a request, an empty field usually means "none". Only the command line can tell an empty value
//! from a missing one.

use clap::{ArgMatches, Command, error::ErrorKind, parser::ValueSource};

/// For each command, the arguments whose empty value would drop a restriction or a check, or select
/// a different target.
const RESTRICTING_ARGUMENTS: &[(&str, &[&str])] = &[
    ("audit feed create", &["key_id"]),
    ("audit feed update", &["key_id", "destination"]),
    ("audit list", &["key_id"]),
    ("audit proof", &["request_id"]),
    ("audit stats", &["key_id"]),
    ("audit tail", &["key_id"]),
    ("decrypt", &["key_id"]),
    ("group create", &["path"]),
    ("key delete-material", &["material_id"]),
    ("kmip cancel-deletion", &["user"]),
    ("kmip disable", &["user"]),
    ("kmip enable", &["user"]),
    ("kmip give-name", &["user"]),
    ("kmip schedule-deletion", &["user"]),
    ("policy boundary", &["name"]),
    ("re-encrypt", &["source_key_id"]),
    ("role assume", &["source_identity"]),
    ("role create", &["boundary", "path"]),
    ("ssh sign", &["force_command"]),
    ("user certificate-login", &["certificate_id"]),
    ("user create", &["boundary", "path"]),
];

/// The arguments for which an empty value is normal, and causes no warning.
const MAY_BE_EMPTY: [&str; 5] = ["command", "description", "marker", "page_token", "scope"];

/// Refuses an empty value for a restricting argument, and returns warnings about other empty
/// options, such as the filters of a list. `path` is the full name of the command, such as
/// `ssh sign`.
pub(crate) fn check_empty_arguments(
    path: &str,
    command: &Command,
    matches: &ArgMatches,
) -> Result<Vec<String>, clap::Error> {
    let mut warnings = Vec::new();
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        if id == "set"
            && let Ok(Some(mut settings)) = matches.try_get_many::<(String, String)>(id)
            && let Some((key, _)) =
                settings.find(|(key, value)| key.starts_with("limits.") && value.trim().is_empty())
        {
            let message =
                format!("'--set {key}=' is empty. To lift a limit, remove it from the file");
            return Err(command.clone().error(ErrorKind::InvalidValue, message));
        }
        let mut values = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
        let is_empty = values.any(|value| value.as_encoded_bytes().trim_ascii().is_empty());
        if !is_empty || matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        if RESTRICTING_ARGUMENTS.iter().any(|(name, ids)| *name == path && ids.contains(&id)) {
            let message =
                format!("'{argument}' is empty. Give it a value, or leave it out if you want none");
            return Err(command.clone().error(ErrorKind::InvalidValue, message));
        }
        if !argument.is_required_set() && !MAY_BE_EMPTY.contains(&id) {
            warnings.push(format!("'{argument}' is empty"));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_restriction_is_an_argument_of_its_command() {
        let program = crate::args::command();
        for (path, ids) in RESTRICTING_ARGUMENTS {
            let command = path.split(' ').try_fold(&program, Command::find_subcommand).unwrap();
            for id in *ids {
                assert!(command.get_arguments().any(|it| it.get_id() == id), "{path}: {id}");
            }
        }
    }
}
