//! The profile file, which stores named connection settings.
//!
//! ```toml
//! default_profile = "production"
//!
//! [profiles.production]
//! address = ["kms-1.example.com:7400", "kms-2.example.com:7400"]
//! ca = "ca.pem"                      # relative to this file
//! cert = "operator.pem"
//! key = "operator-key.pem"
//! token_file = "token.txt"
//! timeout = 10.0                     # seconds
//! output = "table"
//! ```
//!
//! Tokens are stored in separate files, so that this file can be shared.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use serde::Deserialize;
use strongroom_files::{read, text, toml_text};

use crate::{environment::Environment, output::Format};

/// The maximum size of the profile file, which is far more than any needs.
const PROFILE_FILE_BYTES_MAX: usize = 1024 * 1024;
/// The profile that is used if none is requested and the file names no default.
const DEFAULT_PROFILE: &str = "default";

/// The settings for one connection to a cluster, as the profile file stores them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// The `HOST:PORT` addresses of the cluster's nodes or fronts.
    #[serde(default)]
    pub(crate) address: Vec<String>,
    /// The file with the CA certificate by which the command line verifies the nodes.
    pub(crate) ca: Option<PathBuf>,
    /// The file with the client certificate that the command line presents.
    pub(crate) cert: Option<PathBuf>,
    /// The file with the private key of the client certificate.
    pub(crate) key: Option<PathBuf>,
    /// The file with the token by which the command line authenticates.
    pub(crate) token_file: Option<PathBuf>,
    /// The timeout of a request, in seconds.
    pub(crate) timeout: Option<f64>,
    /// Whether commands print tables or JSON by default.
    pub(crate) output: Option<Format>,
}

/// The command line's configuration file, with named settings for connecting to clusters.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProfileFile {
    /// The name of the connection profile that commands use if none is requested.
    default_profile: Option<String>,
    #[serde(default)]
    profiles: BTreeMap<String, Profile>,
}

/// Loads the profile `requested_name`, or else the file's default profile, or else an empty one.
///
/// # Errors
///
/// Fails if the file can't be read or has an unknown key, or if a requested profile does not exist.
pub(crate) fn load_profile(
    requested_name: Option<&str>,
    environment: &Environment,
) -> anyhow::Result<Profile> {
    let Some(path) = profile_file_path(environment) else {
        return match requested_name {
            Some(name) => {
                bail!("profile {name:?}: HOME is not set, so there is no configuration file")
            }
            None => Ok(Profile::default()),
        };
    };
    let text = match read::text(&path, PROFILE_FILE_BYTES_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return match requested_name {
                Some(name) => bail!("profile {name:?}: there is no file {}", path.display()),
                None if environment.path("STRONGROOM_CLIENT_CONFIG").is_some() => {
                    bail!("STRONGROOM_CLIENT_CONFIG: there is no file {}", path.display())
                }
                None => Ok(Profile::default()),
            };
        }
        Err(error) => {
            return Err(error).with_context(|| format!("can't read {}", path.display()));
        }
    };
    let folder = path.parent().unwrap_or(Path::new("."));
    select_profile(&text, requested_name, folder).map_err(|error| {
        let is_toml = error.downcast_ref::<toml_text::TomlError>().is_none();
        let lookalike = text::find_lookalike_char(&text).filter(|_| !is_toml);
        error.context(match lookalike {
            Some(lookalike) => format!("in {} ({lookalike})", path.display()),
            None => format!("in {}", path.display()),
        })
    })
}

/// Returns every profile with its name, or nothing if the file can't be read.
pub(crate) fn load_all_profiles(environment: &Environment) -> Vec<(String, Profile)> {
    let text = profile_file_path(environment)
        .and_then(|path| read::text(&path, PROFILE_FILE_BYTES_MAX).ok());
    let file: ProfileFile = text
        .and_then(|text| toml_text::parse_with(&text, |it| toml::from_str(it)).ok())
        .unwrap_or_default();
    let loaded =
        |name: String| load_profile(Some(&name), environment).ok().map(|profile| (name, profile));
    file.profiles.into_keys().filter_map(loaded).collect()
}

