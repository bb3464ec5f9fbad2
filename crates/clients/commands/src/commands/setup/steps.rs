//! Runs the steps of `strongroom setup`, each as an ordinary command.

use std::path::Path;

use strongroom_client::Token;

use super::Setup;
use crate::{
    connect::CommandSession,
    environment::Environment,
    global_args::GlobalArgs,
    output::{printable, shell_word},
};

impl Setup<'_> {
    /// Announces a step, and runs it.
    pub(super) async fn run(
        &self,
        arguments: &[String],
        session: Option<&CommandSession>,
    ) -> anyhow::Result<()> {
        if !self.output.is_json() {
            let words = arguments
                .iter()
                .map(|it| if it.starts_with('-') { it.clone() } else { shell_word(Path::new(it)) });
            eprintln!("running: strongroom {}", printable(&Vec::from_iter(words).join(" ")));
        }
        self.runner.run_step(arguments, "", session).await
    }

    /// Opens a session with this cluster, whatever the caller's variables select.
    pub(super) fn connect(
        &self,
        profile: Option<&str>,
        token: Option<&Token>,
    ) -> anyhow::Result<CommandSession> {
        let environment = Environment::of(&[
            ("STRONGROOM_CLIENT_CONFIG", &*self.folder.join("pki/client.toml").to_string_lossy()),
            // The members can have changed since that file was written.
            ("STRONGROOM_ADDRESS", self.install.addresses().join(",").as_str()),
            ("STRONGROOM_TOKEN", token.map_or("", Token::expose)),
            ("STRONGROOM_OUTPUT", "json"),
        ]);
        let global = GlobalArgs { profile: profile.map(str::to_owned), ..GlobalArgs::default() };
        CommandSession::open(&global, &environment)
    }
}

pub(super) fn words<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).to_vec()
}
