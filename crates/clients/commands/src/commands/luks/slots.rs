//! Adds, lists and removes the enrolments of a LUKS2 disk.
//!
//! A slot is removed only after another slot was actually opened. The mere existence of another
//! slot proves nothing, because its key may be deleted or its passphrase forgotten.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::json;
use strongroom_client::envelope::{Context, Description};
use zeroize::Zeroizing;

use super::{DiskArgs, UnlockedSlot, device::LuksDevice, header, unlock_with_cluster};
use crate::{
    boot::{self, BootEncryptionArgs, BootSecret},
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session},
    environment::Environment,
    files,
    global_args::GlobalArgs,
    output::{CellTone, Output, printable},
};

/// The largest key file that `cryptsetup` accepts.
const KEY_FILE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The error message if no other enrolment opens the disk.
const NO_OTHER_SLOT_OPENS: &str =
    "no other enrolled slot opens (for a passphrase, use --unlock-key-file -)";

#[derive(Args)]
#[command(after_help = "\
Existing slots are kept. Keep a passphrase in a safe place: it opens the disk if the cluster
can't. Run this with the host's own token, because the command also checks that the token can
unlock the disk.

Example:
  strongroom luks enroll /dev/sdb1 --key-id alias/hosts --context host=db-1")]
pub(crate) struct EnrollArgs {
    #[command(flatten)]
    disk: DiskArgs,
    #[command(flatten)]
    protection: BootEncryptionArgs,
    #[command(flatten)]
    proof: PassphraseArgs,
}

#[derive(Args)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    disk: DiskArgs,
    /// Number of the slot, as `luks list` shows it
    #[arg(long, value_name = "NUMBER")]
    slot: u8,
    #[command(flatten)]
    proof: PassphraseArgs,
}

/// How the user shows that a slot opens.
#[derive(Args)]
struct PassphraseArgs {
    /// File with the passphrase of another slot; - is standard input [default: ask the cluster if
    /// another slot is enrolled, otherwise ask you]
    #[arg(long, value_name = "FILE")]
    unlock_key_file: Option<PathBuf>,
}

impl PassphraseArgs {
    /// Reads the user's passphrase, and returns the first of `slots` that it opens.
    fn unlock_with_passphrase(
        &self,
        device: &LuksDevice,
        slots: &[u8],
    ) -> anyhow::Result<UnlockedSlot> {
        let passphrase = self.read(device)?;
        ensure!(!passphrase.is_empty(), "the passphrase is empty");
        let mut failure = None;
        for &slot in slots {
            match device.passphrase_opens_slot(slot, &passphrase) {
                Ok(true) => return Ok(UnlockedSlot { slot, passphrase }),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
        }
        let hint =
            if passphrase.ends_with(b"\n") { "; its line end counts as part of it" } else { "" };
        Err(failure.unwrap_or_else(|| {
            anyhow::anyhow!("the passphrase opens no other slot of {device}{hint}")
        }))
    }

    /// Reads the passphrase from a file, standard input or a prompt. A file is read byte for byte,
    /// like `cryptsetup --key-file` does.
    fn read(&self, device: &LuksDevice) -> anyhow::Result<BootSecret> {
        match self.unlock_key_file.as_deref() {
            Some(path) if path != Path::new("-") => {
                files::read_bounded(files::open(path)?, KEY_FILE_BYTES_MAX)
                    .with_context(|| format!("can't read {}", path.display()))
            }
            _ if io::stdin().is_terminal() => {
                let typed =
                    rpassword::prompt_password(format!("Passphrase of {device} (not shown): "));
                Ok(Zeroizing::new(typed.context("can't ask for a passphrase")?.into_bytes()))
            }
            Some(_) => files::read_bounded(io::stdin(), KEY_FILE_BYTES_MAX),
            None => bail!("this needs a passphrase of {device}: give it with --unlock-key-file"),
        }
    }
}

/// Adds a key slot with a random passphrase to a disk, and stores that passphrase in the header,
/// encrypted under a key of the cluster.
pub(super) async fn enroll_luks_disk(
    args: EnrollArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let (device, client) = (LuksDevice::find(&args.disk.device)?, &session.client);
    let _lock = device.lock()?;
    let (header, uuid) = (device.read_header()?, device.uuid()?);
    let slot = header.free_slot().context("all key slots are in use: remove one")?;
    let context = Context::new([("luks-uuid".to_owned(), uuid.clone())])?;
    let envelope = args.protection.encrypt(client, &context, &new_passphrase()?).await?;
    // Put what the cluster decrypts into the slot, so that a missing permission shows up now rather
    // than at boot.
    let passphrase = boot::decrypt(client, &context, &envelope).await;
    let passphrase = passphrase.context("this token could not unlock the disk")?;
    let enrolments = header.enrolments();
    let present = if args.proof.unlock_key_file.is_some() || enrolments.is_empty() {
        args.proof.unlock_with_passphrase(&device, &header.bound_slots())?
    } else {
        unlock_with_cluster(&device, &enrolments, client).await.context(NO_OTHER_SLOT_OPENS)?
    };

    device.add_slot(slot, &present.passphrase, &passphrase)?;
    let complete = || {
        ensure!(device.passphrase_opens_slot(slot, &passphrase)?, "the new slot does not open");
        device.prefer_slot(slot)?;
        let stored = device.add_token(&header::token_json(slot, &envelope));
        stored.context("can't store the token; if the header is full, use fewer keys or pairs")
    };
    if let Err(error) = complete() {
        if let Err(left) = device.remove_slot(slot, &present) {
            eprintln!("warning: the unused slot {slot} is left: {}", printable(&left.to_string()));
        }
        return Err(error);
    }
    if session.output.is_json() {
        session.output.json(&json!({ "slot": slot, "uuid": uuid }))?;
    }
    session.output.print_text(format!(
        "Enrolled {device} in slot {slot}. To open it at boot, enable strongroom-luks.socket and \
         add to /etc/crypttab:\n\nNAME UUID={} /run/strongroom-host/luks.sock luks,_netdev",
        printable(&uuid)
    ))?;
    Ok(EXIT_SUCCESS)
}

/// Generates a passphrase of 256 random bits in hexadecimal, which a person can type at a boot
/// prompt.
fn new_passphrase() -> anyhow::Result<BootSecret> {
    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *random).context("can't get random bytes from the operating system")?;
    Ok(Zeroizing::new(HEXLOWER.encode(&*random).into_bytes()))
}

