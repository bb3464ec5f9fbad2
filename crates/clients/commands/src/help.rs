//! Additions to the generated help: headings that group the commands, opposites, and examples.

mod opposites;

use std::{ffi::OsString, fmt::Write as _};

use clap::Command;

use self::opposites::with_opposite;

/// The commands for daily work, which `--help` lists, by heading.
const DAILY_COMMANDS: &[(&str, &str)] = &[
    ("Keys", "key apply"),
    ("Using keys", "encrypt decrypt file data-key sign verify"),
    ("Access and audit", "login whoami team user policy audit lock-out"),
    ("Cluster", "dev status doctor unseal backup"),
];

/// The commands that `help --all` lists, by heading.
const ALL_COMMANDS: &[(&str, &str)] = &[
    ("Keys", "key alias apply"),
    ("Encryption", "encrypt decrypt re-encrypt data-key data-key-pair file random"),
    (
        "Signatures, MACs and shared secrets",
        "sign verify mac verify-mac derive-shared-secret encapsulate decapsulate",
    ),
    (
        "Access and audit",
        "login logout whoami team user group role policy grant token access-key certificate identity-provider approval lock-out changes audit",
    ),
    ("Cluster", "setup status doctor cluster backup tls join recover health debug"),
    ("Shares and unsealing", "init unseal seal share unsealer maintenance rekey emergency-access"),
    ("Servers", "dev server front s3"),
    ("Hosts, databases and Kubernetes", "ssh ssh-agent kmip luks credential k8s-kms"),
    ("This program", "version completions man-pages"),
];

/// Examples for commands whose own help has none: one command line on each line, without the
/// program's name.
const EXAMPLES: &str = include_str!("help/examples.txt");

/// Which commands the program's top-level help lists: those for daily work, or all.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HelpExtent {
    Daily,
    All,
}

impl HelpExtent {
    /// Detects `help --all`, and removes the flag from `arguments`, because clap's own `help`
    /// command accepts none.
    pub(crate) fn take(arguments: &mut Vec<OsString>, program: &Command) -> Self {
        let is_help = |word: &OsString| word == "help" || word == "--help" || word == "-h";
        let is_all = |word: &OsString| word == "--all" || word == "-a";
        // After a subcommand, both words belong to that subcommand, as in
        // `audit list --user help --all`.
        let has_command =
            |words: &[OsString]| words.iter().any(|word| program.find_subcommand(word).is_some());
        match arguments.as_slice() {
            [_, before @ .., help, all] if is_help(help) && is_all(all) && !has_command(before) => {
                arguments.pop();
                Self::All
            }
            _ => Self::Daily,
        }
    }
}

/// Groups the commands in the help under headings, and adds examples to each command.
pub(crate) fn with_grouped_help(root: Command, extent: HelpExtent) -> Command {
    let (heading, name) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let headings = if extent == HelpExtent::All { ALL_COMMANDS } else { DAILY_COMMANDS };
    for (title, names) in headings {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(
                template,
                "  {name}{:20}{name:#}  {}",
                command.get_name(),
                wrap_command_summary(&about)
            );
            if extent == HelpExtent::All && command.has_subcommands() {
                let below: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
                let _ =
                    writeln!(template, "{:24}({})", "", wrap_command_summary(&below.join(", ")));
            }
        }
    }
    if extent == HelpExtent::Daily {
        template.push_str("\n`strongroom help --all` lists all commands.\n");
    }
    let _ = write!(template, "\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    root.help_template(template)
        .mut_subcommands(|command| with_opposite(command, ""))
        .mut_subcommands(with_joined_paragraphs)
        .mut_subcommands(|command| with_help_examples(command, ""))
}

