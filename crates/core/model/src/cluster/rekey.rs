//! Rekeying, which replaces the root key and its shares, and renews the keyring.

use sha2::{Digest, Sha256};
use strongroom_audit::Operation;
use strongroom_base::Revision;
use strongroom_store_proto::store::PlainName;

use crate::{
    access::rights::AccessProof,
    cluster::{ceremony::SealConfig, maintenance::RotatedKeyring},
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
};

/// Returns the domain-separated SHA-256 digest of a rekey token, with which the person who started
/// a rekey fetches the new shares.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] unless the token has 16 to 128 bytes.
pub fn rekey_token_digest(token: &[u8]) -> Result<[u8; 32], Refusal> {
    const REKEY_TOKEN_FIELD: &str = "rekey_token";
    match token.len() {
        0 => Err(Refusal::invalid(REKEY_TOKEN_FIELD, FieldProblem::Missing)),
        16..=128 => {
            let hash = Sha256::new().chain_update(b"strongroom rekey token\0");
            Ok(hash.chain_update(token).finalize().into())
        }
        _ => Err(Refusal::invalid(
            REKEY_TOKEN_FIELD,
            FieldProblem::Malformed("16 to 128 bytes long"),
        )),
    }
}

/// Puts a rekey in force: replaces the seal configuration, and stores the keyring wrapped under the
/// new root key.
///
/// `revision` is that of the current seal configuration. `wrap` renews the keyring if it can, and
/// wraps it for the revision that its record will get. The read set has the keyring's revision, so
/// the keys of a concurrent rotation are never lost.
///
/// # Errors
///
/// Any error from `wrap`.
pub fn replace_root_key<E>(
    ctx: &DecisionContext<'_>,
    revision: Revision,
    next: &SealConfig,
    wrap: impl FnOnce(Revision) -> Result<RotatedKeyring, E>,
) -> Result<Decision, E> {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::SealConfig, revision);
    reader.expect_plain(PlainName::Cluster, ctx.cluster_revision);
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put_plain(PlainName::SealConfig, next.encode());
    let keyring = wrap(writer.revision())?;
    let mut event = EventDraft::ceremony(Operation::Rekey)
        .fact(facts::seal_epoch(next.seal_epoch))
        .fact(facts::shares(next.shares))
        .fact(facts::threshold(next.threshold));
    if keyring.renewal.is_some() {
        event = keyring.add_epochs_to(event);
    }
    keyring.write(ctx, &mut writer);
    Ok(writer.finish(event))
}
