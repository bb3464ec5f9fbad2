//! Installs the programs that tasks need and that Debian lacks. A program on the `PATH` is used if
//! it is new enough. Otherwise it is installed into the build directory, once for all checkouts.

use std::{
    env,
    ffi::OsString,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::Context as _;

use crate::{
    cargo::{build_directory, cargo},
    steps,
};

/// An external program that a task needs, and its oldest version that is known to work.
pub(crate) struct ExternalTool {
    program: &'static str,
    version: &'static str,
    source: ToolSource,
}

enum ToolSource {
    /// Compiled from the crate with the program's name.
    Crates,
    /// Installed from these conda-forge packages, the first of which contains the program. This
    /// needs `micromamba`, which users may lack.
    CondaForge(&'static [&'static str]),
}

pub(crate) const NEXTEST: ExternalTool =
    ExternalTool { program: "cargo-nextest", version: "0.9.143", source: ToolSource::Crates };
pub(crate) const DENY: ExternalTool =
    ExternalTool { program: "cargo-deny", version: "0.22.3", source: ToolSource::Crates };
pub(crate) const SOPS: ExternalTool = ExternalTool {
    program: "sops",
    version: "3.13.1",
    source: ToolSource::CondaForge(&["go-sops"]),
};
pub(crate) const NODE_JS: ExternalTool = ExternalTool {
    program: "node",
    version: "26.0.0",
    source: ToolSource::CondaForge(&["nodejs"]),
};
pub(crate) const MINIO: ExternalTool = ExternalTool {
    program: "minio",
    version: "2024.1",
    source: ToolSource::CondaForge(&["minio-server"]),
};
pub(crate) const GARAGE: ExternalTool = ExternalTool {
    program: "garage",
    version: "2.2.0",
    source: ToolSource::CondaForge(&["garage"]),
};

/// Signs files with a key of the cluster.
pub(crate) const COSIGN: ExternalTool = ExternalTool {
    program: "cosign",
    version: "3.0.4",
    source: ToolSource::CondaForge(&["cosign", "cosign=3.0"]),
};
pub(crate) const OPENTOFU: ExternalTool = ExternalTool {
    program: "tofu",
    version: "1.11.5",
    source: ToolSource::CondaForge(&["opentofu", "terraform-provider-aws>=6.46"]),
};
pub(crate) const HELM: ExternalTool = ExternalTool {
    program: "helm",
    version: "4.2.0",
    source: ToolSource::CondaForge(&["kubernetes-helm"]),
};
pub(crate) const AGE: ExternalTool =
    ExternalTool { program: "age", version: "1.3.1", source: ToolSource::CondaForge(&["age"]) };
pub(crate) const COMPOSE: ExternalTool = ExternalTool {
    program: "docker-compose",
    version: "5.5.1",
    source: ToolSource::CondaForge(&["docker-compose"]),
};
pub(crate) const KUBERNETES: ExternalTool = ExternalTool {
    program: "kube-apiserver",
    version: "1.34.0",
    source: ToolSource::CondaForge(&[
        "kubernetes-server",
        "kubernetes-server=1.34",
        "kubernetes-node=1.34",
        "kubernetes-client=1.34",
        "kubernetes-helm",
        "etcd",
        "coredns",
    ]),
};
pub(crate) const SHELLCHECK: ExternalTool = ExternalTool {
    program: "shellcheck",
    version: "0.11.0",
    source: ToolSource::CondaForge(&["shellcheck"]),
};
pub(crate) const RUFF: ExternalTool =
    ExternalTool { program: "ruff", version: "0.16.9", source: ToolSource::CondaForge(&["ruff"]) };

pub(crate) const MDBOOK: ExternalTool = ExternalTool {
    program: "mdbook",
    version: "0.5.2",
    source: ToolSource::CondaForge(&["mdbook"]),
};
pub(crate) const MDBOOK_FROM_SOURCE: ExternalTool =
    ExternalTool { source: ToolSource::Crates, ..MDBOOK };
pub(crate) const ACTIONLINT: ExternalTool = ExternalTool {
    program: "actionlint",
    version: "1.7.12",
    source: ToolSource::CondaForge(&["actionlint"]),
};

