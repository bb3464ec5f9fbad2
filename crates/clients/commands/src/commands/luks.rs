//! `strongroom luks`: LUKS2 disks that the cluster unlocks.
//!
//! An *enrolment* is a key slot with a random passphrase, plus a LUKS2 token that contains the
//! passphrase in an envelope. The cluster sees neither the passphrase nor the volume key. All
//! access to the disk goes through `cryptsetup`. ADR 0048 gives the reasons.

mod crypttab;
mod device;
mod header;
mod slots;

use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::{Client, envelope::Context};

use self::{device::LuksDevice, header::LuksEnrolment};
use crate::{
    boot::{self, BootSecret, BootWaitArgs},
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session, without_session},
    environment::Environment,
    global_args::GlobalArgs,
    key_socket::SecretSocketConnection,
    output::{self, Output},
};

#[derive(Subcommand)]
pub(crate) enum LuksCommand {
    /// Add a key slot that the cluster unlocks
    #[command(alias = "enrol")]
    Enroll(slots::EnrollArgs),
    /// List a disk's key slots, and the keys that protect enrolled slots; works offline
    List(DiskArgs),
    /// Remove an enrolled key slot, after checking that another slot unlocks the disk
    Remove(slots::RemoveArgs),
    /// Check that the cluster can unlock a disk, without opening it
    Test(UnlockArgs),
    /// Open a disk as /dev/mapper/NAME
    Open(OpenArgs),
    /// Print the passphrase of a disk, for key scripts and `cryptsetup`
    Key(UnlockArgs),
    /// Serve one request from systemd-cryptsetup; run by strongroom-luks.socket
    Answer(AnswerArgs),
}

#[derive(Args)]
pub(crate) struct DiskArgs {
    /// Block device, image or detached header: a path, or UUID=… as in crypttab
    #[arg(value_name = "DEVICE")]
    device: PathBuf,
}

#[derive(Args)]
pub(crate) struct UnlockArgs {
    #[command(flatten)]
    disk: DiskArgs,
    #[command(flatten)]
    patience: BootWaitArgs,
}

#[derive(Args)]
#[command(after_help = "\
For other options of cryptsetup, such as a detached header:
  strongroom luks key HEADER | cryptsetup open --key-file - --header HEADER DEVICE NAME")]
pub(crate) struct OpenArgs {
    #[command(flatten)]
    unlock: UnlockArgs,
    /// Name of the opened disk
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Args)]
pub(crate) struct AnswerArgs {
    /// The crypttab file in which to look up the requested volume
    #[arg(long, value_name = "FILE", default_value = "/etc/crypttab")]
    crypttab: PathBuf,
    #[command(flatten)]
    patience: BootWaitArgs,
}

/// Runs a subcommand of `strongroom luks`, which lets the cluster unlock encrypted disks.
pub(crate) fn run(
    command: LuksCommand,
    global: &GlobalArgs,
    environment: &Environment,
    local: Output,
) -> anyhow::Result<u8> {
    match command {
        LuksCommand::Enroll(args) => {
            with_session(global, environment, |it| slots::enroll_luks_disk(args, it))
        }
        LuksCommand::List(disk) => without_session(slots::list_luks_slots(disk, local)),
        LuksCommand::Remove(args) => slots::remove_enrolment(&args, global, environment, local),
        LuksCommand::Test(args) => {
            with_session(global, environment, |it| open_or_test_disk(args, None, it))
        }
        LuksCommand::Open(OpenArgs { unlock, name }) => {
            with_session(global, environment, |it| open_or_test_disk(unlock, Some(name), it))
        }
        LuksCommand::Key(args) => {
            if local.is_terminal() {
                bail!(
                    "the passphrase is not shown on a terminal: use a pipe, or `strongroom luks test`"
                );
            }
            with_session(global, environment, |session| async move {
                let device = LuksDevice::find(&args.disk.device)?;
                let unlocked =
                    unlock_disk_with_retry(&device, &args.patience, &session.client).await?;
                output::write_all(&unlocked.passphrase).map(|()| EXIT_SUCCESS)
            })
        }
        LuksCommand::Answer(args) => {
            let connection = SecretSocketConnection::from_stdin("strongroom-luks.socket")?;
            let volume = &connection.requested_name("cryptsetup")?;
            with_session(global, environment, |session| async move {
                let device =
                    LuksDevice::find(&crypttab::find_header_path(&args.crypttab, volume)?)?;
                let unlocked =
                    unlock_disk_with_retry(&device, &args.patience, &session.client).await?;
                connection.send(&unlocked.passphrase).map(|()| EXIT_SUCCESS)
            })
            .with_context(|| format!("no passphrase for the volume {volume}"))
        }
    }
}

/// Unlocks a disk and maps it under `name`. Without a name, only checks that the disk could be
/// unlocked.
async fn open_or_test_disk(
    args: UnlockArgs,
    name: Option<String>,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let device = LuksDevice::find(&args.disk.device)?;
    let unlocked = unlock_disk_with_retry(&device, &args.patience, &session.client).await?;
    match name {
        Some(name) => {
            device.open(&unlocked, &name)?;
            session.output.print_text(format!("Opened {device} as /dev/mapper/{name}."))?;
        }
        None => session
            .output
            .print_text(format!("The cluster unlocks slot {} of {device}.", unlocked.slot))?,
    }
    if session.output.is_json() {
        session.output.json(&json!({ "slot": unlocked.slot }))?;
    }
    Ok(EXIT_SUCCESS)
}

/// A LUKS key slot and a passphrase that was verified to open it.
struct UnlockedSlot {
    /// The number of the LUKS key slot.
    slot: u8,
    /// The passphrase that opens the LUKS key slot, as the cluster decrypted it.
    passphrase: BootSecret,
}

/// Has the cluster decrypt a LUKS disk's passphrase, retrying while the cluster is unavailable.
async fn unlock_disk_with_retry(
    device: &LuksDevice,
    wait_args: &BootWaitArgs,
    client: &Client,
) -> anyhow::Result<UnlockedSlot> {
    let enrolments = device.read_header()?.enrolments();
    wait_args
        .retry_until_decided(async || unlock_with_cluster(device, &enrolments, client).await)
        .await
}

/// Has the cluster decrypt each enrolment in turn, and returns the first that opens its slot. A
/// refused or damaged enrolment does not stop the search.
async fn unlock_with_cluster(
    device: &LuksDevice,
    enrolments: &[LuksEnrolment],
    client: &Client,
) -> anyhow::Result<UnlockedSlot> {
    let mut refusal = None;
    for enrolment in enrolments {
        let slot = enrolment.slot;
        let attempt = async {
            // The UUID in the encryption context is not checked, because a disk must still open
            // after its UUID has changed.
            let passphrase =
                boot::decrypt(client, &Context::default(), &enrolment.envelope()?).await?;
            ensure!(
                device.passphrase_opens_slot(slot, &passphrase)?,
                "the slot was changed: enrol the disk again"
            );
            Ok(UnlockedSlot { slot, passphrase })
        };
        match attempt.await.with_context(|| format!("can't unlock slot {slot} of {device}")) {
            Err(error) if boot::find_transient_error(&error).is_none() => {
                refusal = refusal.or(Some(error))
            }
            outcome => return outcome,
        }
    }
    Err(refusal
        .unwrap_or_else(|| anyhow!("{device} is not enrolled: see `strongroom luks enroll`")))
}
