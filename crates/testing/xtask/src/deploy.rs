//! `deploy`: tests the packages from `dist` by installing them on machines, container engines and
//! Kubernetes, all inside namespaces.

use std::ffi::OsString;

use anyhow::{Context as _, ensure};

use crate::{
    cargo::{build_tests, in_checkout},
    dist, prerequisites, root,
    steps::{self, StepRunner},
    tools::{self, ExternalTool},
    upgrade,
};

/// Required programs, each with its Debian package.
type RequiredPrograms = &'static [(&'static str, &'static str)];

const ALWAYS: RequiredPrograms = &[("python3", "python3"), ("nft", "nftables")];
const DOCKER: RequiredPrograms = &[("dockerd", "docker.io")];
const SYSTEMD: RequiredPrograms = &[("systemd-nspawn", "systemd-container")];
const PODS: RequiredPrograms = &[
    ("containerd", "containerd"),
    ("iptables", "iptables"),
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
];
const CEPH: RequiredPrograms = &[
    ("ceph-mon", "ceph-mon"),
    ("ceph-osd", "ceph-osd"),
    ("radosgw", "radosgw"),
    ("haproxy", "haproxy"),
];

/// The deployment tests, with the programs and tools that each needs. Each is a program in
/// `crates/testing/testkit/tests/deploy`.
const TESTS: [(&str, RequiredPrograms, &[ExternalTool]); 16] = [
    ("machines", SYSTEMD, &[tools::AGE]),
    ("debian-upgrade", SYSTEMD, &[]),
    ("image", DOCKER, &[tools::COMPOSE]),
    ("compose", DOCKER, &[tools::COMPOSE]),
    ("chart", PODS, &[tools::KUBERNETES, tools::AGE]),
    ("gitops", PODS, &[tools::KUBERNETES, tools::AGE]),
    ("k8s-kms", &[], &[tools::KUBERNETES]),
    ("monitoring", &[("faketime", "faketime"), ("strace", "strace")], &[]),
    ("services", SYSTEMD, &[]),
    ("kmip-clients", CEPH, &[]),
    ("transit-clients", CEPH, &[tools::SOPS, tools::OPENTOFU, tools::NODE_JS]),
    ("archives", &[("rclone", "rclone")], &[]),
    ("moving", &[("jq", "jq")], &[]),
    ("disaster-recovery", &[("script", "bsdutils")], &[tools::AGE]),
    ("packages", &[("rpm", "rpm")], &[tools::AGE]),
    ("publish", PODS, &[tools::KUBERNETES, tools::AGE]),
];

pub(crate) fn names() -> [&'static str; TESTS.len()] {
    TESTS.map(|test| test.0)
}

pub(crate) fn run(args: &[OsString]) -> anyhow::Result<bool> {
    let (keeps_packages, args) = match args.split_first() {
        Some((first, rest)) if first == "--built" => (true, rest),
        _ => (false, args),
    };
    let named = |arg: &OsString| {
        TESTS
            .iter()
            .find(|test| test.0 == arg)
            .with_context(|| format!("the tests are: {}", names().join(", ")))
    };
    let tests: Vec<_> = if args.is_empty() {
        TESTS.iter().collect()
    } else {
        args.iter().map(named).collect::<Result<_, _>>()?
    };
    ensure!(prerequisites::is_root(), "these tests make namespaces and mounts: run them as root");
    let needs_release = tests.iter().any(|test| matches!(test.0, "packages" | "publish"));
    let has_packages = if keeps_packages {
        ensure!(root().join("target/dist/SHA256SUMS").exists(), "run `cargo xtask dist` first");
        true
    } else if needs_release {
        dist::run(&[])?
    } else {
        prerequisites::ensure_for_release()?;
        dist::pack("build", build_tests)?
    };
    if needs_release {
        // The tests themselves have no network.
        dist::portable::toolchain()?;
        crate::publish::tools()?;
    }
    if !has_packages {
        return Ok(false);
    }
    let mut steps = StepRunner::new();
    for (name, programs, needed) in tests {
        steps.step(name, || {
            prerequisites::ensure_programs(&[ALWAYS, programs].concat())?;
            if *programs == SYSTEMD {
                prerequisites::ensure_mmdebstrap()?;
            }
            needed.iter().try_for_each(ExternalTool::ensure)?;
            let mut test = std::process::Command::new("python3");
            in_checkout(&mut test).arg("-B").arg(root().join(format!(
                "crates/testing/testkit/tests/deploy/{}.py",
                name.replace('-', "_")
            )));
            test.env("STRONGROOM_TOOLS", tools::folder()?);
            test.env("STRONGROOM_XTASK", std::env::current_exe()?);
            if *name == "debian-upgrade" {
                test.env(upgrade::VARIABLE, upgrade::build()?);
            }
            steps::run(test)
        });
    }
    Ok(steps.finish())
}

#[cfg(test)]
mod tests {
    #[test]
    fn chart_compose_and_their_pages_name_this_version() {
        let version = env!("CARGO_PKG_VERSION");
        for (file, text) in [
            (
                "deploy/helm/strongroom/Chart.yaml",
                format!("version: {version}\nappVersion: {version}\n"),
            ),
            ("deploy/compose/compose.yaml", format!("strongroom:{version}")),
            ("docs/deployment/containers.md", format!("strongroom:{version}")),
            ("docs/applications/emulator.md", format!("strongroom:{version}")),
            ("docs/deployment/kubernetes.md", format!("strongroom-{version}.tgz")),
        ] {
            assert!(
                std::fs::read_to_string(crate::root().join(file)).unwrap().contains(&text),
                "{file}"
            );
        }
    }
}
