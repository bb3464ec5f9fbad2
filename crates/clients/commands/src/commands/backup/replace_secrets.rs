//! `strongroom backup replace-secrets`: turns a backup of a compromised cluster into one with new
//! secrets and new shares (ADR 0109).

use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use clap::{Args, builder::ArgPredicate};
use strongroom_base::{CertificateId, KeyId, KeyVersion};
use strongroom_files::{pem, write_together};
use strongroom_restore_plan::{BackupFeeder, ReplayOutcome, replay_to_restore_point};
use strongroom_storage_targets::name;
use zeroize::Zeroizing;

use super::{
    local::{BackupWithNewSecrets, LocalReplayer, LocalRestore, NewSecrets},
    location::{BackupLocationArg, StoreArgs},
    point_args::RestorePointArgs,
    preview::{AcceptedLosses, confirm_restore_point},
    verify::verify_file,
};
use crate::{
    commands::EXIT_SUCCESS,
    environment::Environment,
    files::{self, FilePrivacy, OutputTarget, OverwritePolicy},
    output::{Output, printable},
    shares::{self, ShareInputArgs},
    times::unix_ms,
};

#[derive(Args)]
#[command(after_help = "\
Use this after a node was compromised. The new backup has the same keys, users, policies and
audit log, but a new root key. Every credential stops working, and each symmetric key gets a new
version. Restore the backup on clean machines with a new CA.

The old backups are not changed. The root key is rebuilt from the shares in this process, so run
it on a machine that you trust as much as a node. TMPDIR needs room for four times the size of
the backup. See docs/security/compromised-node.md.

Example:
  strongroom backup replace-secrets /mnt/backup --share-file share-1.txt --share-file share-2.txt \\
      --old-ca ca.pem --to new-backups --share-dir new-shares")]
pub(crate) struct ReplaceSecretsArgs {
    /// Location of the old backups (a directory or s3://BUCKET/PREFIX), or one backup in it
    #[arg(value_name = "LOCATION")]
    location: OsString,
    /// A new or empty directory for the new backup
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// CA certificates of the compromised cluster; a restore of the new backup refuses them
    #[arg(long, value_name = "FILE")]
    old_ca: PathBuf,
    #[command(flatten)]
    old_shares: ShareInputArgs,
    /// Write each new share to a file of mode 0600 in this directory
    #[arg(long, value_name = "DIR")]
    share_dir: PathBuf,
    /// Number of new shares, 1 to 255: one for each holder
    #[arg(long, value_name = "N", default_value = "5", default_value_if("holder", ArgPredicate::IsPresent, None),
        value_parser = clap::value_parser!(u32).range(1..=255))]
    shares: Option<u32>,
    /// Number of new shares needed to unseal a node: at least 2, or 1 with a single share
    /// [default: a majority; required with two shares]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=255))]
    threshold: Option<u32>,
    /// Encrypt a new share for this holder. KEY is an age public key, or a file that contains one.
    /// Give it once for each share. Required if the old shares have holders
    #[arg(long, value_name = "NAME=KEY")]
    holder: Vec<String>,
    #[command(flatten)]
    point: RestorePointArgs,
    /// Continue with the available files if some are missing or damaged, or can't be listed
    #[arg(long)]
    allow_incomplete: bool,
    /// With --until: discard later changes without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `strongroom backup replace-secrets`.
pub(crate) async fn run(
    args: &ReplaceSecretsArgs,
    environment: &Environment,
    output: Output,
    restore: Box<dyn LocalRestore>,
) -> anyhow::Result<u8> {
    ensure!(
        !args.old_shares.share_file.is_empty(),
        "give a threshold of the old shares, each with --share-file"
    );
    let (holders, count) = shares::parse_holders(&args.holder, args.shares)?;
    let threshold = shares::choose_threshold(count, args.threshold)?;
    let recipients = holders.iter().map(|it| (&*it.name, &*it.recipient));
    let recipients = strongroom_share_encryption::parse_holders(recipients);
    let recipients = recipients.map_err(|(_, error)| anyhow!("--holder: {error}"))?;
    let exposed_cas = read_ca_ids(&args.old_ca)?;
    let old_shares = args.old_shares.read()?;
    let old_shares = Vec::from_iter(old_shares.iter().map(|share| share.as_str()));
    let destination = Destination::prepare(args, &shares::share_file_names(&holders, count))?;

    let argument = BackupLocationArg::resolve(&args.location, &args.store, environment)?;
    let (location, catalog) = argument.read_catalog().await?;
    let mut feeder = BackupFeeder {
        location: &location,
        catalog: &catalog,
        replayer: LocalReplayer { restore, shares: &old_shares },
        allow_unsigned: args.point.allow_unsigned,
        observer: &output,
    };
    let replayed =
        replay_to_restore_point(&mut feeder, args.point.branch.as_deref(), args.point.until)
            .await?;
    let accepted = AcceptedLosses { incomplete: args.allow_incomplete, until: args.yes };
    confirm_restore_point(&replayed, &catalog, &args.point, accepted, "Go on?")
        .context("nothing was written")?;

    let new = NewSecrets {
        shares: count,
        threshold,
        holders: recipients,
        exposed_cas,
        lost_versions: lost_versions(&replayed)?,
    };
    let mut result = feeder.replayer.restore.replace_secrets(&old_shares, &new)?;
    let (backup, share_files) = destination.write(&mut result, output)?;
    print_result(output, &result, &backup, &share_files)?;
    eprintln!(
        "\nAny {threshold} of the {count} new shares open the new backup. Give each to its holder, and keep the old \
         shares and backups until `strongroom doctor` says otherwise.\n\
         Next: start empty nodes with a new CA, and run `strongroom backup restore`. See docs/security/compromised-node.md."
    );
    Ok(EXIT_SUCCESS)
}

