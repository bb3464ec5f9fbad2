//! `strongroom user certificate-login`: sets whether a client certificate alone authenticates a
//! user. It never reinstates a revoked certificate.

use anyhow::ensure;
use strongroom_admin_workflows::{Calls as _, optional::Optional};
use strongroom_client::proto::{
    CallerCertificate, ListCertificatesRequest, SetCertificateLoginRequest,
};

use crate::{
    commands::policy::print_success, connect::CommandSession, progress::await_change, workflows,
};

/// Sets whether a client certificate alone authenticates a user, and warns if that user's
/// certificates are revoked.
pub(super) async fn set_certificate_login(
    session: &CommandSession,
    user: &str,
    allowed: bool,
    certificate_id: Option<String>,
) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    if certificate_id.is_some() {
        ensure!(
            allowed,
            "`off` is for all certificates: `strongroom certificate revoke` is for one"
        );
        let present = workflows::fetch_principal(session, user).await?;
        ensure!(
            !present.certificate_login || present.limits_certificates,
            "{user} accepts every certificate with its name: turn that off first"
        );
    }
    let request = SetCertificateLoginRequest {
        principal: user.to_owned(),
        allowed,
        certificate_id: certificate_id.clone().unwrap_or_default(),
    };
    await_change(*output, "changing the user", client.set_certificate_login(request)).await?;
    if !allowed {
        let text = format!("{user} can't call with a client certificate alone");
        return print_success(*output, text);
    }

    let certificates = match allowed_certificates(session, user, certificate_id.as_deref()).await {
        Ok(certificates) => certificates,
        Err(error) => {
            eprintln!(
                "warning: a revoked certificate stays revoked, and {user} may have one: {error:#}"
            );
            Vec::new()
        }
    };
    for CallerCertificate { certificate_id: id, .. } in certificates.iter().filter(|it| it.revoked)
    {
        eprintln!(
            "warning: the certificate {id} is revoked, and can't call. If its key is safe, run \
             `strongroom certificate reinstate {id}`"
        );
    }
    let are_all_revoked = !certificates.is_empty() && certificates.iter().all(|it| it.revoked);
    let line = if are_all_revoked {
        format!(
            "certificate login is on for {user}, but it needs a certificate that is not revoked"
        )
    } else {
        format!("{user} can call with a client certificate alone")
    };
    print_success(*output, line)
}

/// Returns the certificate `id`, or else all of the user's certificates that the cluster has seen.
async fn allowed_certificates(
    session: &CommandSession,
    user: &str,
    id: Option<&str>,
) -> anyhow::Result<Vec<CallerCertificate>> {
    let mut certificates = Optional(session).call(ListCertificatesRequest {}).await?.certificates;
    if let Some(id) = id {
        certificates.retain(|certificate| certificate.certificate_id.eq_ignore_ascii_case(id));
    } else if !certificates.is_empty() {
        // Certificates contain the user's name, but `user` can also be an id or an ARN.
        let name = match strongroom_base::fields::check_principal_name(user) {
            Ok(()) => user.to_owned(),
            Err(_) => workflows::fetch_principal(session, user).await?.principal_name,
        };
        certificates.retain(|certificate| certificate.holder == format!("client/{name}"));
    }
    Ok(certificates)
}
