//! The AWS SDK for Rust.

use std::{assert_matches, fs, time::Duration};

use aws_sdk_kms::{
    Client,
    config::{Credentials, Region, retry::RetryConfig, timeout::TimeoutConfig},
    error::ProvideErrorMetadata as _,
    operation::decrypt::DecryptError,
    primitives::Blob,
    types::{DataKeySpec, KeyState},
};
use aws_smithy_http_client::tls;

use super::Site;

const PATIENCE: Duration = Duration::from_secs(30);

fn client(site: &Site, secret: &str) -> Client {
    let ca = fs::read(site.cluster.pki().ca_path()).unwrap();
    let store = tls::TrustStore::empty().with_pem_certificate(ca);
    let context = tls::TlsContext::builder().with_trust_store(store).build().unwrap();
    let provider = tls::Provider::Rustls(tls::rustls_provider::CryptoMode::AwsLc);
    let http = aws_smithy_http_client::Builder::new().tls_provider(provider).tls_context(context);
    let timeouts = TimeoutConfig::builder().operation_timeout(PATIENCE).build();
    let config = aws_sdk_kms::Config::builder()
        .behavior_version_latest()
        .http_client(http.build_https())
        .endpoint_url(&site.client.endpoint)
        .region(Region::new(site.client.region.clone()))
        .credentials_provider(Credentials::new(
            &site.client.access_key_id,
            secret,
            None,
            None,
            "test",
        ))
        .retry_config(RetryConfig::disabled())
        .timeout_config(timeouts);
    Client::from_conf(config.build())
}

/// Creates and uses a key; errors have the types of the SDK.
pub(super) async fn works(site: &Site) {
    let kms = client(site, &site.client.secret_access_key);
    let key = kms.create_key().description("of a program").send().await.unwrap();
    let key = key.key_metadata.unwrap();
    assert_eq!(key.key_state, Some(KeyState::Enabled));
    let data_key = kms.generate_data_key().key_id(&key.key_id).key_spec(DataKeySpec::Aes256);
    let data_key = data_key.encryption_context("tenant", "a").send().await.unwrap();
    let blob = data_key.ciphertext_blob.unwrap();
    let decrypt = || kms.decrypt().ciphertext_blob(blob.clone()).encryption_context("tenant", "a");
    let opened = decrypt().send().await.unwrap();
    assert_eq!(opened.plaintext, data_key.plaintext);
    assert_eq!(opened.key_id, key.arn);

    kms.disable_key().key_id(&key.key_id).send().await.unwrap();
    let refused = decrypt().send().await.unwrap_err().into_service_error();
    assert_matches!(refused, DecryptError::DisabledException(_));
    let garbage = kms.decrypt().ciphertext_blob(Blob::new("garbage")).send().await;
    let refused = garbage.unwrap_err().into_service_error();
    assert!(refused.is_invalid_ciphertext_exception(), "{refused:?}");

    let forged = client(site, "another secret").list_keys().send().await.unwrap_err();
    assert_eq!(forged.code(), Some("InvalidSignatureException"));
}
