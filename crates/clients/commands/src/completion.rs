//! Shell completion. The shell's script calls this program each time the user presses Tab.

use std::{
    env,
    ffi::{OsStr, OsString},
    process::ExitCode,
    time::Duration,
};

use anyhow::Context as _;
use clap::{Arg, Args as _, Command, FromArgMatches as _, ValueHint};
use clap_complete::{ArgValueCompleter, CompleteEnv, CompletionCandidate, Shell, env::Shells};
use strongroom_admin_workflows::pages::list_all;
use strongroom_client::{limits, proto::ListAliasesRequest};

use crate::{
    args,
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session},
    environment::Environment,
    global_args::GlobalArgs,
    help::HelpExtent,
    profile,
};

/// The environment variable that the completion scripts set to the name of their shell.
const COMPLETION_VARIABLE: &str = "STRONGROOM_COMPLETE";
/// The time limit for fetching aliases, during which the shell is blocked.
const ALIAS_FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// An addition to the library's zsh script, which would escape `~` and `$` in paths. It also
/// completes immediately, because zsh loads a package's script only at the first Tab.
const ZSH_SCRIPT_SUFFIX: &str = r"function _NAME() {
    if [[ $PREFIX == [~\$]* ]]; then _files; else _clap_dynamic_completer_NAME; fi
}
compdef _NAME NAME
[[ $funcstack[1] != _NAME ]] || _NAME
";

/// Prints the script that sets up Tab completion of this program in the given shell.
pub(crate) fn print_completion_script(shell: Shell) -> anyhow::Result<u8> {
    let is_ctl =
        env::args_os().next().is_some_and(|it| it.as_encoded_bytes().ends_with(b"strongroomctl"));
    let name = if is_ctl { "strongroomctl" } else { "strongroom" };
    let shells = Shells::builtins();
    let completer = shells.completer(&shell.to_string()).context("this shell is not supported")?;
    let mut script = Vec::new();
    completer.write_registration(COMPLETION_VARIABLE, name, name, name, &mut script)?;
    if shell == Shell::Zsh {
        script.extend(ZSH_SCRIPT_SUFFIX.replace("NAME", name).bytes());
    }
    crate::output::write_all(&script)?;
    Ok(EXIT_SUCCESS)
}

/// Prints the completion candidates and returns the exit code, if a completion script started this
/// process. Returns `None` otherwise.
pub(crate) fn complete_if_requested() -> Option<ExitCode> {
    if env::args_os().nth(1)? != "--" {
        return None;
    }
    let program = || {
        crate::stdio::silence_stderr();
        args::with_help(
            with_value_completers(args::definition_for_arguments(&typed_words())),
            HelpExtent::All,
        )
    };
    let completion = CompleteEnv::with_factory(program).var(COMPLETION_VARIABLE);
    match completion.try_complete(env::args_os(), env::current_dir().ok().as_deref()) {
        Ok(was_asked) => was_asked.then_some(ExitCode::SUCCESS),
        Err(_) => Some(ExitCode::FAILURE),
    }
}

/// Returns the words of the command line that is being completed, rejoining those that Bash split
/// at `=` and `:`.
fn typed_words() -> Vec<OsString> {
    let mut words = Vec::<OsString>::new();
    let mut follows_separator = false;
    for word in env::args_os().skip(2) {
        let is_separator = word == "=" || word == ":";
        match words.last_mut() {
            Some(last) if is_separator || follows_separator => last.push(word),
            _ => words.push(word),
        }
        follows_separator = is_separator;
    }
    words
}

/// Adds Tab completion of profiles, key aliases and paths to the arguments of a command and its
/// subcommands.
fn with_value_completers(command: Command) -> Command {
    let is_creation = command.get_name() == "create";
    let complete = |argument: Arg| match argument.get_id().as_str() {
        "profile" => argument.add(ArgValueCompleter::new(complete_profiles)),
        "alias_name" if is_creation => argument,
        "alias_name" | "key_id" | "source_key_id" | "destination_key_id" => {
            argument.add(ArgValueCompleter::new(complete_aliases))
        }
        _ if may_be_path(&argument) => argument.value_hint(ValueHint::AnyPath),
        _ => argument,
    };
    command.mut_args(complete).mut_subcommands(with_value_completers)
}

