//! Issues the certificate of a KMIP client, and writes it once the cluster accepts it for login.

use std::{fs, path::Path, time::SystemTime};

use anyhow::{Context as _, ensure};
use strongroom_admin_workflows::credentials;
use strongroom_base::CertificateId;
use strongroom_files::pem;
use strongroom_net::{
    CaDirectory, CertificateSummary, HostNames, IssuedFiles, PeerIdentity, SigningRequest,
    ValidityPeriod,
};
use zeroize::Zeroizing;

use super::{CreateKmipClientArgs, allow_certificate_login, find_or_create_user, was_locked_out};
use crate::{
    commands::certificate,
    connect::CommandSession,
    files::{self, FilePrivacy, OverwritePolicy, read_pem},
};

/// Issues or renews a KMIP client's certificate from a local CA, and lets the client's user log in
/// with it.
pub(super) struct KmipCertificateIssuer<'a> {
    pub(super) args: &'a CreateKmipClientArgs,
    /// The command's connection to the cluster.
    pub(super) session: &'a CommandSession,
    pub(super) ca: &'a CaDirectory,
    /// The cluster and user name that the certificate will contain.
    pub(super) identity: PeerIdentity,
    pub(super) output_directory: &'a Path,
}

impl KmipCertificateIssuer<'_> {
    /// Issues a certificate for a new private key, or renews the one in `issued` for its existing
    /// key.
    pub(super) async fn issue_with_private_key(&self, issued: &IssuedFiles) -> anyhow::Result<()> {
        let user = find_or_create_user(self.args, self.session).await?;
        if issued.cert.exists() {
            ensure!(
                issued.key.exists(),
                "{} has no private key: give --csr",
                self.output_directory.display()
            );
            ensure!(
                !self.is_revoked(certificate::read_summary(&issued.cert)?.id).await?,
                "the key of {} is revoked: leave out --renew, and give an empty --out",
                issued.cert.display()
            );
            self.ca.renew(issued, None, self.validity())?;
        } else {
            // An approval applies to one key, so store the key as pending, where a second run finds
            // it.
            let pending = IssuedFiles::named(self.output_directory, "pending");
            if !pending.cert.exists() {
                self.ca.issue_to(
                    &pending,
                    &self.identity,
                    &HostNames::default(),
                    self.validity(),
                )?;
            }
            let new = certificate::read_summary(&pending.cert)?;
            ensure!(
                *new.identity == self.identity,
                "{} is the certificate of somebody else",
                pending.cert.display()
            );
            allow_certificate_login(self.args, &user, new.id, self.session).await?;
            fs::rename(&pending.key, &issued.key)?;
            fs::rename(&pending.cert, &issued.cert)?;
        }
        let key = Zeroizing::new(fs::read(&issued.key)?);
        let both = Zeroizing::new([&fs::read(&issued.cert)?[..], &key].concat());
        files::write(
            &self.output_directory.join("client-and-key.pem"),
            &both,
            FilePrivacy::Owner,
            OverwritePolicy::Replace,
        )
    }

    /// Issues a certificate for the public key of the signing request in `path`.
    pub(super) async fn issue_for_signing_request(
        &self,
        path: &Path,
        issued: &IssuedFiles,
    ) -> anyhow::Result<()> {
        ensure!(
            !issued.key.exists(),
            "{} has a private key: give another --out",
            self.output_directory.display()
        );
        let request = pem::certificate_request(&read_pem(path)?)
            .with_context(|| format!("can't use {}", path.display()))?;
        let request = SigningRequest::parse_key_only(&request).context(
            "--csr must be signed by its key: RSA from 2,048 bits, P-256, P-384 or Ed25519",
        )?;
        let text = self.ca.authority().issue(&request, &self.identity, self.validity())?;
        let id = CertificateSummary::from_der(&pem::certificates(text.as_bytes())?[0])?.id;
        ensure!(
            !self.is_revoked(id).await?,
            "the key of --csr is revoked: the client needs a new one"
        );

        let user = find_or_create_user(self.args, self.session).await?;
        // All certificates for one key have the same id, so allowing the new one would also allow a
        // stolen one.
        let is_known = self.args.copy_path(id).exists()
            || certificate::read_summary(&issued.cert).is_ok_and(|present| present.id == id);
        if !(is_known && self.args.renew) {
            ensure!(
                !is_known || !was_locked_out(&user, self.session).await?,
                "{} was locked out, and this key has had a certificate: the client needs a new key",
                self.args.name
            );
            allow_certificate_login(self.args, &user, id, self.session).await?;
        }
        files::write(&issued.cert, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Replace)
    }

    /// Returns the validity period of a client certificate that is issued now.
    fn validity(&self) -> ValidityPeriod {
        ValidityPeriod::days(SystemTime::now(), self.args.lifetime.days())
    }

    /// Returns whether the cluster has revoked the client certificate with this id.
    async fn is_revoked(&self, id: CertificateId) -> anyhow::Result<bool> {
        let certificates = credentials::list_certificates(self.session).await?;
        Ok(certificates.iter().any(|certificates| {
            certificates.revoked && certificates.certificate_id == id.to_string()
        }))
    }
}
