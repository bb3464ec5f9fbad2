//! The help of every command.

use clap::{Command, Id};

const INTRODUCTION: &str = "\
# Commands

This page has the help of every command. The options of `strongroom` itself apply to all commands that call a cluster.
[Configuration](configuration.md) explains profiles and variables.";

pub(super) fn page() -> Vec<String> {
    let mut lines = vec![INTRODUCTION.to_owned()];
    let program = crate::args::command();
    let general: Vec<_> =
        program.get_arguments().map(|argument| argument.get_id().clone()).collect();
    describe("strongroom", program, &general, &mut lines);
    lines
}

fn describe(path: &str, command: Command, general: &[Id], lines: &mut Vec<String>) {
    let depth = path.matches(' ').count();
    let mut command = command.bin_name(path).term_width(100).mut_args(|argument| {
        let is_general = general.contains(argument.get_id());
        let is_hidden = argument.is_hide_set() || (depth > 0 && is_general);
        argument.hide(is_hidden).hide_env_values(true)
    });
    lines.push(format!("\n{} {path}\n\n```text", if depth < 2 { "##" } else { "###" }));
    let help = command.render_help().to_string();
    lines.extend(help.trim_end().lines().map(|line| line.trim_end().to_owned()));
    lines.push("```".to_owned());

    let mut subcommands: Vec<_> = command
        .get_subcommands()
        .filter(|it| !it.is_hide_set() && it.get_name() != "help")
        .collect();
    subcommands.sort_by_key(|subcommand| subcommand.get_name());
    for subcommand in subcommands {
        describe(&format!("{path} {}", subcommand.get_name()), subcommand.clone(), general, lines);
    }
}