fn read_ca_ids(path: &Path) -> anyhow::Result<Vec<CertificateId>> {
    let in_file = || format!("--old-ca {}", path.display());
    let certificates = pem::certificates(&files::read_pem(path)?).with_context(in_file)?;
    let ids: Option<Vec<_>> = certificates.iter().map(|it| strongroom_net::ca_id(it)).collect();
    ids.filter(|ids| !ids.is_empty()).context("it has no valid certificate").with_context(in_file)
}

/// Returns the key versions that the location has beyond the replayed point.
fn lost_versions(replayed: &ReplayOutcome) -> anyhow::Result<Vec<(KeyId, KeyVersion)>> {
    let mut all = Vec::new();
    for losses in [&replayed.later].into_iter().chain(&replayed.other_ends).map(|it| &it.losses) {
        ensure!(
            losses.lost_versions.len() as u64 == losses.lost_version_count,
            "too many key versions would be lost to keep their numbers apart: use the newest state"
        );
        for lost in &losses.lost_versions {
            all.push((lost.key_id.parse()?, KeyVersion(lost.version)));
        }
    }
    Ok(all)
}

/// The files of the result, which are known to be new and writable.
struct Destination {
    backup: OutputTarget,
    shares: Vec<OutputTarget>,
}

impl Destination {
    fn prepare(args: &ReplaceSecretsArgs, share_names: &[String]) -> anyhow::Result<Self> {
        files::create_private_directory(&args.to)?;
        files::create_private_directory(&args.share_dir)?;
        let (to, share_dir) = (fs::canonicalize(&args.to)?, fs::canonicalize(&args.share_dir)?);
        ensure!(
            !share_dir.starts_with(&to),
            "--share-dir must be outside of --to: whoever has both has every key"
        );
        // A run that was killed can leave a hidden temporary file, and a mount point has `lost+found`.
        let is_content = |name: &str| !name.starts_with('.') && name != "lost+found";
        ensure!(
            !fs::read_dir(&to)?.flatten().any(|it| is_content(&it.file_name().to_string_lossy())),
            "{} is not empty: the new backup needs a directory of its own",
            args.to.display()
        );

        let open = |path: PathBuf| {
            ensure!(
                !path.exists(),
                "{} exists, and can be a share that is still needed: name another --share-dir",
                path.display()
            );
            let target = files::open_target(&path, FilePrivacy::Owner, OverwritePolicy::Refuse)?;
            target.check_writable()?;
            Ok(target)
        };
        let mut random = [0; 4];
        getrandom::fill(&mut random).context("the system gives no random bytes")?;
        let name = name::new_backup_name(name::MANUAL_PREFIX, unix_ms(), random);
        let shares = share_names.iter().map(|name| open(args.share_dir.join(name)));
        Ok(Self { backup: open(args.to.join(name))?, shares: shares.collect::<Result<_, _>>()? })
    }

    /// Writes the shares and then the backup, so that no backup exists whose shares are lost. Returns
    /// their paths.
    fn write(
        mut self,
        result: &mut BackupWithNewSecrets,
        output: Output,
    ) -> anyhow::Result<(PathBuf, Vec<PathBuf>)> {
        let paths = Vec::from_iter(self.shares.iter().map(|it| it.path().to_owned()));
        let lines = result.shares.iter().map(|it| Zeroizing::new(format!("{}\n", it.as_str())));
        let lines = Vec::from_iter(lines);
        let parts = self.shares.into_iter().zip(lines.iter().map(|line| line.as_bytes()));
        write_together(parts.collect())?;

        let path = self.backup.path().to_owned();
        let written = (|| {
            io::copy(&mut result.file, &mut self.backup.writer()?)?;
            self.backup.persist()?;
            verify_file(&path, output)
        })();
        written.context("the new backup was not written, so the new shares are of no use")?;
        Ok((path, paths))
    }
}

fn print_result(
    output: Output,
    result: &BackupWithNewSecrets,
    backup: &Path,
    share_files: &[PathBuf],
) -> anyhow::Result<()> {
    if output.is_json() {
        let mut shown = serde_json::to_value(result)?;
        shown["backup"] = serde_json::to_value(backup)?;
        shown["share_files"] = serde_json::to_value(share_files)?;
        return output.json(&shown);
    }
    let mut lines = vec![format!("backup:  {}", backup.display())];
    lines.extend(share_files.iter().map(|path| format!("share:   {}", path.display())));
    lines.push(format!("keys with a new version: {}", result.rotated_keys));
    lines.push(format!("keys and KMIP objects that need further steps: {}", result.other_keys));
    for (title, items) in [
        ("Revoke these credentials at their own systems:", &result.credentials_to_revoke),
        ("Review this access, because the attacker can have added any of it:", &result.access),
    ] {
        if !items.is_empty() {
            lines.extend([String::new(), title.to_owned()]);
            lines.extend(items.iter().map(|item| format!("  {item}")));
        }
    }
    lines.iter().try_for_each(|line| output.print_text(printable(line)))
}
