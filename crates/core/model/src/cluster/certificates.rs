//! Decisions about the cluster's own CA: setting or removing it, and which nodes get certificates
//! from it.
//!
//! Certificates are signed outside this crate, and released once the decision is admitted.

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{NodeId, Revision, UnixMillis};
use strongroom_crypto::SecretBytes;
use strongroom_store_proto::store::PlainName;
use subtle::ConstantTimeEq as _;

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account, read_if_permitted},
    },
    cluster::members::DesiredMemberList,
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{
        CertificateAuthority, NodeInvitation,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// How long a node's invitation is valid: one day.
const INVITATION_LIFETIME_MS: u64 = 24 * 3_600_000;

/// Stores a CA certificate and its private key as the cluster's own CA, replacing any earlier one.
pub fn set_certificate_authority(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    certificate: &[u8],
    private_key: &SecretBytes,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::SetCertificateAuthority;
    let event = EventDraft::by_caller(caller, operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    reader.find::<CertificateAuthority>(RowId::singleton())?;
    if let Err(refusal) =
        require_approval(&mut reader, caller, ca_change_request(operation, certificate))?
    {
        return Ok(reader.refuse(event, refusal));
    }
    let row = CertificateAuthority {
        certificate: certificate.to_vec(),
        private_key: private_key.duplicate(),
        set_at: ctx.cluster_time,
    };
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), row);
    Ok(writer.allow(event, ()))
}

/// Describes a change of the CA for an approver, by the SHA-256 digest of its certificate.
fn ca_change_request(operation: Operation, certificate: &[u8]) -> ChangeRequest {
    let digest = data_encoding::HEXLOWER.encode(&Sha256::digest(certificate));
    ChangeRequest::new(operation).with("certificate_sha256", digest)
}

/// Removes the cluster's own CA. Certificates that it issued stay valid.
pub fn remove_certificate_authority(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::RemoveCertificateAuthority;
    let event = EventDraft::by_caller(caller, operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let Some(authority) = reader.find::<CertificateAuthority>(RowId::singleton())? else {
        return Ok(reader.allow(proof, event, ()));
    };
    let request = ca_change_request(operation, &authority.certificate);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::CertificateAuthority, RowId::singleton());
    Ok(writer.allow(event, ()))
}

/// Returns the cluster's own CA, or `None` if it has none, provided that the caller may read it.
pub fn view_certificate_authority(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> ReadOutcome<Option<FoundRow<CertificateAuthority>>> {
    read_if_permitted(ctx, caller, Operation::GetCertificateAuthority, || {
        ReadSet::default().find(ctx.rows, RowId::singleton()).map(Ok)
    })
}

/// An administrator's request to invite a new node, so that it can obtain its first certificate.
pub struct InviteNode {
    /// The node to invite, which must be in the list of desired members.
    pub node: NodeId,
    /// Whether the node has already joined the cluster.
    pub has_joined: bool,
    /// The SHA-256 digest of the invitation's secret.
    pub secret_sha256: [u8; 32],
}

/// Creates an invitation for a node, replacing an unused earlier one. Returns its expiry time and
/// the CA's certificate. `members` is the list of desired members, and `revision` is that of its
/// record.
pub fn invite_node(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    (members, revision): (&DesiredMemberList, Revision),
    request: &InviteNode,
) -> Result<DecisionOutcome<(UnixMillis, Vec<u8>)>, ReadError> {
    let (operation, node) = (Operation::InviteNode, request.node);
    let event = EventDraft::by_caller(caller, operation).fact(facts::node(node));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    reader.expect_plain(PlainName::Members, revision);
    if !members.contains(node) {
        return Ok(reader.refuse(event, Refusal::MemberNotFound { node }));
    }
    if request.has_joined {
        return Ok(reader.refuse(event, Refusal::MemberExists { node }));
    }
    let Some(ca) = reader.find::<CertificateAuthority>(RowId::singleton())? else {
        return Ok(reader.refuse(event, Refusal::NoCertificateAuthority));
    };
    // Whoever used the earlier invitation already holds a certificate for this node.
    let earlier = reader.find::<NodeInvitation>(RowId::node(node))?;
    if earlier.is_some_and(|earlier| earlier.public_key.is_some()) {
        return Ok(reader.refuse(event, Refusal::InvitationUsed { node }));
    }
    let expires = or_refuse!(reader, event, ctx.period_start()).plus_ms(INVITATION_LIFETIME_MS);
    let row = NodeInvitation { secret_sha256: request.secret_sha256, expires, public_key: None };
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::node(node), row);
    Ok(writer.allow(event, (expires, ca.certificate.clone())))
}

/// An invited node's request for its first certificate.
pub struct NodeCertificateRequest<'a> {
    /// The invited node for which the certificate is to be issued.
    pub node: NodeId,
    /// The secret of the node's invitation.
    pub secret: &'a [u8],
    /// The public key to certify.
    pub public_key: &'a [u8],
}

/// Decides whether an invited node gets a certificate, and returns the CA to sign it with. An
/// invitation is tied to the first public key that uses it, and only that key can retry.
///
/// A refusal is not recorded, because anyone can send any number of wrong invitations.
pub fn certify_invited_node(
    ctx: &DecisionContext<'_>,
    (members, revision): (&DesiredMemberList, Revision),
    request: &NodeCertificateRequest<'_>,
) -> Result<Result<DecisionOutcome<FoundRow<CertificateAuthority>>, Refusal>, ReadError> {
    let node = request.node;
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::Members, revision);
    let invitation = reader.find::<NodeInvitation>(RowId::node(node))?;
    let digest: [u8; 32] = Sha256::digest(request.secret).into();
    let valid = invitation.filter(|invitation| {
        let is_correct_secret: bool = invitation.secret_sha256.ct_eq(&digest).into();
        let is_free = invitation
            .public_key
            .as_ref()
            .is_none_or(|certified_key| certified_key == request.public_key);
        is_correct_secret
            && is_free
            && ctx.latest_time() <= invitation.expires
            && members.contains(node)
    });
    let Some(invitation) = valid else { return Ok(Err(Refusal::InvitationInvalid)) };
    let Some(authority) = reader.find::<CertificateAuthority>(RowId::singleton())? else {
        return Ok(Err(Refusal::NoCertificateAuthority));
    };
    reader.valid_until(invitation.expires);
    let used = NodeInvitation {
        public_key: Some(request.public_key.to_vec()),
        ..NodeInvitation::clone(&invitation)
    };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(RowId::node(node), used);
    let event = EventDraft::by_cluster(Operation::IssueNodeCertificate).fact(facts::node(node));
    Ok(Ok(writer.allow(event, authority)))
}

/// Decides whether a member may renew its certificate, and returns the CA to sign it with. The
/// member must have authenticated with its current certificate.
pub fn certify_member(
    ctx: &DecisionContext<'_>,
    (members, revision): (&DesiredMemberList, Revision),
    node: NodeId,
) -> Result<Result<DecisionOutcome<FoundRow<CertificateAuthority>>, Refusal>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::Members, revision);
    if !members.contains(node) {
        return Ok(Err(Refusal::MemberNotFound { node }));
    }
    let Some(authority) = reader.find::<CertificateAuthority>(RowId::singleton())? else {
        return Ok(Err(Refusal::NoCertificateAuthority));
    };
    let event = EventDraft::by_cluster(Operation::RenewNodeCertificate).fact(facts::node(node));
    Ok(Ok(reader.allow(AccessProof::without_caller(), event, authority)))
}
