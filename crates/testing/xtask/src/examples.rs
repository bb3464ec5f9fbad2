//! Linters and type checkers for the code that is not in Rust.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    prerequisites::GO_SDK,
    root,
    steps::{self, StepRunner},
    tools,
};

/// The files in `examples` that users need.
pub(crate) const FILES: [&str; 15] = [
    "go/go.mod",
    "go/records.go",
    "node/package.json",
    "node/records.mjs",
    "python/records.py",
    "python/requirements.txt",
    "rust/Cargo.toml",
    "rust/src/main.rs",
    "spark/StrongroomKmsClient.java",
    "tenants/cluster.toml",
    "tenants/policy.json",
    "tenants/requirements.txt",
    "tenants/service.py",
    "terraform/main.tf",
    "terraform/provider.tf",
];

const INSTALL_MYPY: &str = "python3 -m venv . && bin/pip install --quiet \
    mypy==2.5.0 'boto3-stubs[kms]==1.43.127' cryptography==51.0.1 pyjwt==2.16.0 \
    aws-encryption-sdk==4.0.7";
const INSTALL_ESLINT: &str = "npm install --silent --ignore-scripts --no-audit --prefix . \
    eslint@10 @eslint/js@10 globals@17 typescript@7 @types/node@26 @aws-sdk/client-kms@3.1205.0";

/// Adds a step for each language. One whose tools can't be installed is skipped.
pub(crate) fn check(steps: &mut StepRunner) {
    let checks = [
        (
            "types of Python",
            install("mypy", INSTALL_MYPY),
            "python/records.py",
            "bin/mypy --strict records.py".to_owned(),
        ),
        (
            "types of the service for tenants",
            install("mypy", INSTALL_MYPY),
            "tenants/service.py",
            "bin/mypy --strict service.py".to_owned(),
        ),
        (
            "types of the Node.js example",
            install("eslint", INSTALL_ESLINT),
            "node/records.mjs",
            "npx tsc --checkJs --strict --noEmit --skipLibCheck --types node \
             --module nodenext records.mjs"
                .to_owned(),
        ),
    ];
    for (name, folder, source, script) in checks {
        match folder {
            Ok(folder) => {
                steps.step(name, || {
                    // The tools look for packages beside the source.
                    let source = root().join("examples").join(source);
                    fs::copy(&source, folder.join(source.file_name().unwrap_or_default()))?;
                    shell(&folder, &script)
                });
            }
            Err(error) => steps.skipped(name, &format!("{error:#}")),
        }
    }

    let name = "lints of the Go example";
    let script = "test -z \"$(gofmt -l .)\" && \
        GO111MODULE=off GOPATH=/usr/share/gocode CGO_ENABLED=0 go vet records.go";
    if Path::new(GO_SDK).is_dir() {
        steps.step(name, || shell(&root().join("examples/go"), script));
    } else {
        steps.skipped(name, "`cargo xtask test examples` installs Go and the SDK");
    }
    check_java(steps);
    check_python_folder(steps, "types of the seal model's programs", "verification/seal");
    check_python_folder(steps, "types of the benchmarks", "benches");
    check_javascript(steps);
}

/// Lints every script in the checkout, and checks the types of every script of the console. Neither
/// step has a list of files, so both cover new ones.
fn check_javascript(steps: &mut StepRunner) {
    // Tests run in Node.js, and send some of their functions to a browser.
    const CONFIG: &str = "import js from '@eslint/js'; import globals from 'globals'; \
        const languageOptions = { globals: { ...globals.node, ...globals.browser } }; \
        const ignores = ['target/', '**/.venv/']; \
        export default [{ ignores }, js.configs.recommended, { languageOptions }];";
    let names = ["lints of JavaScript", "types of the console's scripts"];
    let folder = match install("eslint", INSTALL_ESLINT) {
        Ok(folder) => folder,
        Err(error) => {
            return names.into_iter().for_each(|name| steps.skipped(name, &format!("{error:#}")));
        }
    };
    let tool = |name: &str| {
        let mut command = Command::new(folder.join("node_modules/.bin").join(name));
        command.current_dir(root());
        command
    };
    steps.step(names[0], || {
        let config = folder.join("checkout.config.mjs");
        fs::write(&config, CONFIG)?;
        let mut eslint = tool("eslint");
        eslint.arg("--config").arg(config);
        steps::run(eslint)
    });
    steps.step(names[1], || {
        let mut tsc = tool("tsc");
        tsc.args(["--project", "crates/clients/console"]);
        steps::run(tsc)
    });
}

/// The programs in such a folder import each other, so they are checked where they are.
fn check_python_folder(steps: &mut StepRunner, name: &'static str, path: &str) {
    match install("mypy", INSTALL_MYPY) {
        Ok(folder) => {
            let source = root().join(path);
            let script = format!("bin/mypy --strict '{}'", source.display());
            steps.step(name, || shell(&folder, &script));
        }
        Err(error) => steps.skipped(name, &format!("{error:#}")),
    }
}

/// The class needs the libraries of Spark, which are too large to install only for this.
fn check_java(steps: &mut StepRunner) {
    const SCRIPT: &str = "javac -Xlint:all,-path -Werror -proc:none -d classes \
        -cp \"$(bin/python bin/find_spark_home.py)/jars/*\" StrongroomKmsClient.java";
    let name = "lints and types of Java";
    match tools::folder().map(|tools| tools.with_file_name("tmp/engines")) {
        Ok(spark)
            if spark.join("made").exists() && crate::prerequisites::works("javac".as_ref()) =>
        {
            steps.step(name, || {
                let file = "StrongroomKmsClient.java";
                fs::copy(root().join("examples/spark").join(file), spark.join(file))?;
                shell(&spark, SCRIPT)
            });
        }
        _ => steps.skipped(name, "`cargo xtask test engines` installs Java and Spark"),
    }
}

/// Runs the script in a folder of the tools, once for this machine. Returns the folder.
fn install(name: &str, script: &str) -> anyhow::Result<PathBuf> {
    let folder = tools::folder()?.join(name);
    let marker = folder.join("installed-by.txt");
    if !fs::read_to_string(&marker).is_ok_and(|earlier| earlier == script) {
        fs::create_dir_all(&folder)?;
        shell(&folder, script)?;
        fs::write(marker, script)?;
    }
    Ok(folder)
}

fn shell(folder: &Path, script: &str) -> anyhow::Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(folder);
    steps::run(shell)
}