/// Returns the `bin` folder of a conda environment with these conda-forge packages, regardless of
/// what is on the `PATH`.
pub(crate) fn conda_environment(name: &str, packages: &[&str]) -> anyhow::Result<PathBuf> {
    let prefix = folder()?.join(name);
    let installed = prefix.join("packages.txt");
    let wanted = packages.join("\n");
    if !std::fs::read_to_string(&installed).is_ok_and(|list| list == wanted) {
        println!("==> installing {name}, once for this machine");
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--quiet", "--channel=conda-forge", "--prefix"]);
        install.arg(&prefix).args(packages);
        steps::run(install)?;
        std::fs::write(installed, wanted)?;
    }
    Ok(prefix.join("bin"))
}

impl ExternalTool {
    /// Installs the program if it is missing or too old.
    pub(crate) fn ensure(&self) -> anyhow::Result<()> {
        let Self { program, version, source } = self;
        let folder = folder()?.join(program);
        // Some builds print no version, such as conda-forge's age.
        let installed = folder.join(format!("at-least-{version}"));
        if installed.exists() || self.installed_version()? >= numbers(version) {
            return Ok(());
        }
        println!("==> installing {program}, once for this machine");
        let mut install;
        match source {
            ToolSource::Crates => {
                // Without optimisation it compiles in a third of the time, and is fast enough.
                install = cargo(["install", "--locked", "--debug", "--force", "--root"]);
                install.arg(folder).arg(format!("{program}@{version}"));
                install.env("CARGO_PROFILE_DEV_DEBUG", "false");
            }
            ToolSource::CondaForge(packages) => {
                install = Command::new("micromamba");
                install.args(["create", "--yes", "--quiet", "--channel=conda-forge", "--prefix"]);
                install.arg(folder).arg(format!("{}>={version}", packages[0])).args(&packages[1..]);
            }
        }
        steps::run(install)
            .with_context(|| format!("install {program} {version} or later by hand"))?;
        Ok(std::fs::write(installed, "")?)
    }

    /// Returns a command that starts the program, with the other tools on its `PATH`.
    pub(crate) fn command(&self) -> anyhow::Result<Command> {
        let mut command = Command::new(self.program);
        crate::cargo::in_checkout(&mut command).env("PATH", path(self)?);
        Ok(command)
    }

    /// Returns the parts of the installed version, or an empty list if the program is missing.
    fn installed_version(&self) -> anyhow::Result<Vec<u64>> {
        let mut command = self.command()?;
        // SOPS would ask its makers' server for the latest version.
        command.arg("--version").env("SOPS_DISABLE_VERSION_CHECK", "true").stdin(Stdio::null());
        let printed = command.output().map(|output| output.stdout).unwrap_or_default();
        Ok(numbers(&String::from_utf8_lossy(&printed)))
    }
}

/// The folder in which tools are installed. It is created if it is missing.
pub(crate) fn folder() -> anyhow::Result<PathBuf> {
    // Tests of deployments call this program where cargo can't run.
    let folder = match env::var_os("STRONGROOM_TOOLS") {
        Some(folder) => folder.into(),
        None => build_directory()?.join("tools"),
    };
    std::fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    Ok(folder)
}

/// Returns the `PATH` for a tool, with the tools that were installed here first. Only Ruff gets
/// Ruff's folder, because that contains a Python which tests would mistake for the machine's.
fn path(tool: &ExternalTool) -> anyhow::Result<OsString> {
    let folder = folder()?;
    let own =
        [tool, &NEXTEST, &DENY, &SOPS, &NODE_JS, &MINIO, &GARAGE, &OPENTOFU, &AGE, &HELM, &COSIGN]
            .map(|tool| folder.join(tool.program).join("bin"));
    let inherited = env::var_os("PATH").unwrap_or_default();
    let own = own.into_iter().filter(|folder| folder.is_dir());
    Ok(env::join_paths(own.chain(env::split_paths(&inherited)))?)
}

/// The parts of the first version number in `text`.
fn numbers(text: &str) -> Vec<u64> {
    let mut words = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    let version = words.find(|word| word.contains('.')).unwrap_or_default();
    version.trim_start_matches('.').split('.').map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert!(numbers("") < numbers("0.0.1"));
        assert!(numbers("cargo-nextest 0.9.99 (60fa45f63 2026-08-04)") < numbers("0.9.143"));
        assert_eq!(numbers("v20.20.2\n"), [20, 20, 2]);
        assert_eq!(numbers("minio version RELEASE.2025-01-20T14-49-07Z"), [2025]);
    }
}
