//! Synonyms for commands, which users tend to try. They are no part of the stable interface.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Commands and their synonyms. A single word applies under every group, and two words name the
/// group and the command.
const SYNONYMS: &[(&str, &str)] = &[
    ("create", "add"),
    ("delete", "remove rm"),
    ("list", "ls"),
    ("put", "set"),
    ("set", "put"),
    ("show", "describe get"),
    ("strongroom access-key", "access-keys"),
    ("strongroom alias", "aliases"),
    ("strongroom approval", "approvals"),
    ("strongroom backup", "backups"),
    ("strongroom completions", "completion"),
    ("strongroom data-key", "generate-data-key"),
    ("strongroom grant", "grants"),
    ("strongroom group", "groups"),
    ("strongroom key", "keys"),
    ("strongroom policy", "policies"),
    ("strongroom role", "roles"),
    ("strongroom team", "teams"),
    ("strongroom token", "tokens"),
    ("strongroom user", "users"),
    ("audit list", "search"),
    ("cluster members", "list ls"),
    ("grant revoke", "delete remove rm"),
    ("key list", "find search"),
    ("tag remove", "delete rm"),
    ("token revoke", "delete remove rm"),
    ("unsealer add", "create"),
    ("unsealer remove", "delete rm"),
];

/// Adds the synonyms. If the arguments contain `--key-id`, every command takes its key by that flag
/// instead of by position, because clap can't accept both forms of one argument at once.
pub(crate) fn with_command_synonyms(program: Command, arguments: &[OsString]) -> Command {
    let has_key_flag = (arguments.iter())
        .take_while(|word| *word != "--")
        .any(|word| word == "--key-id" || word.as_encoded_bytes().starts_with(b"--key-id="));
    add_subcommand_synonyms(program, has_key_flag)
}

/// Adds synonyms, such as `ls` for `list`, to all subcommands of a command, recursively.
fn add_subcommand_synonyms(group: Command, has_key_flag: bool) -> Command {
    let name = group.get_name().to_owned();
    let taken: Vec<_> = group.get_subcommands().map(|it| it.get_name().to_owned()).collect();
    group.mut_subcommands(|command| {
        let path = format!("{name} {}", command.get_name());
        let free: Vec<_> = (SYNONYMS.iter())
            .filter(|(of, _)| *of == path || *of == command.get_name())
            .map(|(_, words)| words.split(' '))
            // Skip synonyms that clash with a sibling: next to `group delete` and `group remove`,
            // `rm` could mean either.
            .filter(|words| words.clone().all(|word| !taken.iter().any(|it| it == word)))
            .flatten()
            .filter(|word| !command.get_all_aliases().any(|it| it == *word))
            .collect();
        let command = command.aliases(free).mut_args(|it| adapt_key_id_argument(it, has_key_flag));
        add_subcommand_synonyms(command, has_key_flag)
    })
}

/// Returns whether this command-line argument is a `KEY_ID` given by position rather than by a
/// flag.
fn is_positional_key(argument: &Arg) -> bool {
    let names = argument.get_value_names().unwrap_or_default();
    argument.is_positional() && names.iter().any(|name| name.as_str() == "KEY_ID")
}

/// Turns a positional key argument into `--key-id` if the user typed that flag, and otherwise
/// mentions the flag in its help.
fn adapt_key_id_argument(argument: Arg, has_key_flag: bool) -> Arg {
    if !is_positional_key(&argument) {
        argument
    } else if has_key_flag {
        argument.long("key-id")
    } else {
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        argument.help(format!("{help}; also as --key-id"))
    }
}

#[cfg(test)]
mod tests {
    use clap::ArgMatches;

    use super::*;
    use crate::args;

    /// The command that a line runs, with its arguments.
    fn read(line: &str) -> Option<(String, ArgMatches)> {
        let words: Vec<OsString> =
            format!("strongroom {line}").split(' ').map(Into::into).collect();
        let mut matches =
            args::definition_for_arguments(&words).try_get_matches_from(&words).ok()?;
        let mut path = Vec::new();
        while let Some((name, below)) = matches.remove_subcommand() {
            path.push(name);
            matches = below;
        }
        Some((path.join(" "), matches))
    }

    #[test]
    fn a_word_with_two_meanings_is_no_synonym() {
        for line in ["group rm a", "key delete a", "key rm a", "cluster delete 1"] {
            assert!(read(line).is_none(), "{line}");
        }
        for (line, meant) in [
            ("group remove a b", "group remove"),
            ("keys ls", "key list"),
            ("user rm ann", "user delete"),
            ("policy describe a", "policy show"),
            ("key tag put a b=c", "key tag set"),
        ] {
            assert_eq!(read(line).unwrap().0, meant);
        }
    }

    #[test]
    fn the_flag_for_a_key_leaves_the_other_arguments_in_their_places() {
        assert!(read("key disable a --key-id b").is_none());
        for (line, description) in [
            ("key update-description --key-id a text", "text"),
            ("key update-description text --key-id=a", "text"),
            ("key update-description a -- --key-id", "--key-id"),
        ] {
            let (_, matches) = read(line).unwrap();
            assert_eq!(matches.get_one::<String>("key_id").unwrap(), "alias/a");
            assert_eq!(matches.get_one::<String>("description").unwrap(), description);
        }
    }

    #[test]
    fn every_command_takes_keys_and_lengths_by_the_same_flags() {
        fn walk(command: &Command) {
            let flags: Vec<_> = (command.get_arguments())
                .flat_map(|it| it.get_all_aliases().into_iter().flatten().chain(it.get_long()))
                .collect();
            let name = command.get_name();
            if command.get_arguments().any(|it| it.get_id() == "key_id") {
                assert!(flags.contains(&"key-id"), "{name}");
            }
            for flag in ["days", "expires-in", "for", "hours", "ttl"] {
                assert!(!flags.contains(&flag), "{name} needs --duration instead of --{flag}");
            }
            command.get_subcommands().for_each(walk);
        }
        let program = args::definition_for_arguments(&["--key-id".into()]);
        walk(&program);
        program.debug_assert();
    }
}
