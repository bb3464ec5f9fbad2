//! What a newcomer does: `strongroom dev`, and a shell with nothing but the variables that it prints.

mod advice;
mod files;
mod guesses;
mod long_examples;

use std::{
    env, fs,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use strongroom_testkit::server_binary;
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Test vectors.
const FIXED: &str = "--access-key-id AKIAIOSFODNN7EXAMPLE \
    --secret-access-key testtesttesttesttesttesttesttesttesttest";

/// A development server, and a terminal beside it.
struct Terminal<'a> {
    folder: &'a Path,
    server: tokio::process::Child,
    /// The lines that have set variables so far.
    exports: String,
    /// Whether commands write to a pseudo-terminal instead of a pipe. That needs the program `script`.
    has_tty: bool,
}

impl<'a> Terminal<'a> {
    /// Returns the server's errors if it does not start.
    async fn open(folder: &'a Path, flags: &str) -> Result<Self, String> {
        Self::open_with(&server_binary().unwrap(), folder, flags).await
    }

    async fn open_with(program: &Path, folder: &'a Path, flags: &str) -> Result<Self, String> {
        let log = folder.join("server.log");
        let mut command = tokio::process::Command::new(program);
        command.args(["dev", "--listen=127.0.0.1:0", "--monitor=127.0.0.1:0", "--dir=my server"]);
        command.args(flags.split_whitespace()).current_dir(folder).env_clear().kill_on_drop(true);
        let mut server =
            command.stdout(Stdio::piped()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();

        let mut printed = BufReader::new(server.stdout.take().unwrap());
        let mut exports = String::new();
        while !exports.contains("Ctrl-C") {
            let line =
                tokio::time::timeout(Duration::from_mins(2), printed.read_line(&mut exports));
            if line.await.unwrap().unwrap() == 0 {
                return Err(fs::read_to_string(log).unwrap());
            }
        }
        Ok(Self { folder, server, exports, has_tty: false })
    }

    /// Runs each line with `$ `, which must succeed unless it ends with `# fails`. The lines below it
    /// must be in its output; `…` stands for any text.
    fn run(&mut self, transcript: &str) {
        let program = server_binary().unwrap();
        let path = format!("{}:{}", program.parent().unwrap().display(), env::var("PATH").unwrap());
        let mut output = String::new();
        for line in transcript.lines().map(str::trim) {
            let Some(command) = line.strip_prefix("$ ") else {
                assert!(output.lines().any(|it| matches(it, line)), "{line:?} is not in: {output}");
                continue;
            };
            let mut bash = self.shell(&format!("exec 2>&1\n{}{command}", self.exports));
            bash.current_dir(self.folder).env_clear().env("PATH", &path).env("HOME", self.folder);
            let done = bash
                .env("AWS_EC2_METADATA_DISABLED", "true")
                .stdin(Stdio::null())
                .output()
                .unwrap();
            output = String::from_utf8_lossy(&done.stdout).into_owned();
            let (status, must_succeed) = (done.status, !command.ends_with("# fails"));
            assert_eq!(status.success(), must_succeed, "{command}: {status}: {output}");
            if command.starts_with(". ") || command.starts_with("export ") {
                self.exports.extend([command, "\n"]);
            }
        }
    }

    /// Returns the command that runs `lines` in bash, and fails with the first of them that fails.
    fn shell(&self, lines: &str) -> Command {
        const ON_TTY: &str = r#"SHELL=$BASH exec script -qec "set -eo pipefail; $0" /dev/null"#;
        let mut bash = Command::new("bash");
        bash.args(["-eo", "pipefail", "-c"]).args(self.has_tty.then_some(ON_TTY)).arg(lines);
        bash
    }
}

fn matches(line: &str, pattern: &str) -> bool {
    pattern.split('…').try_fold(line, |rest, part| Some(rest.split_once(part.trim())?.1)).is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exports_leave_the_profiles_of_a_script_alone() {
    let folder = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(folder.path(), "").await.unwrap();
    terminal.run(
        r#"$ strongroom whoami
        user/strongroom-dev
        $ unset STRONGROOM_PROFILE; strongroom whoami
        user/developer
        $ cd 'my server'; sed -n '/profiles.administrator/,+3p' client.toml | sed s/administrator]/default]/ > own.toml
        $ export STRONGROOM_CLIENT_CONFIG='my server/own.toml'
        $ strongroom whoami
        user/root
        $ printf '[profiles.dev]\naddress = ["127.0.0.1:1"]\n' >> "$STRONGROOM_CLIENT_CONFIG"
        $ strongroom whoami
        user/root
        $ STRONGROOM_PROFILE=mistyped strongroom whoami # fails
        there is no profile
        $ unset STRONGROOM_CLIENT_CONFIG; STRONGROOM_ADDRESS=127.0.0.1:1 strongroom whoami # fails
        --ca"#,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn other_fixed_material_is_refused_after_a_rotation() {
    let folder = tempfile::tempdir().unwrap();
    let open_with_material = async |byte: u8| {
        let material = data_encoding::BASE64.encode(&[byte; 32]);
        let file = format!("[keys.test]\nmaterial = '{material}'");
        fs::write(folder.path().join("keys.toml"), file).unwrap();
        Terminal::open(folder.path(), "--apply keys.toml").await
    };
    for _start in 0..2 {
        let mut terminal = open_with_material(1).await.unwrap();
        terminal.run("$ strongroom key rotate test");
        terminal.server.kill().await.unwrap();
    }
    let errors = open_with_material(2).await.err().unwrap();
    assert!(errors.contains("another material"), "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_key_whose_alias_was_deleted_is_not_created_again() {
    let folder = tempfile::tempdir().unwrap();
    let material = data_encoding::BASE64.encode(&[1; 32]);
    fs::write(folder.path().join("keys.toml"), format!("keys.test.material = '{material}'"))
        .unwrap();
    let mut terminal = Terminal::open(folder.path(), "--apply keys.toml").await.unwrap();
    terminal.run(
        "$ strongroom key show test --json | grep '\"arn\"' > before && strongroom alias delete test
        $ echo '[keys.test]' | strongroom apply - # fails
        its alias was deleted",
    );
    terminal.server.kill().await.unwrap();
    let mut terminal = Terminal::open(folder.path(), "--apply keys.toml").await.unwrap();
    terminal.run("$ strongroom key show test --json | grep '\"arn\"' | cmp - before");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_an_application_are_written_whole_or_no_access_key_is_created() {
    let folder = tempfile::tempdir().unwrap();
    Terminal::open(folder.path(), "--region on-1").await.unwrap().run(
        r#"$ strongroom user create shop
        $ touch taken.env.ca.pem
        $ strongroom access-key create shop --env-out taken.env # fails
        $ strongroom access-key create shop --env-out /dev/stdout # fails
        needs a regular file
        $ strongroom key allow $KEY --user shop --env-out shop.env # fails
        nothing was changed
        $ strongroom grant list $KEY --output json
        "grants"…[]
        $ strongroom access-key list shop --output json
        "access_keys"…[]
        $ cat my*/tls/ca.pem my*/tls/ca-key.pem > with-key.pem
        $ strongroom --ca with-key.pem access-key create shop --env-out "it's.env"
        $ stat -c %a "it's.env"
        600
        $ . "./it's.env"
        $ echo $AWS_REGION $AWS_DEFAULT_REGION $NODE_EXTRA_CA_CERTS
        on-1 on-1 /…/it's.env.ca.pem
        $ cmp "$AWS_CA_BUNDLE" my*/tls/ca.pem
        $ STRONGROOM_TOKEN=$AWS_ACCESS_KEY_ID.$AWS_SECRET_ACCESS_KEY strongroom whoami
        user/shop
        $ strongroom user delete shop # fails
        `access-key delete`
        $ strongroom access-key delete $AWS_ACCESS_KEY_ID
        $ strongroom user delete shop"#,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_can_be_limited_to_one_tenant() {
    let folder = tempfile::tempdir().unwrap();
    Terminal::open(folder.path(), "").await.unwrap().run(
        "$ strongroom key allow $KEY --user acme --context-subset tenant=acme --token-out acme
        $ strongroom --token-file acme data-key --key-id $KEY --context tenant=acme
        $ strongroom --token-file acme data-key --key-id $KEY --context tenant=globex # fails
        ACCESS_DENIED",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_that_no_grant_can_have_leaves_no_user() {
    let folder = tempfile::tempdir().unwrap();
    Terminal::open(folder.path(), "").await.unwrap().run(
        "$ strongroom key create --alias macs --spec HMAC_256 --usage GENERATE_VERIFY_MAC
        $ strongroom key allow macs --user shop --context-subset tenant=a # fails
        only a symmetric encryption key
        $ strongroom key allow $KEY --user shop --context-subset={1..9}=a # fails
        at most 8 pairs
        $ strongroom user show shop # fails",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_widens_no_rights_and_hides_no_mistake_in_a_policy_file() {
    let folder = tempfile::tempdir().unwrap();
    let write_policy = |user: &str| {
        let names = ["root", user].map(|name| format!("arn:aws:iam::000000000000:{name}"));
        let policy = serde_json::json!({ "Statement": {
            "Effect": "Allow", "Principal": { "AWS": names }, "Action": "kms:*", "Resource": "*",
        }});
        fs::write(folder.path().join("a.json"), policy.to_string()).unwrap();
    };
    fs::write(folder.path().join("keys.toml"), "keys.a.policy = 'a.json'").unwrap();
    write_policy("user/developer");
    for line in [
        "$ strongroom policy detach aws --user aws",
        "$ STRONGROOM_TOKEN=$AWS_ACCESS_KEY_ID.$AWS_SECRET_ACCESS_KEY strongroom key create # fails",
    ] {
        let mut terminal = Terminal::open(folder.path(), "--apply keys.toml").await.unwrap();
        terminal.run(line);
        terminal.server.kill().await.unwrap();
    }
    write_policy("user/mistyped");
    let refusal = Terminal::open(folder.path(), "--apply keys.toml").await.err().unwrap();
    assert!(refusal.contains("mistyped"), "{refusal}");
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_development_server_keeps_its_fixed_identity_and_refuses_another() {
        let folder = tempfile::tempdir().unwrap();
        let open = async |flags: &str| Terminal::open(folder.path(), flags).await;
        let first = format!("--region eu-west-1 --account 111122223333 {FIXED}");
        for (flags, user) in [(first.as_str(), "first"), (first.as_str(), "again"), ("", "without")]
        {
            let mut terminal = open(flags).await.unwrap();
            terminal.run(&format!(
                "$ strongroom key create
            arn:aws:kms:eu-west-1:111122223333:key/
            $ strongroom audit list
            $ strongroom --profile user key create # fails
            ACCESS_DENIED
            $ strongroom --profile administrator data-key --key-id $KEY # fails
            ACCESS_DENIED
            $ echo $AWS_DEFAULT_REGION $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY
            eu-west-1 AKIAIOSFODNN7EXAMPLE testtest
            $ STRONGROOM_TOKEN=$AWS_ACCESS_KEY_ID.$AWS_SECRET_ACCESS_KEY strongroom whoami
            user/aws
            $ strongroom key allow $KEY --user {user} --token-out {user}
            $ grep testtest {user} # fails"
            ));
            terminal.server.kill().await.unwrap();
        }
        // As after a start that was killed before it wrote this file.
        fs::remove_file(folder.path().join("my server/aws-credentials")).unwrap();
        open(&first).await.unwrap().server.kill().await.unwrap();

        for (flags, refusal) in [
            ("--region local", "has the region eu-west-1"),
            ("--account 000000000000", "has the account 111122223333"),
            (&FIXED.replace("test", "TEST"), "has another access key"),
            ("--access-key-id test --secret-access-key test", "such as AKIAIOSFODNN7EXAMPLE"),
        ] {
            let errors = open(flags).await.err().unwrap();
            assert!(errors.contains(refusal), "{errors}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_development_server_starts_again_whatever_tests_did() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("keys.toml"), "[keys.orders]\n[users.shop]\n").unwrap();
        let flags = format!("--apply keys.toml --s3 --s3-listen 127.0.0.1:0 {FIXED}");
        for damage in [
            "key schedule-deletion orders; strongroom key schedule-deletion $KEY",
            "user delete shop",
            "access-key delete $AWS_ACCESS_KEY_ID; strongroom policy detach aws-s3 --user aws",
            "token create --user ann --role administrator --token-out ann.token; \
         strongroom --token-file ann.token user delete root; strongroom user delete developer",
            "seal --all",
            "whoami",
        ] {
            let mut terminal = Terminal::open(folder.path(), &flags).await.unwrap();
            terminal.run(&format!(
            "$ STRONGROOM_TOKEN=$AWS_ACCESS_KEY_ID.$AWS_SECRET_ACCESS_KEY strongroom data-key --key-id orders
             $ strongroom --profile user data-key --key-id orders
             $ strongroom --profile administrator key list
             $ strongroom policy simulate aws s3:CreateBucket --resource-arn arn:aws:s3:::first
             allowed
             $ strongroom {damage}"
        ));
            terminal.server.kill().await.unwrap();
        }
    }
}

mod long_upgrade {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_directory_of_the_previous_release_keeps_its_key() {
        let Some(program) = crate::upgrades::earlier_program() else { return };
        let folder = tempfile::tempdir().unwrap();
        let mut earlier = Terminal::open_with(program.as_ref(), folder.path(), "").await.unwrap();
        earlier.server.kill().await.unwrap();
        let key =
            earlier.exports.lines().find_map(|line| line.strip_prefix("export KEY=")).unwrap();
        Terminal::open(folder.path(), "").await.unwrap().run(&format!(
            "$ strongroom data-key --key-id {key}
        $ strongroom policy attach strongroom-dev --user aws
        $ STRONGROOM_TOKEN=$AWS_ACCESS_KEY_ID.$AWS_SECRET_ACCESS_KEY strongroom user create shop"
        ));
    }
}
