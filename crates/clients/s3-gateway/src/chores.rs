//! The gateway's background tasks: reloading its certificate, expiring bucket keys, deleting
//! replaced content, and raising warnings.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use strongroom_base::UnixMillis;
use strongroom_cert_identity::expiry_warning;
use strongroom_files::read;
use strongroom_net::last_expiry;
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    errors,
    gateway::{FILE_BYTES_MAX, S3Gateway},
    listener::S3Listener,
    monitor::{self, GatewayMetrics, GatewayWarning},
    records::Time,
    replaced,
};

/// How often the gateway reloads its certificate, checks the disk and expires bucket keys.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How often the gateway deletes replaced bodies whose retention time has passed.
const DELETION_INTERVAL: Duration = Duration::from_mins(5);

/// Runs the S3 gateway's periodic checks and the deletion of replaced content.
pub(crate) async fn run_background_tasks(gateway: Arc<S3Gateway>, listener: Arc<S3Listener>) {
    tokio::join!(
        run_periodic_checks(&gateway, &listener),
        delete_replaced_periodically(&gateway, &listener.metrics)
    );
}

/// Every `CHECK_INTERVAL`, expires the S3 gateway's bucket keys, reloads its certificate and
/// updates its warnings.
async fn run_periodic_checks(gateway: &Arc<S3Gateway>, listener: &Arc<S3Listener>) {
    loop {
        gateway.bucket_keys.remove_expired();
        listener.metrics.update_class_warning();
        if let Some(directory) = gateway.store.local_directory() {
            let problem =
                "the store's disk is nearly full, so replaced content is not kept for copies";
            let problem = directory.is_nearly_full().await.then(|| problem.to_owned());
            listener.metrics.set_warning(GatewayWarning::DiskFull, problem);
        }
        let (gateway, listener) = (Arc::clone(gateway), Arc::clone(listener));
        let _panicked = spawn_blocking(move || check_certificates(&gateway, &listener)).await;
        sleep(CHECK_INTERVAL).await;
    }
}

/// Reloads the gateway's certificate, and warns about certificates that expire soon. Does blocking
/// file I/O.
fn check_certificates(gateway: &S3Gateway, listener: &S3Listener) {
    let refused = listener.certificate.reload().err().map(|error| {
        format!("can't reload the certificate; the current one stays in use: {error}")
    });
    listener.metrics.set_warning(GatewayWarning::CertificateFilesRefused, refused);
    let now = UnixMillis(Time::now().0);
    let ca_warning = |path: &Path, key: &str| {
        let end = last_expiry(&read::file(path, FILE_BYTES_MAX).ok()?)?;
        expiry_warning(format_args!("the CA in {key}"), end, now)
    };
    let notices = [
        listener.certificate.expiry().and_then(|it| it.warning("the gateway's certificate", now)),
        ca_warning(&gateway.config.cluster.ca, "cluster.ca"),
        gateway.config.store.ca.as_ref().and_then(|path| ca_warning(path, "store.ca")),
    ];
    let notices = notices.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"));
    listener.metrics.set_warning(GatewayWarning::CertificateExpiry, notices);
}

/// Keeps deleting the content of replaced S3 objects once its retention time has passed, and raises
/// a warning if that fails.
async fn delete_replaced_periodically(gateway: &S3Gateway, metrics: &GatewayMetrics) {
    if !gateway.config.is_emulated
        && let Err(error) = monitor::check_readiness(gateway).await
    {
        tracing::warn!("not ready yet: {}", errors::to_operator_error(error));
    }
    loop {
        // The warning omits the cause, which is already logged, without object names.
        let problem = replaced::delete_expired_bodies(gateway, SystemTime::now(), false)
            .await
            .err()
            .map(|error| {
                format!(
                    "replaced content can't be deleted: {}",
                    error.message().unwrap_or_default()
                )
            });
        let pause = if problem.is_some() { CHECK_INTERVAL } else { DELETION_INTERVAL };
        metrics.set_warning(GatewayWarning::ReplacedNotDeleted, problem);
        sleep(pause).await;
    }
}
