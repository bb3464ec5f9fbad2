//! Offers keys from a backup to the cluster, and begins the one ceremony that restores them.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal as _},
};

use anyhow::Context as _;
use data_encoding::HEXLOWER;
use serde::Serialize;
use strongroom_base::KeyId;
use strongroom_client::{
    Code, Node,
    proto::{
        BeginKeyRestoreRequest, PrepareKeyRestoreRequest, PrepareKeyRestoreResponse,
        SubmitHandoverShareRequest,
    },
};
use strongroom_crypto::Share;
use strongroom_operations::Reason;

use super::{NEXT_STEP_HINT, RestoreArgs};
use crate::{
    commands::backup::{local::KeyInBackup, preview::print_warning},
    connect::{CommandSession, on_first_available_node},
    progress::with_spinner,
    shares,
};

/// What has become of the keys that were offered. Scripts read it, so fields may only be added.
#[derive(Default, Serialize)]
pub(super) struct KeyCeremony {
    /// Whether nothing waits for shares.
    pub(super) done: bool,
    /// The ceremony's id, or empty if the cluster has all the material.
    id: String,
    /// The number of shares that must agree.
    threshold: u32,
    /// The node on which they are entered.
    address: String,
    /// The sentences that the holders agree to.
    terms: Vec<String>,
    /// The keys that the ceremony restores.
    key_ids: Vec<String>,
    /// The keys that it leaves out, each with the reason.
    pub(super) left_out: BTreeMap<String, String>,
}

impl KeyCeremony {
    pub(super) fn without_keys() -> Self {
        Self { done: true, ..Self::default() }
    }
}

/// Finds a node that can accept a key from a backup, and returns it with the public key to encrypt
/// that key to.
pub(super) async fn find_receiving_node(
    session: &CommandSession,
) -> anyhow::Result<(Node, PrepareKeyRestoreResponse)> {
    let prepared = on_first_available_node(&session.client, async |node| {
        node.prepare_key_restore(PrepareKeyRestoreRequest {}).await.map(|receiver| (node, receiver))
    });
    Ok(with_spinner(session.output, "asking the nodes", prepared).await?)
}

/// Offers keys to the cluster, and approves their restore with the given shares, or prints how share
/// holders can.
pub(super) async fn restore_keys(
    session: &CommandSession,
    args: &RestoreArgs,
    keys: &BTreeMap<KeyId, KeyInBackup>,
    shares: &[&str],
) -> anyhow::Result<KeyCeremony> {
    let output = session.output;
    let (node, receiver) = find_receiving_node(session).await?;
    let mut ceremony = KeyCeremony { address: node.address().to_string(), ..<_>::default() };
    let owner = args.owner.clone().unwrap_or_default();
    let request = match keys.first_key_value() {
        Some((id, key)) if args.names_one_key() => {
            ceremony.key_ids.push(id.to_string());
            BeginKeyRestoreRequest { owner, ..(key.encrypt_for)(&receiver)? }
        }
        _ => {
            let offer = offer_set(&node, receiver, keys, &owner, &mut ceremony);
            with_spinner(output, "offering the keys", offer).await?
        }
    };
    let begun = with_spinner(output, "offering the key", node.begin_key_restore(request)).await?;
    for (id, reason) in &ceremony.left_out {
        print_warning(&format!("{id} is left out: {reason}"));
    }
    (ceremony.id, ceremony.threshold) = (begun.id, begun.threshold);
    let KeyCeremony { id, address, threshold, .. } = &ceremony;
    if id.is_empty() {
        for id in keys.keys().filter(|id| !ceremony.left_out.contains_key(&id.to_string())) {
            output.print_text(format!(
                "The cluster already has all unexpired material that this backup has of {id}."
            ))?;
        }
        return Ok(KeyCeremony { done: true, key_ids: Vec::new(), ..ceremony });
    }

    let terms = shares::show_ceremony_parameters(&node, id).await?.terms;
    let done = approve_with_backup_shares(&node, id, &terms, shares, args.yes).await?;
    if done {
        ceremony
            .key_ids
            .iter()
            .try_for_each(|id| output.print_text(format!("{id} is restored.")))?;
        eprintln!("{NEXT_STEP_HINT}");
    } else {
        output.print_text(format!("id:  {id}"))?;
        eprintln!(
            "Nothing has changed yet. Holders of the cluster's present shares (threshold: {threshold}) run this, within an hour:\n  \
             strongroom key restore share --id {id} --address {address} --confirm",
        );
    }
    Ok(KeyCeremony { done, terms, ..ceremony })
}

/// Sends the keys one by one, notes what becomes of each, and returns the request that begins their
/// ceremony.
async fn offer_set(
    node: &Node,
    first_receiver: PrepareKeyRestoreResponse,
    keys: &BTreeMap<KeyId, KeyInBackup>,
    owner: &str,
    ceremony: &mut KeyCeremony,
) -> anyhow::Result<BeginKeyRestoreRequest> {
    let set_size_max = first_receiver.set_size_max;
    let mut random = [0; 16];
    getrandom::fill(&mut random).context("the system gives no random bytes")?;
    let mut set = BeginKeyRestoreRequest { set_id: HEXLOWER.encode(&random), ..<_>::default() };
    let mut unused = Some(first_receiver);
    for (id, key) in keys {
        if set.set_size == set_size_max {
            let reason =
                format!("one ceremony restores {set_size_max} keys. Run this again afterwards");
            ceremony.left_out.insert(id.to_string(), reason);
            continue;
        }
        let receiver = match unused.take() {
            Some(receiver) => receiver,
            None => node.prepare_key_restore(PrepareKeyRestoreRequest {}).await?,
        };
        let request = BeginKeyRestoreRequest {
            owner: if key.is_kmip_object { owner.to_owned() } else { String::new() },
            set_id: set.set_id.clone(),
            set_size: set.set_size,
            ..(key.encrypt_for)(&receiver)?
        };
        match node.begin_key_restore(request).await {
            Ok(added) => {
                ceremony.key_ids.extend((added.set_size > set.set_size).then(|| id.to_string()));
                set.set_size = added.set_size;
            }
            Err(error)
                if error.reason() != Reason::HandoverNotFound.text()
                    && matches!(
                        error.code(),
                        Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound
                    ) =>
            {
                ceremony.left_out.insert(id.to_string(), error.to_string());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(set)
}

/// Approves the key restore with the shares that decrypted the backup, if they are the cluster's
/// current shares and the user agrees. Returns `true` if the threshold was reached and the keys are
/// restored.
async fn approve_with_backup_shares(
    node: &Node,
    id: &str,
    parameters: &[String],
    shares: &[&str],
    yes: bool,
) -> anyhow::Result<bool> {
    let status = node.seal_status().await?;
    // A different cluster must never receive the backup's shares.
    let are_present = shares.iter().all(|share| {
        Share::parse(share).is_ok_and(|it| {
            it.cluster().to_string() == status.cluster_id && it.seal_epoch().0 == status.seal_epoch
        })
    });
    if !are_present {
        eprintln!(
            "The given shares open the backup, but are not the present ones of this cluster."
        );
        return Ok(false);
    }
    if !(yes
        || (io::stderr().is_terminal()
            && shares::confirm_on_terminal(parameters, "Do you agree, with the given shares?")?))
    {
        return Ok(false);
    }
    for share in shares {
        let request = SubmitHandoverShareRequest { id: id.to_owned(), share: (*share).to_owned() };
        let entered = node.submit_handover_share(request).await?;
        if entered.progress == entered.threshold {
            return Ok(true);
        }
    }
    Ok(false)
}
