//! Issues and renews single certificates, with the CA in a local directory.

use std::{
    fs,
    mem::discriminant,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::bail;
use strongroom_client::NodeId;
use strongroom_files::pem;
use strongroom_net::{
    CaDirectory, CertificateRole, HostNames, IssuedFiles, PeerIdentity, ValidityPeriod,
};

use super::{
    args::{CallerCertificateArgs, NodeArgs},
    config,
    nodes::{PlannedNode, host_names, without_brackets},
    print::print_issued_certificate_paths,
};
use crate::{
    environment::Environment,
    files::{self, FilePrivacy, OverwritePolicy},
    global_args::GlobalArgs,
    output::Output,
    settings::ConnectionSettings,
};

/// Runs `tls node`: issues or renews a node's certificate, and with `--join` also writes its
/// configuration.
pub(super) fn issue_node_certificate(args: &NodeArgs, output: Output) -> anyhow::Result<()> {
    let id = NodeId::new(args.id)?;
    let settings = args.place.settings(!args.join.is_empty(), "--join")?;
    let hosts = match args.addresses.as_slice() {
        [] if args
            .join
            .iter()
            .any(|member| !strongroom_base::fields::is_loopback_address(member)) =>
        {
            bail!("the other nodes could not reach this one: name its host with --addresses")
        }
        hosts => hosts,
    };
    print_issued_certificate_paths(
        output,
        &issue_server_certificate(
            &args.dir,
            CertificateRole::Node(id),
            hosts,
            args.lifetime.days(),
            args.renew,
        )?,
    )?;
    if !args.join.is_empty() {
        let host = hosts.first().map(|host| without_brackets(host).to_owned());
        let node = PlannedNode { id, name: format!("node-{id}"), host };
        let cluster = CaDirectory::load(&args.dir)?.cluster();
        let (name, text) =
            config::joining_config(cluster, &node, &args.join, &settings, None, args.port);
        let path = args.dir.join(name);
        files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
        output.print_text(format!("configuration: {}", path.display()))?;
    }
    Ok(())
}

/// Issues or renews the certificate of a node or front.
pub(super) fn issue_server_certificate(
    folder: &Path,
    role: CertificateRole,
    hosts: &[String],
    days: u32,
    renew: bool,
) -> anyhow::Result<IssuedFiles> {
    let ca = CaDirectory::load(folder)?;
    let (identity, names) = (PeerIdentity { cluster: ca.cluster(), role }, host_names(hosts));
    let files = IssuedFiles::for_identity(folder, &identity);
    if renew && !files.cert.exists() {
        let of_node =
            ". If the cluster has adopted the CA, `strongroom cluster ca reissue` does all that";
        bail!(
            "{} is missing. Copy the present certificate there, without its private key, run this again, \
             and copy it back{}",
            files.cert.display(),
            if matches!(identity.role, CertificateRole::Node(_)) { of_node } else { "" }
        );
    }
    if renew {
        ca.renew(&files, (!hosts.is_empty()).then_some(names), certificate_validity(days)?)?;
    } else {
        ca.issue_to(&files, &identity, &names, certificate_validity(days)?)?;
    }
    Ok(files)
}

/// Issues or renews the certificate of an application or operator. `first` is the name of the
/// certificate that `tls init` created, and of its files.
pub(super) fn issue_caller_certificate(
    args: &CallerCertificateArgs,
    role: fn(String) -> CertificateRole,
    first: &str,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<IssuedFiles> {
    let (ca, valid) = (CaDirectory::load(&args.dir)?, certificate_validity(args.lifetime.days())?);
    let name = args.name.as_deref().unwrap_or(first);
    let identity = PeerIdentity { cluster: ca.cluster(), role: role(name.to_owned()) };
    let own = IssuedFiles::for_identity(&args.dir, &identity);
    let of_init =
        Some(IssuedFiles::named(&args.dir, first)).filter(|it| name == first && it.cert.exists());
    if !args.renew {
        ca.issue_to(&own, &identity, &HostNames::default(), valid)?;
        if let Some(IssuedFiles { cert, .. }) = of_init {
            eprintln!(
                "Profiles that use {} are not changed: --renew renews that one.",
                cert.display()
            );
        }
        return Ok(own);
    }
    let in_use = if args.name.is_some() {
        None
    } else {
        ConnectionSettings::load(global, environment)?.identity
    };
    let is_of_role = |(cert, _): &(PathBuf, PathBuf)| {
        let chain = fs::read(cert).ok().and_then(|file| pem::certificates(&file).ok());
        let found = chain
            .and_then(|chain| PeerIdentity::from_certificate(&chain.first()?.clone().into()).ok());
        // An unreadable certificate is accepted here, because the renewal reports the error.
        found.is_none_or(|found| discriminant(&found.role) == discriminant(&identity.role))
    };
    let files = in_use
        .filter(is_of_role)
        .map(|(cert, key)| IssuedFiles { cert, key })
        .or(of_init)
        .unwrap_or(own);
    ca.renew(&files, None, valid)?;
    Ok(files)
}

/// Returns the period from now until `days` later. Fails if that is longer than a CA's lifetime.
pub(super) fn certificate_validity(days: u32) -> anyhow::Result<ValidityPeriod> {
    if !(1..=ValidityPeriod::CA_DAYS).contains(&days) {
        bail!("a certificate can be valid for 1 to {} days", ValidityPeriod::CA_DAYS);
    }
    Ok(ValidityPeriod::days(SystemTime::now(), days))
}