/// Removes an enrolled slot after verifying that another slot opens. The cluster is called only if
/// that check needs it, so a disk can be detached from a cluster that no longer exists.
pub(super) fn remove_enrolment(
    args: &RemoveArgs,
    global: &GlobalArgs,
    environment: &Environment,
    local: Output,
) -> anyhow::Result<u8> {
    let (device, slot) = (&LuksDevice::find(&args.disk.device)?, args.slot);
    let _lock = device.lock()?;
    let header = device.read_header()?;
    let (own, enrolments): (Vec<_>, Vec<_>) =
        header.enrolments().into_iter().partition(|enrolment| enrolment.slot == slot);
    ensure!(!own.is_empty(), "slot {slot} is not enrolled: see `strongroom luks list {device}`");
    let others: Vec<_> = header.bound_slots().into_iter().filter(|other| *other != slot).collect();
    ensure!(
        !others.is_empty(),
        "slot {slot} is the only way to unlock {device}: add a passphrase or another enrolment first"
    );
    let remove = |remaining: UnlockedSlot, output: Output| {
        device.remove_slot(slot, &remaining)?;
        if output.is_json() {
            output.json(&json!({ "slot": slot, "proved_slot": remaining.slot }))?;
        }
        output.print_text(format!(
            "Removed slot {slot}. Slot {} unlocks {device}.",
            remaining.slot
        ))?;
        Ok(EXIT_SUCCESS)
    };
    if args.proof.unlock_key_file.is_some() || enrolments.is_empty() {
        return remove(args.proof.unlock_with_passphrase(device, &others)?, local);
    }
    with_session(global, environment, |session| async move {
        let remaining = unlock_with_cluster(device, &enrolments, &session.client).await;
        remove(remaining.context(NO_OTHER_SLOT_OPENS)?, session.output)
    })
}

/// Prints a disk's key slots, and for each enrolled one the keys that protect its passphrase.
pub(super) async fn list_luks_slots(disk: DiskArgs, output: Output) -> anyhow::Result<u8> {
    /// One key slot of an encrypted disk, as `strongroom luks list` prints it.
    #[derive(Default, Serialize)]
    struct LuksSlotView<'a> {
        slot: u8,
        /// How the slot is unlocked: the type of its LUKS2 token, or else `passphrase`.
        kind: &'a str,
        /// Whether the slot's encrypted passphrase can't be parsed.
        damaged: bool,
        /// The cluster's keys that can decrypt the slot's passphrase.
        key_ids: Vec<String>,
        encryption_context: BTreeMap<String, String>,
    }
    let header = LuksDevice::find(&disk.device)?.read_header()?;
    let (enrolments, mut rows) = (header.enrolments(), Vec::new());
    for slot in header.bound_slots() {
        let mut row =
            LuksSlotView { slot, kind: header.slot_kind(slot), ..LuksSlotView::default() };
        if let Some(enrolment) = enrolments.iter().find(|enrolment| enrolment.slot == slot) {
            match Description::read(&mut &*enrolment.envelope().unwrap_or_default()).await {
                Ok(envelope) => {
                    row.key_ids = envelope.key_ids;
                    row.encryption_context.extend(envelope.context.pairs().iter().cloned());
                }
                Err(_) => row.damaged = true,
            }
        }
        rows.push(row);
    }
    if output.is_json() {
        return output.json(&json!({ "slots": rows })).map(|()| EXIT_SUCCESS);
    }
    let mut table = output.table(["SLOT", "KIND", "KEYS"]);
    for row in rows {
        let keys = match row.damaged {
            true => output.cell("the token is damaged", CellTone::Bad),
            false => output.cell(row.key_ids.join(" "), CellTone::Plain),
        };
        table.add_row([
            output.cell(row.slot, CellTone::Plain),
            output.cell(row.kind, CellTone::Plain),
            keys,
        ]);
    }
    output.show(&table).map(|()| EXIT_SUCCESS)
}
