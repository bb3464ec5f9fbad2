//! The help of each command that gives access names the command that takes it away.

use clap::Command;

/// Each command that gives access, and the command lines that take that access away.
const OPPOSITES: &[(&str, &str)] = &[
    ("access-key activate", "access-key deactivate ID"),
    ("access-key create", "user revoke USER"),
    ("certificate reinstate", "certificate revoke CERTIFICATE"),
    ("emergency-access begin", "emergency-access cancel --profile operator; user revoke NAME"),
    ("grant create", "grant revoke KEY --user NAME"),
    ("group add", "group remove GROUP USER"),
    ("identity-provider put", "identity-provider delete URL"),
    ("key allow", "key disallow KEY --user NAME"),
    ("key enable", "key disable KEY"),
    ("key policy put", "key policy put KEY EARLIER-FILE"),
    ("key tag set", "key tag remove KEY NAME"),
    ("kmip create-client", "user revoke NAME"),
    ("kmip enable", "kmip disable OBJECT"),
    ("luks enroll", "luks remove DEVICE --slot NUMBER"),
    (
        "maintenance open",
        "maintenance cancel --profile operator; maintenance close --profile operator",
    ),
    ("policy attach", "policy detach POLICY --user NAME"),
    ("policy inline put", "policy inline delete POLICY --user NAME"),
    ("policy put", "policy restore NAME EARLIER-VERSION; policy detach NAME --user USER"),
    ("role assume", "role revoke-sessions ROLE"),
    ("role attach", "role detach PRINCIPAL ROLE"),
    ("role create", "role delete NAME"),
    ("role update", "role update NAME --trust EARLIER-FILE"),
    ("ssh sign", "ssh revoke --krl LIST --in CERTIFICATE"),
    ("team create", "user revoke LEAD; user list --path-prefix /teams/NAME/; user revoke MEMBER"),
    ("team share", "team unshare KEY --team NAME"),
    ("tls client", "certificate revoke CERTIFICATE"),
    ("tls front", "certificate revoke CERTIFICATE"),
    ("tls operator", "certificate revoke CERTIFICATE"),
    ("token create", "token revoke --user NAME"),
    ("unsealer add", "unsealer cancel --profile operator; unsealer remove NAME --profile operator"),
    ("user certificate-login", "user certificate-login USER off"),
    ("user tag", "user untag USER NAME"),
    ("user unlock", "lock-out USER"),
];

/// Begins the help of each command that gives access with the command that takes it away.
pub(super) fn with_opposite(mut command: Command, parent_path: &str) -> Command {
    let path = format!("{parent_path}{}", command.get_name());
    if let Some((_, opposite)) = OPPOSITES.iter().find(|(giving, _)| *giving == path) {
        let rest = command.get_after_help().map(|text| format!("\n\n{text}")).unwrap_or_default();
        let lines = opposite.replace("; ", "\n  strongroom ");
        command =
            command.after_help(format!("To take the access away:\n  strongroom {lines}{rest}"));
    }
    command.mut_subcommands(|below| with_opposite(below, &format!("{path} ")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::args;

    /// Returns the paths of all commands below `group` that can be run.
    fn paths_below(group: &Command) -> BTreeSet<String> {
        let listed = group.get_subcommands().filter(|it| !it.is_hide_set());
        let paths = listed.filter(|it| it.get_name() != "help").flat_map(|command| {
            let name = command.get_name();
            let below = paths_below(command).into_iter().map(move |it| format!("{name} {it}"));
            below.chain((!command.has_subcommands()).then(|| name.to_owned()))
        });
        paths.collect()
    }

    #[test]
    fn every_command_has_an_opposite_or_is_listed_as_needing_none() {
        let mut unlisted = paths_below(&args::command());
        let lines = include_str!("without-opposite.txt").lines();
        let without = lines.filter(|it| !it.starts_with('#') && !it.is_empty()).flat_map(|line| {
            let (group, names) = line.split_once(':').unwrap();
            names.split_whitespace().map(move |name| format!("{group} {name}").trim().to_owned())
        });
        for path in without.chain(OPPOSITES.iter().map(|(giving, _)| (*giving).to_owned())) {
            assert!(unlisted.remove(&path), "`{path}` is no command, or is listed twice");
        }
        assert!(unlisted.is_empty(), "add {unlisted:?} to OPPOSITES or to without-opposite.txt");
    }

    #[test]
    fn the_help_of_a_command_that_gives_access_names_an_opposite_that_parses() {
        let mut root = args::command();
        let lines =
            OPPOSITES.iter().flat_map(|(giving, all)| all.split("; ").map(move |it| (giving, it)));
        for (giving, opposite) in lines {
            let command =
                giving.split(' ').fold(&root, |group, name| group.find_subcommand(name).unwrap());
            assert!(command.get_after_help().unwrap().to_string().contains(opposite), "{giving}");
            let words = opposite.split(' ').map(|word| match word {
                "ROLE" => "auditor",
                "NAME" => "shop",
                "NUMBER" | "EARLIER-VERSION" => "1",
                word => word,
            });
            root.try_get_matches_from_mut(["strongroom"].into_iter().chain(words)).unwrap();
        }
    }
}
