//! The commands of `docs/start/first-cluster.md`, run exactly as printed there, with their output.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process_group};
use strongroom_testkit::{acquire_cluster_slot, server_binary, wait};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
};
use uuid::Uuid;

use super::site::take_free_ports;

/// A command ends within this, and a state comes within it.
const PATIENCE: Duration = Duration::from_secs(90);
/// A comment with these words means that the command is repeated until its output matches the page.
const REPEATED: &str = "repeat until";
/// Printed after the output of each command, before its exit code.
const END: &str = "end of the output, exit code:";

/// A command and the lines that the page shows below it.
#[derive(Debug, Default)]
struct Step {
    command: String,
    output: Vec<String>,
}

/// The commands of all `console` blocks, in order.
fn documented() -> Vec<Step> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/start/first-cluster.md");
    let page = fs::read_to_string(page).unwrap();
    let blocks = page.split("```console\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let mut steps: Vec<Step> = Vec::new();
    for line in blocks.flat_map(str::lines) {
        match line.strip_prefix("$ ") {
            Some(command) => steps.push(Step { command: command.to_owned(), output: Vec::new() }),
            None if line == "…" => {}
            None => steps.last_mut().expect("a command comes first").output.push(line.to_owned()),
        }
    }
    steps
}

/// A line without the parts that differ between runs: spaces, ids, times, counts, the leader.
/// Numbers as in `3 of 5` stay.
fn comparable(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_count = |at: usize| {
        let beside = [at.checked_sub(1), Some(at + 1)].into_iter().flatten();
        !beside.filter_map(|at| words.get(at)).any(|word| *word == "of")
    };
    let word = |(at, word): (usize, &&str)| {
        let last = word.rsplit('/').next().unwrap_or_default();
        let digits = word.bytes().all(|byte| byte.is_ascii_digit());
        let of_time = |byte: u8| byte.is_ascii_digit() || b"-:TZ".contains(&byte);
        if Uuid::try_parse(last).is_ok() {
            word.replace(last, "<id>")
        } else if word.len() == 20 && word.bytes().all(of_time) {
            "<time>".to_owned()
        } else if digits && is_count(at) {
            "<count>".to_owned()
        } else if ["leader", "follower"].contains(word) {
            "<role>".to_owned()
        } else {
            (*word).to_owned()
        }
    };
    words.iter().enumerate().map(word).collect::<Vec<_>>().join(" ")
}

/// The first line of `shown` that is missing in `printed`, in this order.
fn missing<'a>(shown: &'a [String], printed: &[String]) -> Option<&'a String> {
    let mut printed = printed.iter().map(|line| comparable(line));
    shown.iter().find(|line| {
        let line = comparable(line);
        !printed.any(|printed| printed == line)
    })
}

/// A shell in which a user types the commands. It ends with this value, and so do all processes
/// that it started.
struct Shell {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    folder: Option<TempDir>,
}

impl Shell {
    /// In the folder of a checkout in which the program was built.
    async fn start() -> Self {
        let folder = TempDir::with_prefix("strongroom-page-").unwrap();
        for made in ["target/debug", "tmp"] {
            fs::create_dir_all(folder.path().join(made)).unwrap();
        }
        let program = folder.path().join("target/debug/strongroom");
        symlink(server_binary().unwrap().canonicalize().unwrap(), program).unwrap();
        let mut process = Command::new("bash")
            .args(["--noprofile", "--norc"])
            .current_dir(folder.path())
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", folder.path())
            .env("TMPDIR", folder.path().join("tmp"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();
        let mut input = process.stdin.take().unwrap();
        input.write_all(b"exec 2>&1\n").await.unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, input, output, folder: Some(folder) }
    }

    /// Runs a command; its exit code and all that it printed.
    async fn run(&mut self, command: &str) -> (i32, Vec<String>) {
        // The line end closes a comment. The following commands must not become the input of this
        // one.
        let typed = format!("{{ {command}\n}} </dev/null\ncode=$?; echo; echo \"{END} $code\"\n");
        self.input.write_all(typed.as_bytes()).await.unwrap();
        let mut lines = Vec::new();
        let reading = async {
            loop {
                let line = self.output.next_line().await.unwrap().expect("the shell runs on");
                if let Some(code) = line.strip_prefix(END) {
                    return code.trim().parse().unwrap();
                }
                lines.push(line);
            }
        };
        let code = tokio::time::timeout(PATIENCE, reading).await;
        (code.unwrap_or_else(|_| panic!("{command}: no end within {PATIENCE:?}")), lines)
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The nodes are in the shell's process group. It fails only if all have ended.
        if let Some(group) = self.process.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _gone = kill_process_group(group, Signal::KILL);
        }
        if std::thread::panicking()
            && let Some(folder) = self.folder.take()
        {
            println!("files and logs are kept in {}", folder.keep().display());
        }
    }
}

#[test]
fn a_line_that_differs_in_more_than_ids_times_counts_and_roles_is_missing() {
    let shown = ["node-2  unsealed  3 of 5  leader  31  2026-11-23T20:04:29Z".to_owned()];
    let printed = |line: &str| [String::new(), line.to_owned()];
    let alike = printed("node-2 unsealed 3 of 5 follower 7 2030-01-01T00:00:00Z");
    assert_eq!(missing(&shown, &alike), None);
    for other in [
        "node-2 sealed 3 of 5 follower 7 2030-01-01T00:00:00Z",
        "node-2 unsealed 2 of 5 follower 7 2030-01-01T00:00:00Z",
        "node-2 unsealed 3 of 5 follower 7",
    ] {
        assert_eq!(missing(&shown, &printed(other)), Some(&shown[0]), "{other}");
    }
}

mod long_command_line {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_commands_of_the_tour_print_what_its_page_shows() {
        let _turn = acquire_cluster_slot().await;
        let steps = documented();
        assert!(steps.len() > 30, "{steps:?}");
        let mut shell = Shell::start().await;
        let mut addresses = Vec::new();
        for Step { command, output } in &steps {
            let replace = |text: &String| {
                let replaced =
                    |text: String, (given, free): &(String, String)| text.replace(given, free);
                addresses.iter().fold(text.clone(), replaced)
            };
            let (typed, shown) = (replace(command), output.iter().map(replace).collect::<Vec<_>>());
            if command.contains(REPEATED) {
                let shell = tokio::sync::Mutex::new(&mut shell);
                let look = || async {
                    let (_, printed) = shell.lock().await.run(&typed).await;
                    anyhow::ensure!(missing(&shown, &printed).is_none(), "{}", printed.join("\n"));
                    Ok(())
                };
                wait::until(command, PATIENCE, look).await.unwrap();
                continue;
            }
            let (code, printed) = shell.run(&typed).await;
            let all = printed.join("\n");
            let refused = shown.iter().any(|line| line.starts_with("error: "));
            assert_eq!(code != 0, refused, "{command}: exit code {code}\n{all}");
            let missing = missing(&shown, &printed);
            assert!(
                missing.is_none(),
                "{command} does not print\n{}\nbut\n{all}",
                missing.unwrap()
            );
            if command.starts_with("strongroom tls init ") {
                let (_, folder) = shell.run("pwd").await;
                addresses = take_free_ports(&PathBuf::from(&folder[0]));
            }
        }
        // The last command told the nodes to stop.
        shell.run("wait").await;
        let (_, panics) = shell.run("grep 'panicked at' *.log").await;
        assert_eq!(panics.concat(), "");
    }
}
