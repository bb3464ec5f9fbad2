//! The limit of each workload: what the cryptographic library takes alone, on one thread.

use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, RandomizedNonceKey},
    encoding::AsDer as _,
    hmac,
    rand::SystemRandom,
    rsa::KeySize,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair,
        EcdsaSigningAlgorithm, Ed25519KeyPair, RSA_PSS_SHA256, RsaKeyPair,
    },
};
use strongroom_benches::stats::Sample;

use super::workload::{MESSAGE, Workload};

const LENGTH: Duration = Duration::from_millis(300);

/// Medians, in microseconds.
pub(super) struct LibraryTimes {
    pub(super) with_parsed_key_us: f64,
    pub(super) with_parsing_us: f64,
}

/// `None` for the workloads about connections.
pub(super) fn measure(workload: Workload) -> anyhow::Result<Option<LibraryTimes>> {
    let times = match workload {
        Workload::NewConnection | Workload::Reconnection => return Ok(None),
        // AES-GCM does the same work in both directions.
        Workload::DataKey | Workload::Decrypt => times(
            || Ok(RandomizedNonceKey::new(&AES_256_GCM, &MESSAGE)?),
            |key| Ok(key.seal_in_place_append_tag(Aad::empty(), &mut MESSAGE.to_vec())?),
        ),
        Workload::Mac => times(
            || Ok(hmac::Key::new(hmac::HMAC_SHA256, &MESSAGE)),
            |key| Ok(hmac::sign(key, &MESSAGE)),
        ),
        Workload::Ed25519 => {
            let der = Ed25519KeyPair::generate()?.to_pkcs8v1()?;
            times(|| Ok(Ed25519KeyPair::from_pkcs8(der.as_ref())?), |key| Ok(key.sign(&MESSAGE)))
        }
        Workload::P256 => ecdsa(&ECDSA_P256_SHA256_ASN1_SIGNING),
        Workload::P384 => ecdsa(&ECDSA_P384_SHA384_ASN1_SIGNING),
        Workload::Rsa2048 => rsa(KeySize::Rsa2048),
        Workload::Rsa4096 => rsa(KeySize::Rsa4096),
    };
    times.map(Some)
}

fn ecdsa(algorithm: &'static EcdsaSigningAlgorithm) -> anyhow::Result<LibraryTimes> {
    let der = EcdsaKeyPair::generate(algorithm)?.to_pkcs8v1()?;
    times(
        || Ok(EcdsaKeyPair::from_pkcs8(algorithm, der.as_ref())?),
        |key| Ok(key.sign(&SystemRandom::new(), &MESSAGE)?),
    )
}

fn rsa(size: KeySize) -> anyhow::Result<LibraryTimes> {
    let der = RsaKeyPair::generate(size)?.as_der()?;
    times(
        || Ok(RsaKeyPair::from_pkcs8(der.as_ref())?),
        |key| {
            Ok(key.sign(
                &RSA_PSS_SHA256,
                &SystemRandom::new(),
                &MESSAGE,
                &mut vec![0; size.len()],
            )?)
        },
    )
}

fn times<K, R>(
    parse: impl Fn() -> anyhow::Result<K>,
    operate: impl Fn(&K) -> anyhow::Result<R>,
) -> anyhow::Result<LibraryTimes> {
    let key = parse()?;
    Ok(LibraryTimes {
        with_parsed_key_us: median_us(|| operate(&key))?,
        with_parsing_us: median_us(|| operate(&parse()?))?,
    })
}

fn median_us<R>(work: impl Fn() -> anyhow::Result<R>) -> anyhow::Result<f64> {
    let end = Instant::now() + LENGTH;
    let mut times = Vec::new();
    while Instant::now() < end {
        let began = Instant::now();
        black_box(work()?);
        times.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(Sample::new(times).median())
}
