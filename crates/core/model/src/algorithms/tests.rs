//! The table, held against its page in the documentation.

use std::fmt::Write as _;

use strongroom_crypto::{
    EncapsulationAlgorithm, KeyAgreementAlgorithm, MacAlgorithm, MessageLength, MessageType,
    SigningAlgorithm,
};

use super::*;

const PAGE: &str = include_str!("../../../../../docs/reference/algorithms.md");

/// The rows of the page's table that begins with this head, sorted. A row with several names in its
/// first cell counts as a row for each.
fn table(head: &str) -> Vec<String> {
    let lines = PAGE.lines().skip_while(|line| *line != head).skip(2);
    let mut rows = Vec::new();
    for line in lines.map_while(|line| line.strip_prefix("| ")) {
        let (names, rest) = line.split_once(" |").unwrap();
        rows.extend(names.split(", ").map(|name| format!("| {name} |{rest}")));
    }
    assert!(!rows.is_empty(), "docs/reference/algorithms.md has no table {head}");
    rows.sort();
    rows
}

fn code(names: impl IntoIterator<Item = &'static str>) -> String {
    names.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Every algorithm that there is.
fn all() -> Vec<KeyAlgorithm> {
    let mut all: Vec<_> =
        EncryptionAlgorithm::ALL.iter().copied().map(KeyAlgorithm::Encryption).collect();
    all.extend(SigningAlgorithm::ALL.iter().copied().map(KeyAlgorithm::Signing));
    all.extend(MacAlgorithm::ALL.iter().copied().map(KeyAlgorithm::Mac));
    all.extend(KeyAgreementAlgorithm::ALL.iter().copied().map(KeyAlgorithm::KeyAgreement));
    all.extend(EncapsulationAlgorithm::ALL.iter().copied().map(KeyAlgorithm::Encapsulation));
    all.push(KeyAlgorithm::SshCertificate);
    all
}

fn pairs() -> impl Iterator<Item = (KeySpec, KeyUsage)> {
    KeySpec::ALL.iter().flat_map(|spec| KeyUsage::ALL.iter().map(|usage| (*spec, *usage)))
}

#[test]
fn the_documentation_lists_every_key_and_what_it_can_do() {
    let rows = pairs().filter(|(spec, usage)| !supported_algorithms(*spec, *usage).is_empty()).map(
        |(spec, usage)| {
            let algorithms = supported_algorithms(spec, usage);
            let operations = Operation::ALL.iter().copied().filter(|operation| {
                algorithms
                    .iter()
                    .any(|algorithm| operation_supports_algorithm(*operation, *algorithm))
            });
            let algorithms = code(algorithms.iter().map(|algorithm| algorithm.name()));
            let operations = code(operations.map(Operation::name));
            format!("| `{}` | `{}` | {operations} | {algorithms} |", spec.name(), usage.name())
        },
    );
    let mut rows: Vec<_> = rows.collect();
    rows.sort();
    let documented = table("| spec | usage | operations | algorithms |");
    assert_eq!(documented, rows, "docs/reference/algorithms.md should have:\n{}", rows.join("\n"));
}

#[test]
fn the_documentation_lists_the_lengths_of_messages() {
    let mut rows = String::new();
    for algorithm in SigningAlgorithm::ALL {
        write!(rows, "| `{}` |", algorithm.name()).unwrap();
        for message_type in MessageType::ALL {
            match algorithm.message_length(*message_type) {
                MessageLength::Any => rows.push_str(" 1 to 4,096 |"),
                MessageLength::Exactly(bytes) => write!(rows, " {bytes} |").unwrap(),
                MessageLength::Never => rows.push_str(" – |"),
            }
        }
        rows.push('\n');
    }
    let mut sorted: Vec<_> = rows.lines().collect();
    sorted.sort_unstable();
    let documented = table("| algorithm | `RAW` | `DIGEST` | `EXTERNAL_MU` | `PRE_HASH` |");
    assert_eq!(documented, sorted, "docs/reference/algorithms.md should have:\n{rows}");
}

#[test]
fn every_spec_has_a_usage_and_every_algorithm_a_key_and_an_operation() {
    for spec in KeySpec::ALL {
        assert!(KeyUsage::ALL.iter().any(|usage| !supported_algorithms(*spec, *usage).is_empty()));
    }
    for algorithm in all() {
        let has = |(spec, usage)| supported_algorithms(spec, usage).contains(&algorithm);
        assert!(pairs().any(has), "{algorithm:?}");
        assert!(
            Operation::ALL
                .iter()
                .any(|operation| operation_supports_algorithm(*operation, algorithm))
        );
    }
    for (spec, usage) in pairs() {
        let right = |algorithm: &KeyAlgorithm| algorithm.usage() == usage;
        assert!(supported_algorithms(spec, usage).iter().all(right), "{spec:?} {usage:?}");
    }
}

#[test]
fn a_key_of_another_usage_or_without_the_algorithm_is_refused() {
    let key = KeyId::from_bytes([1; 16]);
    for (spec, usage) in pairs() {
        for algorithm in all() {
            let expected = if usage != algorithm.usage() {
                Err(Refusal::KeyUsageInvalid { key, usage })
            } else if supported_algorithms(spec, usage).contains(&algorithm) {
                Ok(())
            } else {
                Err(Refusal::AlgorithmInvalid { key, spec })
            };
            assert_eq!(check_key_supports_algorithm(key, spec, usage, algorithm), expected);
        }
    }
}
