//! The README's program and the pages for developers, with the output that they show.

mod tenants;

use std::path::Path;

use strongroom_testkit::{node_js, server_binary, skip_without};

use super::Terminal;
use crate::programs::Programs;

const README: &str = include_str!("../../../../../../README.md");
const QUICKSTART: &str = include_str!("../../../../../../docs/start/quickstart.md");
const EXAMPLES: &str = include_str!("../../../../../../docs/start/examples.md");
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples");
const CACHE: &str = env!("CARGO_TARGET_TMPDIR");

/// A terminal with Python's packages and a copy of the examples. `None`: the test is skipped.
async fn open<'a>(folder: &'a Path, needed: &[&str]) -> Option<Terminal<'a>> {
    let programs = Programs::install()?;
    if skip_without("script") || needed.iter().any(|program| skip_without(program)) {
        return None;
    }
    let mut terminal = Terminal::open(folder, "").await.unwrap();
    // Readers type these pages, and some commands refuse a terminal although they accept a pipe.
    terminal.has_tty = true;
    let python = programs.path.split(':').next().unwrap();
    terminal.run(&format!(
        "$ export PATH='{python}':$PATH
        $ cd '{SOURCES}' && cp --parents go/*.go node/*.mjs python/*.py terraform/*.tf ~"
    ));
    Some(terminal)
}

fn transcript(page: &str) -> String {
    let blocks: String =
        page.split("```").filter_map(|block| block.strip_prefix("console\n")).collect();
    assert!(!blocks.is_empty());
    blocks
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quickstart_works_as_printed() {
    let folder = tempfile::tempdir().unwrap();
    let Some(mut terminal) = open(folder.path(), &[]).await else { return };
    terminal.run(
        "$ aws iam create-user --user-name reports
        $ aws --region us-east-1 kms list-keys # fails
        This cluster's region is 'local'",
    );
    terminal.run(&transcript(QUICKSTART));
    terminal.run("$ strongroom file decrypt --in order.enc # fails\na terminal can't show");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_of_the_readme_gets_a_data_key_and_decrypts_it() {
    let folder = tempfile::tempdir().unwrap();
    let Some(mut terminal) = open(folder.path(), &[]).await else { return };
    let program = README.split("```").find_map(|block| block.strip_prefix("python\n")).unwrap();
    std::fs::write(folder.path().join("app.py"), program).unwrap();
    terminal.run(&transcript(README.split_once("In a second terminal").unwrap().1));
    // The commands above have decrypted once, so the program's decryption is the second.
    terminal.run(
        "$ python3 app.py
        $ strongroom audit list --key-id alias/greetings
        GenerateDataKey
        $ test $(strongroom audit list --key-id alias/greetings | grep -c Decrypt) = 2",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_program_reads_the_records_of_the_others_after_a_rotation() {
    let folder = tempfile::tempdir().unwrap();
    let Some(mut terminal) = open(folder.path(), &["node"]).await else { return };
    let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    let modules = node_js::environment(&Path::new(CACHE).join("client-modules"), &clients).unwrap();
    // Go's packages are those of Debian.
    terminal.run(&format!(
        "$ export GO111MODULE=off GOPATH=/usr/share/gocode CGO_ENABLED=0 GOCACHE='{CACHE}/go'
        $ go build -o bin/records-go go/records.go
        $ ln -s '{}/node_modules' node/
        $ ln -s '{}' bin/",
        modules.display(),
        server_binary().unwrap().with_file_name("records").display()
    ));
    terminal.run(&transcript(EXAMPLES.split_once("## Python").unwrap().0));

    for program in ["node node/records.mjs", "bin/records-go", "bin/records"] {
        terminal.run(&format!(
            "$ head -c 100000 /dev/urandom > large
            $ {program} encrypt acme < large > large.json
            $ strongroom key rotate alias/records
            $ python3 python/records.py decrypt acme < large.json | cmp - large
            $ {program} decrypt globex < large.json # fails
            InvalidCiphertextException"
        ));
    }
    terminal.run("$ strongroom key create --alias next\n$ strongroom alias update records next");
    for program in
        ["python3 python/records.py", "node node/records.mjs", "bin/records-go", "bin/records"]
    {
        terminal.run(&format!("$ {program} decrypt acme < large.json | cmp - large"));
    }
    terminal.run("$ aws kms describe-key --key-id alias/records # fails\nAccessDeniedException");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_terraform_module_limits_the_application_to_its_tenants() {
    let folder = tempfile::tempdir().unwrap();
    let Some(mut terminal) = open(folder.path(), &["tofu"]).await else { return };
    // conda-forge puts the provider beside the program. Otherwise it comes from its registry.
    terminal.run(
        r#"$ export PLUGINS=$(dirname "$(command -v tofu)")/../plugins TF_CLI_ARGS=-no-color
        $ export TF_CLI_ARGS_init=$(test ! -d "$PLUGINS" || echo "-plugin-dir=$PLUGINS")
        $ tofu -chdir=terraform fmt -check -diff"#,
    );
    terminal.run(&transcript(EXAMPLES.split_once("## Terraform").unwrap().1));
}
