//! Provides the CA for `tls init`: creates a new one, or copies an existing one.

use std::{path::Path, time::SystemTime};

use anyhow::{Context as _, ensure};
use strongroom_client::ClusterId;
use strongroom_net::{CaDirectory, ValidityPeriod};

use crate::files::{self, FilePrivacy, OverwritePolicy};

/// The names of a CA's private key and certificate in its directory, each with who may read it.
const CA_FILES: [(&str, FilePrivacy); 2] =
    [("ca-key.pem", FilePrivacy::Owner), ("ca.pem", FilePrivacy::Usual)];

/// Creates a CA in `folder`, or copies the one in `source` there. Fails if `folder` already has a
/// CA.
pub(super) fn create_or_copy_ca(
    folder: &Path,
    source: Option<&Path>,
    cluster: Option<ClusterId>,
) -> anyhow::Result<CaDirectory> {
    for (name, _) in CA_FILES {
        let file = folder.join(name);
        ensure!(
            !file.exists(),
            "{} already exists, and is not overwritten. Use another --dir; to keep this CA, name \
             its directory with --ca-dir",
            file.display()
        );
    }
    let Some(source) = source else {
        let mut random = [0; 16];
        getrandom::fill(&mut random).context("the system gives no random bytes")?;
        let cluster = cluster.unwrap_or_else(|| ClusterId::from_random(random));
        let validity = ValidityPeriod::days(SystemTime::now(), ValidityPeriod::CA_DAYS);
        return Ok(CaDirectory::create(folder, cluster, validity)?);
    };

    let of_ca = CaDirectory::load(source)?.cluster();
    ensure!(
        cluster.is_none_or(|cluster| cluster == of_ca),
        "the CA in --ca-dir belongs to the cluster {of_ca}, not to that of --cluster-id"
    );
    files::create_private_directory(folder)?;
    for (name, privacy) in CA_FILES {
        let content = files::read_secret(&source.join(name))?;
        files::write(&folder.join(name), &content, privacy, OverwritePolicy::Refuse)?;
    }
    Ok(CaDirectory::load(folder)?)
}
