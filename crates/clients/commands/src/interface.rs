//! Compares the command line, profiles, exit codes and environment variables with their records.

use std::collections::BTreeSet;

use clap::{Arg, ArgAction, Command, CommandFactory as _};
use strongroom_compat_check::{Item, compare, hold, source};

use crate::{args::Cli, commands, failure, profile::ProfileFile};

/// What scripts rely on in an argument.
fn of_argument(command: &str, argument: &Arg, long: Option<&str>) -> Item {
    let name = match (long, argument.get_short(), argument.get_index()) {
        (Some(long), _, _) => format!("{command} --{long}"),
        (None, Some(short), _) => format!("{command} -{short}"),
        (None, None, index) => format!("{command} [{}]", index.unwrap_or_default()),
    };
    let takes_value = argument.get_action().takes_values();
    let shorts = argument.get_short_and_visible_aliases().unwrap_or_default();
    let many = matches!(argument.get_action(), ArgAction::Append | ArgAction::Count)
        || argument.get_num_args().is_some_and(|count| count.max_values() > 1);
    let mut item = Item::new(name)
        .with_if(!argument.is_required_set(), "optional")
        .with(if takes_value { "value" } else { "switch" })
        .with_if(many, "repeated");
    if argument.is_required_set() {
        item = item.burdening(command);
    }
    if argument.get_long().is_some() {
        item = shorts.iter().fold(item, |item, short| item.with(format!("-{short}")));
    }
    if let Some(delimiter) = argument.get_value_delimiter() {
        item = item.with(format!("split at {delimiter}"));
    }
    // Variables are not read by the library of the command line, but named in its help.
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let variable = help.split_once("[env: ").and_then(|(_, rest)| rest.split_once(']'));
    if let Some((variable, _)) = variable {
        item = item.with(format!("env {variable}"));
    }
    if takes_value {
        for default in argument.get_default_values() {
            item = item.with(format!("default {default:?}"));
        }
        let values = argument.get_possible_values();
        let names = values.iter().flat_map(|value| value.get_name_and_aliases());
        item = names.fold(item, |item, name| item.with(name));
    }
    item
}

/// Adds a command with its arguments and subcommands. Synonyms and hidden flags are no promise.
fn walk(path: &str, command: &Command, items: &mut Vec<Item>) {
    items.push(Item::new(path));
    let root = !path.contains(' ');
    // Every command has these; they are recorded once, where they are defined.
    let general = |argument: &&Arg| {
        argument.is_global_set() || ["help", "version"].contains(&argument.get_id().as_str())
    };
    let own = command.get_arguments().filter(|argument| root || !general(argument));
    for argument in own.filter(|argument| !argument.is_hide_set()) {
        let aliases = argument.get_visible_aliases().unwrap_or_default().into_iter().map(Some);
        items.extend(
            aliases.chain([argument.get_long()]).map(|long| of_argument(path, argument, long)),
        );
    }
    for group in command.get_groups().filter(|group| group.is_required_set()) {
        let name = format!("{path} needs {}", group.get_id());
        items.push(Item::new(name).burdening(path));
    }
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        walk(&format!("{path} {}", below.get_name()), below, items);
    }
}

fn items(mut command: Command) -> Vec<Item> {
    command.build();
    let mut items = Vec::new();
    walk("strongroom", &command, &mut items);
    items
}

#[test]
fn the_command_line_is_as_recorded() {
    hold("commands", "", items(Cli::command()));
}

#[test]
fn a_flag_that_is_gone_or_changed_and_a_new_one_that_is_required_are_named() {
    let record = std::fs::read_to_string(strongroom_compat_check::path("commands")).unwrap();
    let broken = |change: fn(Arg) -> Arg| {
        let changed = Cli::command().mut_subcommand("key", |key| {
            key.mut_subcommand("create", |create| create.mut_arg("description", change))
        });
        compare(&record, &items(changed)).broken
    };
    assert_eq!(broken(|argument| argument), <[String; 0]>::default());
    let renamed = broken(|argument| argument.long("text"));
    assert_eq!(renamed.len(), 1, "{renamed:?}");
    assert!(renamed[0].starts_with("`strongroom key create --description | "), "{renamed:?}");
    let switch = broken(|argument| argument.default_value("something else"));
    assert!(switch[0].contains("is no longer `default"), "{switch:?}");
    let demanding = Cli::command().mut_subcommand("key", |key| {
        key.mut_subcommand("create", |create| create.arg(Arg::new("x").long("x").required(true)))
    });
    let broken = compare(&record, &items(demanding)).broken;
    let text = "`strongroom key create --x` is new, and every use of `strongroom key create` \
                would need it";
    assert_eq!(broken, [text]);
}

#[test]
fn profiles_are_as_recorded() {
    let complete = serde_json::json!({ "profiles": { "any": {} } });
    let keys = strongroom_compat_check::keys::of::<ProfileFile>(&complete);
    hold("configuration", "client", keys);
}

#[test]
fn exit_codes_are_as_recorded() {
    let codes = [
        ("done", commands::EXIT_SUCCESS),
        ("failed", failure::EXIT_FAILURE),
        ("status of a node that is not unsealed", commands::status::EXIT_NOT_UNSEALED),
    ];
    let items = codes.map(|(name, code)| Item::new(name).with(code.to_string()));
    hold("exit-codes", "command", items);
}

/// Every text in the programs' source that is the name of an environment variable, or the prefix of
/// those that follow from configuration keys.
#[test]
fn environment_variables_are_as_recorded() {
    let fits = |text: &str| {
        let general = ["HOME", "NO_COLOR", "XDG_CONFIG_HOME", "XDG_STATE_HOME"];
        let name = text.strip_prefix("STRONGROOM_").is_some_and(|rest| {
            !rest.is_empty() && rest.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        });
        name || general.contains(&text)
            || crate::environment::OBJECT_STORE_VARIABLES.contains(&text)
    };
    let parts: [(&str, &[&str]); 4] = [
        ("command", &["clients/commands"]),
        (
            "node",
            &[
                "server/node",
                "server/jobs",
                "server/diagnosis",
                "server/api",
                "server/adapters",
                "server/server",
                "io/server-common",
            ],
        ),
        ("front", &["clients/front", "io/server-common"]),
        ("gateway", &["clients/s3-gateway", "io/server-common"]),
    ];
    for (part, crates) in parts {
        let folders =
            crates.iter().map(|name| format!("{}/../../{name}", env!("CARGO_MANIFEST_DIR")));
        let found: BTreeSet<_> = folders.flat_map(|folder| source::texts(&folder, fits)).collect();
        hold("environment", part, found.iter().map(Item::new));
    }
}
