//! Which share holders know how to reach every member (ADR 0110).
//!
//! A holder's file has the addresses and the CAs with which they unseal. It goes stale when those
//! change, so each check of a share records what its holder knows.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use strongroom_files::{pem, read};
use strongroom_model::SealConfig;
use strongroom_wire::v1::VerifyShareRequest;
use tonic::Status;

use crate::{cluster::member_list, commit::errors, core::NodeCore};

/// The maximum number of addresses and CAs that are recorded for one holder.
const KNOWN_MAX: usize = 32;
/// The maximum size of the file `tls.ca`.
const CA_FILE_BYTES_MAX: usize = 1 << 20;

/// Returns the addresses at which the members serve callers, ordered by node id.
#[must_use]
pub fn member_addresses(core: &NodeCore) -> Vec<String> {
    let members = core.cluster.raft.status().members.into_iter().map(|it| it.member);
    let addresses = members.filter_map(|member| {
        let reported = match member.node == core.node {
            true => Some(core.config.client_address()),
            false => core.cluster.reports.latest(member.node).map(|it| it.client_address),
        };
        // A member that has not reported since this node's start probably uses the same port.
        let (host, _) = member.address.rsplit_once(':')?;
        let likely = || format!("{host}:{}", core.config.listen.client.port());
        Some(reported.filter(|it| !it.is_empty()).unwrap_or_else(likely))
    });
    addresses.collect()
}

/// Returns the certificates of the CAs that this node trusts, in PEM.
pub(super) async fn trusted_cas(core: &NodeCore) -> Option<String> {
    let path = core.config.tls.ca.clone();
    let file = tokio::task::spawn_blocking(move || read::file(&path, CA_FILE_BYTES_MAX)).await;
    // The file can have a private key, too.
    let certificates = pem::certificates(&file.ok()?.ok()?).ok()?;
    Some(certificates.iter().map(|it| pem::certificate_to_pem(it)).collect())
}

fn address_digest(address: &str) -> u64 {
    let digest = Sha256::digest(address.to_ascii_lowercase());
    u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
}

/// Returns what a holder must know now.
fn needed(core: &NodeCore) -> BTreeSet<u64> {
    let credentials = core.cluster.certificates.current();
    let addresses = member_addresses(core).into_iter().map(|it| address_digest(&it));
    addresses.chain(credentials.ca_ids().iter().map(|id| id.0)).take(KNOWN_MAX).collect()
}

/// Returns what the sender of this request knows. Somebody without a holder's file gives the addresses
/// anew each time, and counts as up to date.
pub(super) fn known_to(core: &NodeCore, request: &VerifyShareRequest) -> Result<Vec<u64>, Status> {
    if request.file_addresses.is_empty() {
        return Ok(needed(core).into_iter().collect());
    }
    if request.file_addresses.len() > KNOWN_MAX {
        return Err(errors::invalid_argument("file_addresses", "must be at most 32"));
    }
    let cas = pem::certificates(request.file_ca.as_bytes())
        .map_err(|_| errors::invalid_argument("file_ca", "must be certificates in PEM"))?;
    let cas = cas.iter().filter_map(|it| strongroom_net::ca_id(it)).map(|id| id.0);
    let known: BTreeSet<_> =
        request.file_addresses.iter().map(|it| address_digest(it)).chain(cas).collect();
    // A record that is empty would stand for a holder of whom nothing is known.
    Ok(known.intersection(&needed(core)).copied().chain([0]).collect())
}

/// Records what the holder of the share `index` knows.
pub(super) fn record(core: &NodeCore, seal: &mut SealConfig, index: u8, known: &[u64]) {
    // The others have got their shares for the first members. From now on, a change shows.
    let baseline = Vec::from_iter(needed(core).into_iter().filter(|_| !have_members_changed(core)));
    for (holder, own_index) in seal.custody.holders.iter_mut().zip(1..=u8::MAX) {
        if own_index == index {
            holder.known = known.to_vec();
        } else if holder.known.is_empty() {
            holder.known.clone_from(&baseline);
        }
    }
}

fn have_members_changed(core: &NodeCore) -> bool {
    member_list::desired_members(core).is_ok_and(|it| it.members.number() > 0)
}

/// Returns the indexes of the shares whose holders have not checked their file since the members or
/// the CAs have changed.
#[must_use]
pub fn outdated_shares(core: &NodeCore, seal: &SealConfig) -> Vec<u8> {
    let (needed, have_members_changed) = (needed(core), have_members_changed(core));
    let is_outdated = |known: &[u64]| match known {
        [] => have_members_changed,
        known => needed.iter().any(|it| !known.contains(it)),
    };
    let holders = seal.holders().into_iter().zip(1..=u8::MAX);
    holders.filter(|(holder, _)| is_outdated(&holder.known)).map(|(_, index)| index).collect()
}
