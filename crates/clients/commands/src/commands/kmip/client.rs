//! `strongroom kmip create-client`: creates the user, certificate and product settings for a KMIP
//! client.

mod issuance;

use std::{fs, path::PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, ValueEnum};
use serde_json::json;
use strongroom_admin_workflows::{names::find_principal_unless_deleted, plans::Plan};
use strongroom_base::CertificateId;
use strongroom_client::proto::{
    AttachPolicyRequest, CreateUserRequest, ListAccessKeysRequest, ListKmipObjectsRequest,
    SetCertificateLoginRequest, User, attach_policy_request::Holder,
};
use strongroom_net::{CaDirectory, CertificateRole, IssuedFiles, PeerIdentity};

use self::issuance::KmipCertificateIssuer;
use crate::{
    commands::certificate,
    connect::CommandSession,
    durations::CertificateLifetimeArgs,
    files::{self, FilePrivacy, OverwritePolicy, read_pem},
};

/// The name of the policy that `kmip create-client` attaches to a KMIP client's user.
const KMIP_CLIENT_POLICY: &str = "strongroom/KmipClient";
/// Configuration templates for KMIP client products. Each starts with a line `=== NAME`.
const PRODUCT_SETTINGS: &str = include_str!("settings.txt");

#[derive(Args)]
#[command(after_help = "\
Clients that share keys, such as the members of a replica set, use the same name. The nodes need
listen.kmip in their configuration (docs/integrations/kmip.md).

Example:
  strongroom kmip create-client orders-db --product pg-tde --dir pki --out orders-db")]
pub(crate) struct CreateKmipClientArgs {
    /// Name of the client's user
    name: String,
    /// Product to print the settings for
    #[arg(long, value_enum, default_value = "other")]
    product: KmipProduct,
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Directory for the client's certificate and key, and the CA certificate [default: NAME]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Certificate signing request from a client that keeps its own private key. Only the public
    /// key is taken from it
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
    /// CA of the nodes' kmip.certificate, if they have one [default: the cluster's CA]
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,
    /// HOST:PORT at which the client reaches KMIP [default: the first host of --address, port 5696]
    #[arg(long, value_name = "HOST:PORT")]
    endpoint: Option<strongroom_client::Address>,
    #[command(flatten)]
    lifetime: CertificateLifetimeArgs,
    /// Only issue a new certificate to an existing client, and replace its files
    #[arg(long)]
    renew: bool,
    /// If a user with this name was deleted, create a new one
    #[arg(long, conflicts_with = "renew")]
    reuse_name: bool,
}