/// Returns whether Tab completion should offer file names for this argument, judging by the name of
/// its value.
fn may_be_path(argument: &Arg) -> bool {
    let mut names = argument.get_value_names().unwrap_or_default().iter();
    argument.get_action().takes_values()
        && names.any(|name| ["DEST", "DIR", "FILE", "LOCATION"].iter().any(|it| name.contains(it)))
}

/// Returns the sorted names that start with `prefix`. Only names without special characters are
/// offered, because Bash inserts a candidate without quoting it.
fn completion_candidates(
    names: impl Iterator<Item = String>,
    prefix: &str,
) -> Vec<CompletionCandidate> {
    let is_plain = |c: char| c.is_alphanumeric() || "/_-.".contains(c);
    let mut names: Vec<_> =
        names.filter(|name| name.starts_with(prefix) && name.chars().all(is_plain)).collect();
    names.sort_unstable();
    names.into_iter().map(CompletionCandidate::new).collect()
}

/// Offers the names of the user's connection profiles for Tab completion of `--profile`.
fn complete_profiles(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let names =
        profile::load_all_profiles(&Environment::from_process()).into_iter().map(|(name, _)| name);
    completion_candidates(names, &prefix.to_string_lossy())
}

/// Completes key aliases. Offers none unless all can be fetched in time, because a partial list
/// could make a wrong alias look unique.
fn complete_aliases(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let prefix = prefix.to_string_lossy();
    if prefix.starts_with('-') {
        return Vec::new();
    }
    let names = fetch_aliases_for_completion().unwrap_or_default().into_iter().map(|name| {
        let short = name.strip_prefix("alias/").unwrap_or(&name);
        let means_the_same = strongroom_admin_workflows::names::key(short) == name;
        if means_the_same && !prefix.starts_with("alias/") { short.to_owned() } else { name }
    });
    completion_candidates(names, &prefix)
}

/// Fetches the names of all key aliases from the cluster, within the short time for which the shell
/// may be blocked.
fn fetch_aliases_for_completion() -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    let found = &mut names;
    with_session(
        &typed_connection_args()?,
        &Environment::from_process(),
        |session: CommandSession| async move {
            let limit = limits::ALIASES_PAGE_MAX as u32;
            let pages = list_all(&session, ListAliasesRequest { limit, ..<_>::default() });
            let aliases = tokio::time::timeout(ALIAS_FETCH_TIMEOUT, pages).await??;
            found.extend(aliases.into_iter().map(|alias| alias.alias_name));
            Ok(EXIT_SUCCESS)
        },
    )?;
    Ok(names)
}

/// Extracts the connection flags from the typed line, which is too incomplete to be parsed as a
/// whole.
fn typed_connection_args() -> anyhow::Result<GlobalArgs> {
    let parser = GlobalArgs::augment_args(Command::new("strongroom").no_binary_name(true));
    let mut kept = Vec::new();
    let mut words = typed_words().into_iter();
    while let Some(word) = words.next() {
        let Some(flag) = word.to_str().and_then(|word| word.strip_prefix("--")) else { continue };
        let is_named = |it: &Arg| it.get_long() == flag.split('=').next();
        if parser.get_arguments().any(|it| is_named(it) && it.get_action().takes_values()) {
            let value = if flag.contains('=') { None } else { words.next() };
            kept.push(word);
            kept.extend(value);
        }
    }
    let global = GlobalArgs::from_arg_matches(&parser.try_get_matches_from(kept)?)?;
    // JSON output suppresses the spinner.
    Ok(GlobalArgs { output: Some(crate::output::Format::Json), ..global })
}
