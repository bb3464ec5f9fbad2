//! The environment variables that commands read.

use std::{collections::HashMap, ffi::OsString, path::PathBuf};

use anyhow::bail;
use strongroom_files::environment;
use zeroize::Zeroizing;

use crate::files;

/// The variables whose values are not paths, and must therefore be UTF-8.
const TEXT_VARIABLES: [&str; 5] = [
    "STRONGROOM_ADDRESS",
    "STRONGROOM_OUTPUT",
    "STRONGROOM_PROFILE",
    "STRONGROOM_TIMEOUT",
    "STRONGROOM_TOKEN",
];

/// The variables that configure an object store, under the names that AWS tools use.
pub(crate) const OBJECT_STORE_VARIABLES: [&str; 7] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_CA_BUNDLE",
];

/// A snapshot of the environment variables that this program reads.
pub struct Environment {
    /// The environment variables whose values are UTF-8. They are wiped when dropped, because they
    /// may be secrets.
    utf8_variables: HashMap<String, Zeroizing<String>>,
    /// The variables whose values are not UTF-8.
    non_utf8: HashMap<String, OsString>,
}

impl Environment {
    /// Reads the variables of this process, and strips the characters that environment files leave
    /// around values. A path may have any encoding. Any other value that is not UTF-8 counts as
    /// unset, and causes a warning.
    pub(crate) fn from_process() -> Self {
        let ours = |name: &str| {
            name.starts_with("STRONGROOM_")
                || ["HOME", "BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].contains(&name)
                || name.starts_with("XDG_")
                || OBJECT_STORE_VARIABLES.contains(&name)
        };
        let variables = environment::variables(ours);
        for (name, _) in &variables.unreadable {
            if TEXT_VARIABLES.contains(&name.as_str()) {
                eprintln!("warning: {name} is ignored, because its value is not UTF-8");
            }
        }
        Self {
            utf8_variables: variables.readable.into_iter().collect(),
            non_utf8: variables.unreadable.into_iter().collect(),
        }
    }

    /// Returns an environment that has only these variables.
    pub(crate) fn of(variables: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| {
            ((*name).to_owned(), Zeroizing::new((*value).to_owned()))
        };
        Self { utf8_variables: variables.iter().map(owned).collect(), non_utf8: HashMap::new() }
    }

    /// Returns a variable's value. An empty variable counts as unset.
    pub(crate) fn var(&self, name: &str) -> Option<&str> {
        self.utf8_variables.get(name).map(|value| value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns a variable's value as a path, which need not be UTF-8.
    pub fn path(&self, name: &str) -> Option<PathBuf> {
        self.var(name).map(PathBuf::from).or_else(|| self.non_utf8.get(name).map(PathBuf::from))
    }

    /// Returns the path of a certificate or secret file from a variable.
    ///
    /// # Errors
    ///
    /// Fails if the variable contains the file's content instead of its path. The message does not
    /// quote the value.
    pub(crate) fn file(&self, name: &str) -> anyhow::Result<Option<PathBuf>> {
        let path = self.path(name);
        if path.as_deref().is_some_and(files::looks_like_file_content) {
            let (what, advice) = match name {
                "STRONGROOM_TOKEN_FILE" => ("token", "use STRONGROOM_TOKEN for it"),
                "STRONGROOM_KEY" => ("private key", "write it to a file"),
                _ => ("certificate", "write it to a file"),
            };
            bail!("{name} holds the {what} itself instead of the path of a file: {advice}");
        }
        Ok(path)
    }
}
