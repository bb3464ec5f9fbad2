//! Renews this node's certificate before it expires and after a move, if the cluster has a CA.
//!
//! The private key stays the same, so that a single file is replaced.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, bail};
use strongroom_base::{NodeId, UnixMillis};
use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy, pem, read};
use strongroom_net::{CertificateKey, HostNames, SigningRequest, TlsCredentials, TlsPaths};
use strongroom_wire::peer;
use tonic::Code;

use crate::{
    cluster::{ClusterParts, peers, time::TimeReading},
    core::NodeCore,
    monitoring::warnings::Kind,
};

/// How often the certificate is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after an attempt to renew.
const RENEWAL_PAUSE_MS: u64 = 600_000;
/// How long to wait for another node to issue a certificate.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum size of the private key's file.
const KEY_BYTES_MAX: usize = 64 * 1024;

/// Renews this node's certificate whenever less than a third of its lifetime is left, it is not
/// valid yet, or it lacks the node's host. Never returns.
pub async fn renew_periodically(core: Arc<NodeCore>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A sealed cluster may have no CA, so a missing host name alone is no reason to report a
        // failure.
        let lacks_name = missing_host(&core).or(missing_shared_host(&core)).is_some();
        let has_moved = lacks_name && has_unsealed_member(&core);
        let time = core.cluster.time.read();
        if time.is_leap_pending || !(is_renewal_due(&core.cluster, time) || has_moved) {
            core.monitoring.warnings.succeeded(Kind::CertificateRenewal);
            continue;
        }
        let waits_for_shares = !has_unsealed_member(&core);
        let renewed = try_renew(&core).await;
        core.monitoring.warnings.succeeded(Kind::CertificateRenewal);
        match renewed {
            Ok(true) => tracing::info!("this node's certificate is renewed"),
            // The cluster has no CA, so somebody else issues the certificates.
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(error = format!("{error:#}"), "can't renew this node's certificate");
                // Warnings can be read without logging in, and the error's text can name the
                // private key's file.
                let (warnings, kind) = (&core.monitoring.warnings, Kind::CertificateRenewal);
                match error.root_cause().downcast_ref::<std::io::Error>() {
                    Some(cause) => warnings.failed_because(kind, &cause.kind().to_string()),
                    None => warnings.failed(kind),
                }
            }
        }
        // Pause after a success too: if the CA is about to expire, the new certificate is due again
        // immediately.
        let at = core.clock.now();
        while core.clock.now().0.abs_diff(at.0) < RENEWAL_PAUSE_MS
            && !(waits_for_shares && has_unsealed_member(&core))
        {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Renews this node's certificate immediately, however long it is still valid.
///
/// # Errors
///
/// Why the certificate was not replaced.
pub async fn renew_now(core: &Arc<NodeCore>) -> Result<(), String> {
    if !try_renew(core).await.map_err(|error| format!("{error:#}"))? {
        return Err("the cluster has no CA that can issue certificates".to_owned());
    }
    tracing::info!("this node's certificate is renewed");
    core.monitoring.warnings.succeeded(Kind::CertificateRenewal);
    crate::membership::installation::refresh(core).await;
    Ok(())
}

/// Returns the host at which callers reach this node, if its certificate names only other hosts. A
/// certificate without any host is meant for callers that check the identity instead.
pub fn missing_host(core: &NodeCore) -> Option<String> {
    host_if_missing(core, &core.config.client_address())
}

/// Like [`missing_host`], for the shared address, if this node listens for it.
fn missing_shared_host(core: &NodeCore) -> Option<String> {
    core.config
        .listen
        .shared
        .and_then(|_| host_if_missing(core, &core.config.cluster.shared_address))
}

fn host_if_missing(core: &NodeCore, address: &str) -> Option<String> {
    let credentials = core.cluster.certificates.current();
    let host = crate::membership::installation::host_of(address)?;
    if credentials.is_for_host(host) {
        return None;
    }
    let HostNames { dns, ips } = HostNames::of_certificate(credentials.certificate());
    (dns.len() + ips.len() > 0).then(|| host.to_owned())
}

/// Whether any member is unsealed, and so could issue a certificate.
fn has_unsealed_member(core: &NodeCore) -> bool {
    let others = core.cluster.reports.fresh();
    core.lifecycle.serving_secrets().is_ok() || others.iter().any(|(_, it)| it.can_verify_batches())
}

/// Whether this node belongs to a cluster, and its certificate is not valid yet, or has less than a
/// third of its lifetime left.
fn is_renewal_due(cluster: &ClusterParts, time: TimeReading) -> bool {
    let certificate = cluster.certificates.current();
    let (from, to) = (certificate.not_before(), certificate.not_after());
    let ends_soon = to.since_ms(time.present) < to.since_ms(from) / 3;
    cluster.raft.is_initialised() && (ends_soon || from > time.median.unwrap_or(time.own))
}

/// Returns when this node's certificate becomes valid, if that is still to come by this node's
/// clock or by the members'.
pub fn future_start(core: &NodeCore) -> Option<UnixMillis> {
    let (time, start) =
        (core.cluster.time.read(), core.cluster.certificates.current().not_before());
    (start > time.own.min(time.median.unwrap_or(time.own))).then_some(start)
}

/// Gets a new certificate and installs it. Returns false if the cluster has no CA.
async fn try_renew(core: &Arc<NodeCore>) -> anyhow::Result<bool> {
    let _renewal_guard = core.membership.renewing.lock().await;
    let tls = &core.config.tls;
    if is_same_file(&tls.certificate, &tls.key) {
        bail!(
            "certificate and private key are in one file, {}: put them into two files",
            tls.key.display()
        );
    }
    let request = build_signing_request(core).await?;
    let Some(certificate) = obtain_certificate(core, &request).await? else { return Ok(false) };
    let paths = tls.paths();
    tokio::task::spawn_blocking(move || replace_certificate_file(paths, &certificate)).await??;
    core.cluster.certificates.reload().context("the new certificate is not used")?;
    Ok(true)
}

/// Whether two paths lead to the same file, as when a node's certificate and private key share one.
fn is_same_file(one: &Path, other: &Path) -> bool {
    let file = |path: &Path| path.canonicalize().ok();
    one == other || (file(one).is_some() && file(one) == file(other))
}

/// Builds a signing request with the current key and names, plus this node's host if that is
/// missing.
async fn build_signing_request(core: &NodeCore) -> anyhow::Result<Vec<u8>> {
    let path = core.config.tls.key.clone();
    let mut names = HostNames::of_certificate(core.cluster.certificates.current().certificate());
    for host in missing_host(core).into_iter().chain(missing_shared_host(core)) {
        match host.parse() {
            Ok(ip) => names.ips.push(ip),
            Err(_) => names.dns.push(host),
        }
    }
    tokio::task::spawn_blocking(move || {
        let file =
            read::file(&path, KEY_BYTES_MAX).with_context(|| unreadable_file_message(&path))?;
        let key = pem::private_key(&file).with_context(|| unreadable_file_message(&path))?;
        Ok(CertificateKey::from_der(&key)?.create_signing_request(&names)?)
    })
    .await?
}

fn unreadable_file_message(path: &Path) -> String {
    format!("can't read {}", path.display())
}

/// Gets a certificate from this node if it is unsealed, and otherwise from another member. Returns
/// `None` if the cluster has no CA.
async fn obtain_certificate(
    core: &Arc<NodeCore>,
    request: &[u8],
) -> anyhow::Result<Option<String>> {
    let mut refused = None;
    if core.lifecycle.phase().has_secrets() {
        let parsed = SigningRequest::parse(request)?;
        match super::issue(core, core.node, &parsed, None).await {
            Ok(certificate) => return Ok(Some(certificate)),
            Err(status) => refused = Some(status),
        }
    }
    let unsealed =
        core.cluster.reports.fresh().into_iter().filter(|(_, it)| it.phase.has_secrets());
    for node in unsealed.map(|(node, _)| node) {
        match request_certificate_from_member(&core.cluster, node, request).await {
            Ok(certificate) => return Ok(Some(certificate)),
            Err(status) => refused = Some(status),
        }
    }
    match refused {
        Some(status) if core.cluster.time.read().is_leap_pending => bail!("{}", status.message()),
        // The cluster has no CA.
        Some(status) if status.code() == Code::FailedPrecondition => {
            tracing::debug!(reason = status.message(), "the cluster renews no certificate");
            Ok(None)
        }
        Some(status) if status.code() == Code::ResourceExhausted => {
            bail!("it has just got a certificate; try again in a minute")
        }
        Some(status) => bail!("{}", status.message()),
        None => bail!("no member is unsealed"),
    }
}

/// Sends this node's signing request to another member, and returns the renewed certificate in PEM.
async fn request_certificate_from_member(
    cluster: &ClusterParts,
    node: NodeId,
    request: &[u8],
) -> Result<String, tonic::Status> {
    let request = peer::RenewCertificateRequest { signing_request: request.to_vec().into() };
    let mut client = peers::node_client(&cluster.peers, node)?;
    let response = tokio::time::timeout(TIMEOUT, client.renew_certificate(request)).await;
    let response =
        response.map_err(|_| tonic::Status::deadline_exceeded("no certificate in time"))?;
    Ok(response?.into_inner().certificate)
}

/// Replaces the certificate's file, after checking that the new certificate fits the private key
/// and the trusted CAs.
fn replace_certificate_file(paths: TlsPaths, certificate: &str) -> anyhow::Result<()> {
    let beside = |path: &PathBuf| {
        let mut name = path.clone().into_os_string();
        name.push(".new");
        PathBuf::from(name)
    };
    let tried = TlsPaths { cert: beside(&paths.cert), ..paths.clone() };
    let write = |path: &PathBuf| {
        let target = OutputTarget::open(path, FilePrivacy::Usual, OverwritePolicy::Replace)?;
        target.write(certificate.as_bytes())
    };
    write(&tried.cert)?;
    let fits = TlsCredentials::load(&tried);
    let removed = std::fs::remove_file(&tried.cert);
    fits.context("the new certificate does not fit")?;
    removed.with_context(|| format!("can't delete {}", tried.cert.display()))?;
    write(&paths.cert)?;
    Ok(())
}
