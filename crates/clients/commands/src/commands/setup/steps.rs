//! Runs the steps of `strongroom setup`, each as an ordinary command in a child process.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use anyhow::bail;
use serde_json::Value;
use strongroom_operations::Reason;

use super::Setup;
use crate::output::{printable, shell_word};

impl Setup<'_> {
    /// Runs a step that must succeed.
    pub(super) fn run(&self, arguments: &[String]) -> anyhow::Result<Value> {
        self.announce(arguments);
        self.query(arguments)?.map_err(StepFailure::into_error)
    }

    pub(super) fn announce(&self, arguments: &[String]) {
        if !self.output.is_json() {
            let words = arguments
                .iter()
                .map(|it| if it.starts_with('-') { it.clone() } else { shell_word(Path::new(it)) });
            eprintln!("running: strongroom {}", printable(&Vec::from_iter(words).join(" ")));
        }
    }

    /// Runs a command for this cluster, whatever the caller's variables select, and returns its JSON.
    pub(super) fn query(&self, arguments: &[String]) -> anyhow::Result<Result<Value, StepFailure>> {
        let mut command = Command::new(std::env::current_exe()?);
        for (name, _) in std::env::vars_os()
            .filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_"))
        {
            command.env_remove(name);
        }
        command.env("STRONGROOM_CLIENT_CONFIG", self.folder.join("pki/client.toml"));
        // The members can have changed since that file was written.
        command.env("STRONGROOM_ADDRESS", self.install.addresses().join(","));
        if self.token_file.exists() {
            command.env("STRONGROOM_TOKEN_FILE", &self.token_file);
        }
        let done = command
            .arg("--json")
            .args(arguments)
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .output()?;
        if done.status.success() {
            // A command that has no result prints nothing.
            let result = serde_json::Deserializer::from_slice(&done.stdout).into_iter().next();
            return Ok(Ok(result.transpose()?.unwrap_or_default()));
        }
        // Notes can precede the error's document.
        let said = String::from_utf8_lossy(&done.stderr);
        let document = said.find("{\n").and_then(|at| {
            serde_json::Deserializer::from_str(&said[at..]).into_iter::<Value>().next()?.ok()
        });
        let Some(mut document) = document else { bail!("{}", said.trim()) };
        Ok(Err(StepFailure(document["error"].take())))
    }
}

/// The JSON form of the error with which a step has failed.
pub(super) struct StepFailure(pub(super) Value);

impl StepFailure {
    pub(super) fn is(&self, reason: Reason) -> bool {
        self.0["reason"] == reason.text()
    }

    pub(super) fn into_error(self) -> anyhow::Error {
        let parts = ["context", "message", "hint"]
            .map(|field| self.0[field].as_str().filter(|it| !it.is_empty()));
        anyhow::anyhow!("{}", Vec::from_iter(parts.into_iter().flatten()).join(": "))
    }
}

pub(super) fn words<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).to_vec()
}