/// Returns the path of the profile file: `STRONGROOM_CLIENT_CONFIG`, or else
/// `strongroom/config.toml` in `$XDG_CONFIG_HOME` or `~/.config`.
fn profile_file_path(environment: &Environment) -> Option<PathBuf> {
    if let Some(path) = environment.path("STRONGROOM_CLIENT_CONFIG") {
        return Some(path);
    }
    // A relative XDG_CONFIG_HOME is invalid (XDG base directory specification).
    let xdg = environment.path("XDG_CONFIG_HOME").filter(|path| path.is_absolute());
    let folder = xdg.or_else(|| Some(environment.path("HOME")?.join(".config")))?;
    Some(folder.join("strongroom").join("config.toml"))
}

/// Parses the profile file, returns the requested or default profile, and resolves its relative
/// paths against `folder`.
fn select_profile(
    text: &str,
    requested_name: Option<&str>,
    folder: &Path,
) -> anyhow::Result<Profile> {
    let mut file: ProfileFile = toml_text::parse_with(text, |it| toml::from_str(it))?;
    let must_exist = requested_name.is_some() || file.default_profile.is_some();
    let name = requested_name
        .map(str::to_owned)
        .or(file.default_profile)
        .unwrap_or(DEFAULT_PROFILE.to_owned());
    let mut profile = match file.profiles.remove(&name) {
        Some(profile) => profile,
        None if must_exist => {
            let known: Vec<_> = file.profiles.into_keys().collect();
            bail!("there is no profile {name:?}; profiles: {}", known.join(", "));
        }
        None => Profile::default(),
    };
    for path in [&mut profile.ca, &mut profile.cert, &mut profile.key, &mut profile.token_file] {
        if let Some(path) = path
            && path.is_relative()
        {
            *path = folder.join(&path);
        }
    }
    Ok(profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        default_profile = "a"
        [profiles.a]
        address = ["a:1"]
        ca = "ca.pem"
        [profiles.b]
        address = ["b:1"]
        ca = "/etc/ca.pem"
    "#;

    fn chosen(text: &str, requested_name: Option<&str>) -> anyhow::Result<Profile> {
        select_profile(text, requested_name, Path::new("/home/ann/.config/strongroom"))
    }

    #[test]
    fn an_unknown_profile_is_refused_and_the_known_ones_are_named() {
        let error = chosen(FILE, Some("c")).unwrap_err().to_string();
        assert!(error.contains("\"c\"") && error.contains("a, b"), "{error}");
        assert!(chosen("default_profile = \"x\"", None).is_err());
    }

    #[test]
    fn an_unknown_key_is_refused_by_name() {
        let error = chosen("[profiles.a]\ntoken = \"srt_x\"", None).unwrap_err().to_string();
        assert!(error.contains("token"), "{error}");
    }

    #[test]
    fn the_profile_asked_for_beats_the_default_one() {
        assert_eq!(chosen(FILE, Some("b")).unwrap().address, ["b:1"]);
        assert_eq!(chosen(FILE, None).unwrap().address, ["a:1"]);
    }

    #[test]
    fn paths_are_relative_to_the_file() {
        let path = |profile: Profile| profile.ca.unwrap();
        let relative = path(chosen(FILE, None).unwrap());
        assert_eq!(relative, Path::new("/home/ann/.config/strongroom/ca.pem"));
        assert_eq!(path(chosen(FILE, Some("b")).unwrap()), Path::new("/etc/ca.pem"));
    }

    #[test]
    fn no_profile_is_needed() {
        assert!(chosen("", None).unwrap().address.is_empty());
    }

    #[test]
    fn the_file_is_found_by_environment_then_xdg_then_home() {
        let all =
            [("STRONGROOM_CLIENT_CONFIG", "/s.toml"), ("XDG_CONFIG_HOME", "/x"), ("HOME", "/h")];
        let found = |from: usize| profile_file_path(&Environment::of(&all[from..])).unwrap();
        assert_eq!(found(0), Path::new("/s.toml"));
        assert_eq!(found(1), Path::new("/x/strongroom/config.toml"));
        assert_eq!(found(2), Path::new("/h/.config/strongroom/config.toml"));
        assert_eq!(profile_file_path(&Environment::of(&[])), None);
    }
}