/// Removes the source's line breaks from paragraphs, because clap wraps them to the terminal's width.
/// Indented lines, such as examples, stay as they are.
fn with_joined_paragraphs(mut command: Command) -> Command {
    if let Some(text) = command.get_after_help().map(ToString::to_string) {
        let lines: Vec<_> = text.lines().collect();
        let paragraphs =
            lines.chunk_by(|line, next| is_help_prose_line(line) && is_help_prose_line(next));
        let paragraphs: Vec<_> = paragraphs.map(|lines| lines.join(" ")).collect();
        command = command.after_help(paragraphs.join("\n"));
    }
    command.mut_subcommands(with_joined_paragraphs)
}

/// Returns whether a line of a command's help belongs to a paragraph, rather than being blank or
/// indented.
fn is_help_prose_line(line: &str) -> bool {
    !line.is_empty() && !line.starts_with(' ')
}

/// Wraps a command's description in the top-level help, and indents the continuation lines to its
/// column.
fn wrap_command_summary(about: &str) -> String {
    /// The width in characters of the column of command descriptions in the top-level help.
    const SUMMARY_WIDTH: usize = 75;
    match about.get(..=SUMMARY_WIDTH).and_then(|line| line.rfind(' ')) {
        Some(end) => {
            format!("{}\n{:24}{}", &about[..end], "", wrap_command_summary(&about[end + 1..]))
        }
        None => about.to_owned(),
    }
}

/// Appends the matching lines of `help/examples.txt` to the help of a command and its subcommands.
fn with_help_examples(command: Command, parent_path: &str) -> Command {
    let path = format!("{parent_path}{} ", command.get_name());
    let is_own = |line: &&str| {
        let rest = format!("{line} ").strip_prefix(&path).map(str::to_owned);
        rest.is_some_and(|rest| {
            command.find_subcommand(rest.split(' ').next().unwrap_or_default()).is_none()
        })
    };
    let own: Vec<_> = EXAMPLES.lines().filter(is_own).collect();
    let title = if own.len() == 1 { "Example:" } else { "Examples:" };
    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    let command = match own.as_slice() {
        [] => command,
        own => command
            .after_help(format!("{before}{title}\n  strongroom {}", own.join("\n  strongroom "))),
    };
    command.mut_subcommands(|below| with_help_examples(below, &path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    #[test]
    fn every_command_stands_under_one_heading() {
        let mut listed: Vec<_> =
            ALL_COMMANDS.iter().flat_map(|(_, names)| names.split(' ')).chain(["help"]).collect();
        let root = args::command();
        let mut all: Vec<_> =
            root.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }

    fn without_example(path: &str, command: &Command) -> Vec<String> {
        let below =
            command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
        let below = below.flat_map(|it| without_example(&format!("{path} {}", it.get_name()), it));
        let text = command.get_after_long_help().or(command.get_after_help());
        let lacks = !command.has_subcommands()
            && !text.is_some_and(|text| text.to_string().contains("Example"));
        below.chain(lacks.then(|| path.to_owned())).collect()
    }

    /// The lines of paragraphs that end although the next word would fit.
    fn broken_early(command: &Command, width: usize) -> Vec<String> {
        let help = command.clone().term_width(width).render_help().to_string();
        let pairs = help.lines().zip(help.lines().skip(1));
        let own = pairs.filter(|(line, next)| {
            let word = next.split(' ').next().unwrap_or_default();
            is_help_prose_line(line)
                && is_help_prose_line(next)
                && format!("{line} {word}").chars().count() <= width
        });
        let below = command.get_subcommands().flat_map(|it| broken_early(it, width));
        own.map(|(line, _)| line.to_owned()).chain(below).collect()
    }

    #[test]
    fn paragraphs_fill_the_width_of_the_terminal() {
        for command in args::command().get_subcommands() {
            assert_eq!(broken_early(command, 80), [""; 0]);
        }
    }

    #[test]
    fn every_command_has_an_example() {
        assert_eq!(without_example("", &args::command()), [""; 0]);
        let mut root = args::command();
        let wrong = EXAMPLES.lines().filter_map(|line| {
            let words = ["strongroom"].into_iter().chain(line.split(' '));
            root.try_get_matches_from_mut(words).err().map(|error| format!("{line}: {error}"))
        });
        assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
    }
}
