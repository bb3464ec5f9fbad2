//! Reads a process's configuration from a TOML file, the environment and flags, of which later ones
//! win.
//!
//! Every key is checked before anything is opened. An unknown key is refused by name, so that a
//! misspelt key does not silently fall back to its default.

use std::path::{Path, PathBuf};

use serde::{Deserialize, de::DeserializeOwned};
use strongroom_files::configuration::{merge_sources, shorten_error};
use strongroom_net::TlsPaths;

/// The reason why a configuration can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file, an environment variable or a flag can't be parsed.
    #[error("{0}")]
    Unreadable(#[from] config::ConfigError),
    /// A value is not allowed.
    #[error("{key}: {problem}")]
    Invalid {
        /// The dotted name of the key.
        key: &'static str,
        /// What is wrong, and what would be right.
        problem: String,
    },
}

/// The file and flags from which a configuration is read.
#[derive(Debug, Default)]
pub struct ConfigSources {
    /// A TOML file.
    pub file: Option<PathBuf>,
    /// Keys given as flags, with their values: `("listen.client", "…")`.
    pub overrides: Vec<(String, String)>,
}

impl ConfigSources {
    /// Reads a configuration from the file, the environment variables that begin with `prefix`, and
    /// the flags.
    pub fn read<T: DeserializeOwned>(&self, prefix: &str) -> Result<T, ConfigError> {
        Ok(self.read_with_given(prefix)?.0)
    }

    /// Reads like [`Self::read`], and also returns the settings as they were given, without defaults.
    pub fn read_with_given<T: DeserializeOwned>(
        &self,
        prefix: &str,
    ) -> Result<(T, serde_json::Value), ConfigError> {
        let merged = merge_sources(self.file.as_deref(), prefix, &self.overrides)?;
        let config = merged.clone().try_deserialize().map_err(shorten_error)?;
        Ok((config, merged.try_deserialize()?))
    }

    /// Resolves the relative ones among `paths` against the configuration file's folder.
    pub fn resolve_relative_paths<'a>(&self, paths: impl IntoIterator<Item = &'a mut PathBuf>) {
        let Some(folder) = self.file.as_deref().and_then(Path::parent) else { return };
        for path in paths.into_iter().filter(|path| path.is_relative()) {
            *path = folder.join(&path);
        }
    }
}

/// The paths of a process's PEM certificate files. Relative paths are relative to the configuration
/// file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// This process's certificate, with its chain.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The cluster's certificate authorities.
    pub ca: PathBuf,
}

impl TlsConfig {
    /// Returns the certificate, key and CA paths in the form that the TLS certificate loader takes.
    #[must_use]
    pub fn paths(&self) -> TlsPaths {
        TlsPaths { cert: self.certificate.clone(), key: self.key.clone(), ca: self.ca.clone() }
    }

    /// Returns the paths mutably, so that relative ones can be resolved.
    pub fn paths_mut(&mut self) -> [&mut PathBuf; 3] {
        [&mut self.certificate, &mut self.key, &mut self.ca]
    }
}

/// Creates the error for an invalid value of `key`.
#[must_use]
pub fn invalid_config_value(key: &'static str, problem: String) -> ConfigError {
    ConfigError::Invalid { key, problem }
}

/// Returns [`ConfigError::Invalid`] for `key`, with the text of `problem`, unless the condition
/// holds.
pub fn require(
    condition: bool,
    key: &'static str,
    problem: impl FnOnce() -> String,
) -> Result<(), ConfigError> {
    if condition { Ok(()) } else { Err(invalid_config_value(key, problem())) }
}
