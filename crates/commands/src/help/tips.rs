//! What somebody probably wants who typed a command or an argument that does not exist.

use clap::{
    Arg, Command,
    error::{ContextKind, ErrorKind},
};

/// Flags that people try for a length of time.
const LENGTHS: [&str; 7] =
    ["--days", "--duration", "--every", "--expires-in", "--for", "--hours", "--ttl"];

pub(crate) fn meant(error: &clap::Error) -> Option<String> {
    let text = |kind| error.get(kind).map(ToString::to_string);
    let usage = text(ContextKind::Usage)?;
    let program = crate::args::command();
    let mut command = &program;
    for word in usage.split_whitespace().skip(2) {
        let Some(below) = command.find_subcommand(word) else { break };
        command = below;
    }
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            for_command(command.get_name(), &text(ContextKind::InvalidSubcommand)?).map(Into::into)
        }
        ErrorKind::UnknownArgument => for_argument(command, &text(ContextKind::InvalidArg)?),
        _ => None,
    }
}

fn for_command(group: &str, word: &str) -> Option<&'static str> {
    Some(match (group, word) {
        ("key", "del" | "delete" | "destroy" | "remove" | "rm") => {
            "a key is deleted after a waiting period: `strongroom key schedule-deletion KEY`. \
             `strongroom key disable KEY` stops its use, and can be undone"
        }
        ("key", "undelete" | "undo" | "recover") => {
            "`strongroom key cancel-deletion KEY`, or after the waiting period `strongroom key restore`"
        }
        ("kmip", "delete" | "destroy" | "remove" | "rm") => {
            "an object is deleted after a waiting period: `strongroom kmip schedule-deletion`"
        }
        ("access-key", "revoke" | "disable") => {
            "`strongroom access-key deactivate ID`, or `strongroom access-key delete ID`"
        }
        ("audit", "export") => "`strongroom audit list --all --csv`",
        ("cluster", "status" | "health") => "`strongroom status`",
        ("group", "rm") => "`group remove` removes a member, and `group delete` the group",
        ("policy" | "inline" | "identity-provider", "create" | "add" | "update" | "write") => {
            "`put` creates it, or replaces the one with that name"
        }
        ("tag", "add" | "create") => "`set` adds a tag, or replaces the one with that name",
        ("strongroom", "restore") => "`strongroom backup restore`, or `strongroom key restore`",
        ("strongroom", "unlock") => {
            "`strongroom unseal` for nodes, `strongroom user unlock` for a user"
        }
        _ => return None,
    })
}

fn for_argument(command: &Command, word: &str) -> Option<String> {
    if LENGTHS.contains(&word) {
        let is_span = |it: &&Arg| it.get_value_names().is_some_and(|names| names[0] == "SPAN");
        let flags: Vec<_> = command.get_arguments().filter(is_span).map(Arg::to_string).collect();
        return (!flags.is_empty()).then(|| format!("this command takes {}", flags.join(" and ")));
    }
    if command.get_arguments().any(|it| it.get_long() == Some("spec"))
        && command.get_name() == "create"
    {
        if word.starts_with("--rotat") {
            return Some(
                "create the key, and then run `strongroom key enable-rotation`".to_owned(),
            );
        }
        if word == "--name" || !word.starts_with('-') {
            return Some("give the key its name with --alias NAME".to_owned());
        }
    }
    let reads_data = command.get_arguments().any(|it| it.get_long() == Some("in"));
    let is_data = !word.starts_with('-') || ["--file", "--message", "--plaintext"].contains(&word);
    (reads_data && is_data)
        .then(|| "the data comes from --in FILE, or from standard input".to_owned())
}
