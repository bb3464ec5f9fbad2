//! The receivers of a rekey's new root key and shares. They are fixed when the rekey begins.

use strongroom_barrier::ShareScheme;
use strongroom_base::NodeId;
use strongroom_share_encryption::ShareRecipient;
use strongroom_store_proto::store::{Custody, UnsealerRecord};
use strongroom_wire::v1;
use tonic::Status;

use crate::{
    commit::errors,
    core::NodeCore,
    seal::{
        custody,
        parameters::{self, CeremonyParameters},
        unsealers,
    },
    secrets::records,
};

/// The share holders, unsealers and members that receive the new root key or its shares in a rekey.
pub(super) struct RekeyReceivers {
    /// The holders of the new shares. If it is empty, the operator who began the rekey gets all
    /// shares.
    pub(super) holders: Vec<ShareRecipient>,
    /// The unsealers that get the new root key, with their records for the current one.
    pub(super) unsealers: Vec<UnsealerRecord>,
    /// The nodes that were members when the rekey began. Only they are sent the new root key, and
    /// only if they are unsealed.
    pub(super) members: Vec<NodeId>,
    /// The sentences that describe the rekey and these receivers to the share holders who approve
    /// it.
    pub(super) parameters: CeremonyParameters,
}

impl RekeyReceivers {
    /// Validates the holders and unsealers that a `BeginRekey` request names, and writes the
    /// description that share holders approve.
    pub(super) fn from_rekey_request(
        core: &NodeCore,
        request: &v1::BeginRekeyRequest,
        scheme: ShareScheme,
    ) -> Result<Self, Status> {
        let holders = custody::parse_request_holders(&request.holders, scheme.shares())?;
        let records = records::read_plain_records(&core.replica.state)
            .map_err(|error| errors::internal(&error))?;
        let current_custody = &records.seal.custody;
        if let Some(name) = request
            .unsealers
            .iter()
            .find(|name| current_custody.unsealers.iter().all(|it| it.name != **name))
        {
            return Err(unsealers::unsealer_not_found(name));
        }
        refuse_omitted_receivers(current_custody, request)?;
        let (cluster, shares, threshold) =
            (records.cluster.id, scheme.shares(), scheme.threshold());
        let mut sentences = vec![format!(
            "Cluster {cluster} gets a new root key, with {shares} shares and a threshold of {threshold}."
        )];
        if holders.is_empty() {
            sentences.push("The operator who began this sees ALL new shares.".to_owned());
        }
        for ShareRecipient { name, recipient } in &holders {
            let comparison = match current_custody.holders.iter().find(|it| it.name == *name) {
                Some(it) if it.fingerprint == recipient.fingerprint() => "as before",
                Some(_) => "which is ANOTHER one than before",
                None => "who is a NEW holder",
            };
            sentences.push(format!(
                "A share goes to {name}, with the key {}, {comparison}.",
                recipient.fingerprint()
            ));
        }
        let (unsealers, removed): (Vec<_>, Vec<_>) = current_custody
            .unsealers
            .iter()
            .cloned()
            .partition(|it| request.unsealers.contains(&it.name));
        sentences.extend(unsealers.iter().map(|it| {
            format!("The unsealer {} gets the root key. It is {}.", it.name, it.description)
        }));
        sentences.extend(removed.iter().map(|it| format!("The unsealer {} is removed.", it.name)));
        let members = core.cluster.raft.status().members.into_iter().map(|it| it.member);
        let line = |it: strongroom_raft::Member| {
            (
                it.node,
                format!(
                    "{} gets it, if it is unsealed.",
                    parameters::describe_member(core, it.node, it.incarnation)
                ),
            )
        };
        let (members, lines): (_, Vec<_>) = members.map(line).unzip();
        sentences.extend(lines);
        let needs_consent = !holders.is_empty() || !current_custody.unsealers.is_empty();
        Ok(Self {
            holders,
            unsealers,
            members,
            parameters: CeremonyParameters::new(sentences, needs_consent),
        })
    }
}

/// Refuses a rekey that would end the encryption of shares, or auto-unseal, only because its request
/// does not mention them.
///
/// Neither can be carried over: the cluster has only the fingerprints of the holders' keys, and an
/// unsealer may be what has leaked.
fn refuse_omitted_receivers(
    current: &Custody,
    request: &v1::BeginRekeyRequest,
) -> Result<(), Status> {
    if request.holders.is_empty()
        && let Some(names) = custody::holder_names(current)
    {
        let problem = format!(
            "must be given, because the present shares are encrypted for {names}. Give `strongroom rekey begin` \
             one --holder NAME=KEY for each new share"
        );
        return Err(errors::invalid_argument("holders", &problem));
    }
    if request.unsealers.is_empty() && !request.no_unsealer && !current.unsealers.is_empty() {
        let names = Vec::from_iter(current.unsealers.iter().map(|unsealer| &*unsealer.name));
        let problem = format!(
            "must be given, because the cluster unseals itself with {}. Give `strongroom rekey begin` \
             --unsealer NAME for each one that has not leaked, or --no-unsealer to end auto-unseal",
            names.join(", ")
        );
        return Err(errors::invalid_argument("unsealers", &problem));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use strongroom_store_proto::store::HolderRecord;

    use super::*;

    #[test]
    fn a_cluster_with_holders_needs_holders_again() {
        let held_by = |name: &str| Custody {
            holders: vec![HolderRecord { name: name.to_owned(), ..<_>::default() }],
            ..<_>::default()
        };
        let mut request = v1::BeginRekeyRequest::default();
        // A share without a holder has a record, too, once it was verified.
        refuse_omitted_receivers(&held_by(""), &request).unwrap();
        let refusal = refuse_omitted_receivers(&held_by("alice"), &request).unwrap_err();
        assert!(refusal.message().contains("encrypted for alice"), "{refusal}");

        request.holders.push(v1::Holder { name: "bob".to_owned(), ..<_>::default() });
        refuse_omitted_receivers(&held_by("alice"), &request).unwrap();
    }

    #[test]
    fn the_last_unsealer_is_dropped_only_on_request() {
        let unsealer = |name: &str| UnsealerRecord { name: name.to_owned(), ..<_>::default() };
        let current = Custody { unsealers: ["tpm", "hsm"].map(unsealer).into(), ..<_>::default() };
        let refusal = refuse_omitted_receivers(&current, &<_>::default()).unwrap_err();
        assert!(refusal.message().contains("with tpm, hsm"), "{refusal}");

        for request in [
            v1::BeginRekeyRequest { unsealers: vec!["hsm".to_owned()], ..<_>::default() },
            v1::BeginRekeyRequest { no_unsealer: true, ..<_>::default() },
        ] {
            refuse_omitted_receivers(&current, &request).unwrap();
        }
    }
}