impl CreateKmipClientArgs {
    /// Returns the path at which the CA's directory stores a copy of this client certificate.
    fn copy_path(&self, id: CertificateId) -> PathBuf {
        self.dir.join(format!("kmip-{}-{id}.pem", self.name))
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum KmipProduct {
    Ceph,
    Mongodb,
    MongodbDriver,
    Openbao,
    PerconaMysql,
    PgTde,
    Pykmip,
    Other,
}

impl KmipProduct {
    /// Returns a warning about what the product does not verify in the server's certificate,
    /// according to its source code.
    fn warning(self) -> Option<&'static str> {
        match self {
            Self::Ceph | Self::PgTde => Some(
                "this product does not check the server's certificate, and has no setting for that",
            ),
            Self::PerconaMysql => Some(
                "versions before 8.4.10 ignore the tls_ settings, and don't check the server's certificate",
            ),
            Self::Pykmip => Some("PyKMIP checks the server's CA, but not its name"),
            Self::Mongodb | Self::MongodbDriver | Self::Openbao | Self::Other => None,
        }
    }
}

/// Creates a KMIP client's user and certificate, and prints the settings for its product.
pub(super) async fn create_kmip_client(
    args: &CreateKmipClientArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let ca = CaDirectory::load(&args.dir)?;
    let identity =
        PeerIdentity { cluster: ca.cluster(), role: CertificateRole::Client(args.name.clone()) };
    ensure!(
        identity.to_string().parse::<PeerIdentity>().is_ok(),
        "a name has 1 to 64 letters, digits and + = , . @ _ -"
    );
    let cluster = crate::connect::on_first_available_node(&session.client, |node| async move {
        node.seal_status().await
    })
    .await;
    // A front does not report the cluster id, so an error skips this check.
    ensure!(
        cluster.map_or(true, |it| it.cluster_id == ca.cluster().to_string()),
        "--dir has the CA of another cluster"
    );
    let out = std::path::absolute(args.out.clone().unwrap_or_else(|| PathBuf::from(&args.name)))?;
    let issued = IssuedFiles::named(&out, "client");
    let trusted = out.join("ca.pem");
    ensure!(
        args.renew || !(issued.key.exists() || issued.cert.exists()),
        "{} has a certificate already: use --renew, or another --out",
        out.display()
    );
    if issued.cert.exists() {
        ensure!(
            *certificate::read_summary(&issued.cert)?.identity == identity,
            "{} is the certificate of somebody else",
            issued.cert.display()
        );
    }
    // The client must trust the CAs of the nodes' certificates, of which there are two while the CA
    // is being replaced.
    let roots = args.server_ca.as_deref().or(session.settings.ca.as_deref());
    let roots = read_pem(roots.unwrap_or(ca.cert_path()))?;
    files::create_private_directory(&out)?;
    let issuance =
        KmipCertificateIssuer { args, session, ca: &ca, identity, output_directory: &out };
    match &args.csr {
        Some(request) => issuance.issue_for_signing_request(request, &issued).await?,
        None => issuance.issue_with_private_key(&issued).await?,
    }
    copy_to_ca_directory(args, &issued);

    files::write(&trusted, &roots, FilePrivacy::Usual, OverwritePolicy::Replace)?;

    let settings = render_product_settings(args, session, &out.display().to_string())?;
    if session.output.is_json() {
        return session.output.json(&json!({
            "user": args.name,
            "certificate": issued.cert,
            "key": args.csr.is_none().then_some(&issued.key),
            "ca": trusted,
            "settings": settings,
            "warning": args.product.warning(),
        }));
    }
    if let Some(warning) = args.product.warning() {
        eprintln!(
            "warning: {warning} (docs/integrations/kmip.md#does-the-client-check-the-server)"
        );
    }
    eprintln!(
        "Copy {} to the client's machine, for its account only. Its settings:\n",
        out.display()
    );
    session.output.print_text(settings)
}

/// Copies the certificate into the CA's directory, so that `certificate list --dir` finds it. A
/// failure is only noted, because that directory may be read-only.
fn copy_to_ca_directory(args: &CreateKmipClientArgs, issued: &IssuedFiles) {
    let copied = certificate::read_summary(&issued.cert)
        .and_then(|summary| Ok(fs::copy(&issued.cert, args.copy_path(summary.id))?));
    if let Err(error) = copied {
        eprintln!("note: {} has no copy of the certificate: {error:#}", args.dir.display());
    }
}

/// The user as which a KMIP client authenticates.
struct KmipClientUser {
    user: User,
    /// Whether this command created the user.
    is_new: bool,
}

/// Returns the client's user, and creates it if it does not exist.
async fn find_or_create_user(
    args: &CreateKmipClientArgs,
    session: &CommandSession,
) -> anyhow::Result<KmipClientUser> {
    let name = &args.name;
    // A renewal never creates a user, so a deleted name needs no special refusal.
    let present =
        find_principal_unless_deleted(session, name, args.reuse_name || args.renew).await?;
    let is_new = present.is_none();
    let user = match present {
        Some(user) if args.renew => user,
        Some(user) => require_no_other_rights(&user, session).await.map(|()| user)?,
        None if args.renew => bail!("there is no user {name}: see `strongroom user list`"),
        None => {
            let request = CreateUserRequest { principal_name: name.clone(), ..<_>::default() };
            session.client.create_user(request).await?;
            // Read the user back: if its name was reused, it accepts only certificates that are
            // named explicitly.
            crate::workflows::fetch_principal(session, name).await?
        }
    };
    Ok(KmipClientUser { user, is_new })
}

/// Allows the user to log in with a new certificate, but with none from before a lockout. Can be
/// run again after a failure or an approval.
async fn allow_certificate_login(
    args: &CreateKmipClientArgs,
    found: &KmipClientUser,
    id: CertificateId,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let name = &args.name;
    let user = &found.user;
    // Somebody may have locked the user out on purpose, so a renewal does not restore its access.
    if args.renew && !user.certificate_login {
        eprintln!(
            "warning: {name} is locked out. To let only a new certificate in, leave out --renew."
        );
        return Ok(());
    }
    let mut login =
        SetCertificateLoginRequest { principal: name.clone(), allowed: true, ..<_>::default() };
    let is_limited = was_locked_out(found, session).await?;
    if is_limited {
        login.certificate_id = id.to_string();
    }
    let rights = (user.policy_names.is_empty() && !args.renew).then(|| AttachPolicyRequest {
        policy_name: KMIP_CLIENT_POLICY.to_owned(),
        holder: Some(Holder::Principal(name.clone())),
    });
    let login = (is_limited || !user.certificate_login).then_some(login);
    let mut plan = Plan::default();
    plan.add(&rights);
    plan.add(&login);
    let mut run = plan.start(session).await?;
    if let Some(request) = rights {
        run.send(session, request).await?;
    }
    if let Some(request) = login {
        run.send(session, request).await?;
    }
    Ok(())
}

/// Returns whether a KMIP client's user was locked out before, so that its old certificates must
/// not work again.
async fn was_locked_out(found: &KmipClientUser, session: &CommandSession) -> anyhow::Result<bool> {
    let user = &found.user;
    if found.is_new || user.limits_certificates || user.certificate_login {
        return Ok(user.limits_certificates);
    }
    // Before cluster version 16, a lockout shows only in the policies or objects that the user
    // still has.
    let request =
        ListKmipObjectsRequest { user: user.principal_name.clone(), limit: 1, ..<_>::default() };
    Ok(!user.policy_names.is_empty()
        || !session.client.list_kmip_objects(request).await?.objects.is_empty())
}

/// Refuses an existing user who has other rights or access keys, which a KMIP client's certificate
/// must not gain.
async fn require_no_other_rights(user: &User, session: &CommandSession) -> anyhow::Result<()> {
    let (client, name) = (&session.client, &user.principal_name);
    let keys = client.list_access_keys(ListAccessKeysRequest { principal: name.clone() }).await?;
    // The certificate would have all of the user's rights, over gRPC too.
    let is_bare = user.roles.is_empty()
        && user.group_names.is_empty()
        && keys.access_keys.is_empty()
        && user.policy_names.iter().all(|it| it == KMIP_CLIENT_POLICY);
    ensure!(
        is_bare,
        "the user {name} exists, and has other rights: choose another name, or use --renew"
    );
    Ok(())
}

/// Fills in the configuration template of a KMIP client product with the cluster's address and the
/// certificate's paths.
fn render_product_settings(
    args: &CreateKmipClientArgs,
    session: &CommandSession,
    dir: &str,
) -> anyhow::Result<String> {
    let address = args
        .endpoint
        .as_ref()
        .or(session.client.nodes().first().map(strongroom_client::Node::address))
        .context("no node is configured")?
        .to_string();
    let (host, port) = address.rsplit_once(':').context("an address has a port")?;
    let product = args.product.to_possible_value().context("every product has a name")?;
    let own = PRODUCT_SETTINGS
        .split("=== ")
        .find_map(|it| it.strip_prefix(product.get_name())?.strip_prefix('\n'))
        .context("every product has settings")?;
    let port = if args.endpoint.is_some() { port } else { "5696" };
    let mut own = own.trim_end().to_owned();
    if args.csr.is_some() {
        own = own
            .replace("{dir}/client-key.pem", "ITS-OWN-KEY")
            .replace("{dir}/client-and-key.pem", "CERTIFICATE-AND-ITS-OWN-KEY");
    }
    Ok(own.replace("{host}", host).replace("{port}", port).replace("{dir}", dir))
}
