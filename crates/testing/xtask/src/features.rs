//! Compares the features of the crates that we ship with those that the tests run on.
//!
//! Cargo unifies features over all that it builds. So a dependency of tests can turn on a feature of a
//! shipped crate, and then the tests pass on other code than users get.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;

use crate::{cargo::cargo, steps::capture_output};

/// The accepted differences: a crate, the features that only tests enable, and why they change
/// nothing that we use.
const ONLY_IN_TESTS: &[(&str, &str, &str)] = &[
    ("hyper-rustls", "native-tokio rustls-native-certs", "a further way to build a connector"),
    (
        "nix",
        "default feature fs ioctl memoffset mount poll process resource signal socket uio user",
        "wrappers of further system calls",
    ),
    ("serde", "alloc", "a part of `std`, which is on"),
    ("serde_json", "unbounded_depth", "a method that we don't call; the limit stays"),
    ("serde_spanned", "default", "only names features that are on"),
    ("similar", "inline", "a further kind of diff"),
    ("tokio", "test-util", "a clock that a test can pause"),
    ("toml_edit", "serde", "a further way to read and write documents"),
    ("uuid", "default", "only names features that are on"),
    ("zerocopy", "derive zerocopy-derive", "macros"),
];

/// Maps a crate with its version, such as `rustls v0.23.46`, to its enabled features.
type FeaturesByCrate = BTreeMap<String, BTreeSet<String>>;

/// Checks that tests enable the same features as the shipped programs.
///
/// # Errors
///
/// The error names each difference that [`ONLY_IN_TESTS`] lacks, and each entry that is no longer a
/// difference.
pub(crate) fn check() -> anyhow::Result<()> {
    let shipped =
        read(&["--edges=normal", "--package=strongroom-cli", "--package=strongroom-ctl"])?;
    let tested = read(&["--edges=normal,dev", "--workspace"])?;
    let faults = faults(&shipped, &tested, ONLY_IN_TESTS);
    ensure!(
        faults.is_empty(),
        "shipped and tested features differ:\n      {}",
        faults.join("\n      ")
    );
    Ok(())
}

fn read(selection: &[&str]) -> anyhow::Result<FeaturesByCrate> {
    let mut tree = cargo(["tree", "--edges=no-proc-macro", "--prefix=none", "--format={p}|{f}"]);
    Ok(parse(&capture_output(tree.args(selection))?))
}

fn parse(tree: &str) -> FeaturesByCrate {
    let mut all = FeaturesByCrate::new();
    for (package, features) in tree.lines().filter_map(|line| line.split_once('|')) {
        let features = features.trim_end_matches(" (*)").split(',').filter(|it| !it.is_empty());
        all.entry(package.to_owned()).or_default().extend(features.map(str::to_owned));
    }
    all
}

fn faults(
    shipped: &FeaturesByCrate,
    tested: &FeaturesByCrate,
    excused: &[(&str, &str, &str)],
) -> Vec<String> {
    let mut differences = BTreeSet::new();
    for (package, features) in shipped {
        let name = package.split(' ').next().unwrap_or(package);
        let only_tested = tested.get(package).into_iter().flat_map(|it| it.difference(features));
        differences.extend(only_tested.map(|feature| (name, feature.as_str())));
    }
    let excused: BTreeSet<_> = excused
        .iter()
        .flat_map(|(name, features, _)| features.split(' ').map(|feature| (*name, feature)))
        .collect();
    let new = differences.difference(&excused).map(|(name, feature)| {
        format!(
            "only tests have `{feature}` of {name}: turn it on, or give a reason in {}",
            file!()
        )
    });
    let gone = excused.difference(&differences).map(|(name, feature)| {
        format!("`{feature}` of {name} no longer differs: remove it from {}", file!())
    });
    new.chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_that_only_tests_have_needs_a_reason() {
        let shipped = parse("tls v1|std\nlog v2|\n");
        let tested = parse("tls v1|fast,std\ntls v1|fast,std (*)\nlog v2|\nsdk v3|all\n");
        let found = faults(&shipped, &tested, &[]);
        assert!(
            found.len() == 1 && found[0].starts_with("only tests have `fast` of tls"),
            "{found:?}"
        );
        assert_eq!(faults(&shipped, &tested, &[("tls", "fast", "why")]), [""; 0]);
        assert!(
            faults(&tested, &tested, &[("tls", "fast", "why")])[0].contains("no longer differs")
        );
    }
}
