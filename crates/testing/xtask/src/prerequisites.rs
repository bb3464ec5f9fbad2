//! Installs the system packages that a build needs: a C++ compiler and make for RocksDB, and
//! libclang for its bindings. Also installs the third-party programs that tests run against.

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};

use crate::{rocksdb, steps, tools};

const PACKAGES: [&str; 3] = ["libclang-dev", "g++", "make"];
/// Folders in which distributions install libclang; `*` matches any name.
const LIBRARY_DIRECTORIES: [&str; 9] = [
    "/usr/lib/llvm-*/lib",
    "/usr/lib/llvm/*/lib64",
    "/usr/lib/llvm*/lib64",
    "/usr/lib/x86_64-linux-gnu",
    "/usr/lib/aarch64-linux-gnu",
    "/usr/lib64",
    "/usr/lib",
    "/usr/local/lib",
    "/usr/local/llvm*/lib",
];

/// Folders in which distributions install the library that changes a process's clock.
const FAKETIME_DIRECTORIES: [&str; 3] =
    ["/usr/lib/*/faketime", "/usr/lib64/faketime", "/usr/lib/faketime"];

/// The folders by which Debian packages without a program are detected.
pub(crate) const GO_MODULE: &str = "/usr/share/gocode/src/golang.org/x/mod";
pub(crate) const GO_SDK: &str = "/usr/share/gocode/src/github.com/aws/aws-sdk-go-v2";
const RSYSLOG_TLS: &str = "/usr/share/doc/rsyslog-gnutls";

/// Ensures that everything a build needs is installed.
///
/// # Errors
///
/// Fails if something is missing and can't be installed from here. The message says what to
/// install.
pub(crate) fn ensure() -> anyhow::Result<()> {
    ensure_packages()?;
    rocksdb::install_prebuilt()
}

/// Like [`ensure`], for a build that is packaged or whose data is kept. Such a build must use our
/// own build of RocksDB.
pub(crate) fn ensure_for_release() -> anyhow::Result<()> {
    ensure_packages()?;
    rocksdb::require_own_build()
}

fn ensure_packages() -> anyhow::Result<()> {
    let missing = missing();
    if missing.is_empty() {
        return Ok(());
    }
    println!("==> missing on this machine: {}", missing.join(", "));
    install(&PACKAGES)?;
    let still = self::missing();
    if still.is_empty() {
        return Ok(());
    }
    bail!("still missing after the installation: {}", still.join(", "))
}

/// Installs libFuzzer, which is a part of clang's runtime, if it is missing. Returns its folder.
pub(crate) fn ensure_libfuzzer() -> anyhow::Result<PathBuf> {
    let file = format!("libclang_rt.fuzzer_no_main-{}.a", env::consts::ARCH);
    let find = || {
        let patterns = ["/usr/lib/llvm-*/lib/clang/*/lib/linux", "/usr/lib*/clang/*/lib/linux"];
        patterns.into_iter().flat_map(expand).find(|folder| folder.join(&file).is_file())
    };
    if find().is_none() {
        install(&["libclang-rt-dev"])?;
    }
    find().with_context(|| format!("{file} is missing: install clang's runtime"))
}

/// A third-party program, or group of programs, that only some long tests need.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LongTestDependency {
    Chromium,
    /// The engines that the recipes in `docs/integrations/overview.md` run on.
    Engines,
    /// Version 2 of the AWS CLI, Vault, Java and Firefox.
    MoreClients,
    /// An identity provider, with `SQLite`.
    Glewlwyd,
    Go,
    /// The SDK of AWS for Go.
    GoSdk,
    Helm,
    Minio,
    NodeJs,
    OpenTofu,
    Proxies,
    Python,
    Rclone,
    Rsyslog,
    Sops,
    /// The model checker.
    Spin,
    /// Ceph with its gateway, and Garage.
    Stores,
    /// cosign, which signs files.
    Cosign,
    /// age, `SoftHSM`, and a software TPM.
    Unsealers,
}

/// Installs what the extended suite needs in addition to the build, and `more`. A test whose
/// dependency is still missing reports a skip, or fails.
pub(crate) fn ensure_for_tests<'a>(
    more: impl Iterator<Item = &'a LongTestDependency>,
) -> anyhow::Result<()> {
    ensure()?;
    let more: Vec<_> = more.copied().collect();
    let lacks = |names: &[&str], args: &[&str]| !names.iter().any(|it| runs(it.as_ref(), args));
    let version = ["--version"];
    let browsers = ["chromium", "chromium-browser", "google-chrome"];
    let python = ["-c", "import ensurepip, venv"];
    let packages = [
        ("openssl", lacks(&["openssl"], &["version"])),
        ("cryptsetup-bin", lacks(&["cryptsetup", "/usr/sbin/cryptsetup"], &version)),
        ("iproute2", lacks(&["ip", "/usr/sbin/ip"], &["-V"])),
        ("curl", more.contains(&LongTestDependency::Python) && lacks(&["curl"], &version)),
        ("nftables", lacks(&["nft", "/usr/sbin/nft"], &version)),
        ("strace", lacks(&["strace"], &version)),
        ("libfaketime", FAKETIME_DIRECTORIES.iter().all(|pattern| expand(pattern).is_empty())),
        ("chromium", more.contains(&LongTestDependency::Chromium) && lacks(&browsers, &version)),
        (
            "nginx",
            more.contains(&LongTestDependency::Proxies)
                && lacks(&["nginx", "/usr/sbin/nginx"], &["-v"]),
        ),
        (
            "haproxy",
            more.contains(&LongTestDependency::Proxies)
                && lacks(&["haproxy", "/usr/sbin/haproxy"], &["-v"]),
        ),
        (
            "python3-venv",
            more.contains(&LongTestDependency::Python) && lacks(&["python3"], &python),
        ),
        ("golang-go", more.contains(&LongTestDependency::Go) && lacks(&["go"], &["version"])),
        (
            "golang-golang-x-mod-dev",
            more.contains(&LongTestDependency::Go) && !Path::new(GO_MODULE).is_dir(),
        ),
        (
            "golang-github-aws-aws-sdk-go-v2-dev",
            more.contains(&LongTestDependency::GoSdk) && !Path::new(GO_SDK).is_dir(),
        ),
        (
            "rsyslog-gnutls",
            more.contains(&LongTestDependency::Rsyslog) && !Path::new(RSYSLOG_TLS).is_dir(),
        ),
        (
            "softhsm2",
            more.contains(&LongTestDependency::Unsealers) && lacks(&["softhsm2-util"], &version),
        ),
        (
            "opensc",
            more.contains(&LongTestDependency::Unsealers)
                && !Path::new("/usr/bin/pkcs11-tool").exists(),
        ),
        ("swtpm", more.contains(&LongTestDependency::Unsealers) && lacks(&["swtpm"], &version)),
        (
            "tpm2-tools",
            more.contains(&LongTestDependency::Unsealers) && lacks(&["tpm2_pcrextend"], &version),
        ),
        (
            "systemd",
            more.contains(&LongTestDependency::Unsealers) && lacks(&["systemd-creds"], &version),
        ),
        ("spin", more.contains(&LongTestDependency::Spin) && lacks(&["spin"], &["-V"])),
        ("rclone", more.contains(&LongTestDependency::Rclone) && lacks(&["rclone"], &version)),
    ];
    let mut missing: Vec<_> = packages.iter().filter(|it| it.1).map(|it| it.0).collect();
    let of_stores = ["ceph-mon", "ceph-osd", "radosgw", "curl"].into_iter();
    missing.extend(
        of_stores.filter(|it| more.contains(&LongTestDependency::Stores) && lacks(&[it], &version)),
    );
    if more.contains(&LongTestDependency::Glewlwyd)
        && ["glewlwyd", "sqlite3"].iter().any(|it| lacks(&[it], &version))
    {
        missing.extend(["dbconfig-sqlite3", "glewlwyd", "sqlite3"]);
    }
    let mut results = Vec::new();
    if !missing.is_empty() {
        println!("==> some tests need more programs: {}", missing.join(", "));
        results.push(install(&missing));
    }
    let tools = [
        (LongTestDependency::NodeJs, tools::NODE_JS),
        (LongTestDependency::Helm, tools::HELM),
        (LongTestDependency::Sops, tools::SOPS),
        (LongTestDependency::Minio, tools::MINIO),
        (LongTestDependency::Stores, tools::GARAGE),
        (LongTestDependency::Cosign, tools::COSIGN),
        (LongTestDependency::Unsealers, tools::AGE),
        (LongTestDependency::OpenTofu, tools::OPENTOFU),
    ];
    results.extend(tools.iter().filter(|it| more.contains(&it.0)).map(|it| it.1.ensure()));
    results.extend(more.iter().map(|dependency| match dependency {
        LongTestDependency::Chromium => ensure_files(&[("/usr/bin/certutil", "libnss3-tools")]),
        LongTestDependency::Engines => ensure_engines(),
        LongTestDependency::MoreClients => ensure_more_clients(),
        _ => Ok(()),
    }));
    for error in results.into_iter().filter_map(Result::err) {
        println!("    continuing without it: {error:#}");
    }
    Ok(())
}

/// The programs that the tests of the manual's pages need, each with its package.
const FOR_PAGES: [(&str, &str); 3] =
    [("curl", "curl"), ("javac", "default-jdk-headless"), ("ps", "procps")];

fn ensure_engines() -> anyhow::Result<()> {
    ensure_programs(&FOR_PAGES)?;
    ensure_mmdebstrap()?;
    ensure_files(&[
        ("/sbin/mkfs.ext4", "e2fsprogs"),
        ("/bin/fusermount3", "fuse3"),
        ("/usr/bin/gocryptfs", "gocryptfs"),
        ("/usr/bin/systemd-nspawn", "systemd-container"),
    ])?;
    tools::conda_environment("mongod", &["mongodb=8.3"]).map(drop)
}

fn ensure_more_clients() -> anyhow::Result<()> {
    ensure_programs(&FOR_PAGES)?;
    ensure_files(&[
        ("/usr/bin/certutil", "libnss3-tools"),
        // Debian's package also has this file. Ubuntu has no such package, but GitHub's runners come
        // with Firefox.
        ("/usr/bin/firefox", "firefox-esr"),
        ("/usr/share/java/slf4j-api.jar", "libslf4j-java"),
    ])?;
    tools::conda_environment("awscli-2", &["awscli=2.36"])?;
    tools::conda_environment("vault", &["vault=2.0.1"]).map(drop)
}

/// Installs the package of each file that is missing.
fn ensure_files(files: &[(&str, &str)]) -> anyhow::Result<()> {
    let missing = files.iter().filter(|(file, _)| !Path::new(file).exists());
    let packages: Vec<_> = missing.map(|(_, package)| *package).collect();
    if packages.is_empty() { Ok(()) } else { install(&packages) }
}

/// Installs the package of each program that is missing.
pub(crate) fn ensure_programs(programs: &[(&str, &str)]) -> anyhow::Result<()> {
    let missing = programs.iter().filter(|(program, _)| !works(program.as_ref()));
    let packages: Vec<_> = missing.map(|(_, package)| *package).collect();
    if packages.is_empty() { Ok(()) } else { install(&packages) }
}

/// Installs `mmdebstrap`, and the keys with which it verifies Debian's packages, which Ubuntu
/// lacks.
pub(crate) fn ensure_mmdebstrap() -> anyhow::Result<()> {
    if !Path::new("/usr/share/keyrings/debian-archive-keyring.gpg").exists() {
        install(&["debian-archive-keyring"])?;
    }
    ensure_programs(&[("mmdebstrap", "mmdebstrap")])
}

/// What is missing, in words.
fn missing() -> Vec<&'static str> {
    let mut missing = Vec::new();
    if !has_libclang() {
        missing.push("libclang (for RocksDB's bindings)");
    }
    if cpp_compiler().is_none() {
        missing.push("a C++ compiler (for RocksDB)");
    }
    if !works("make".as_ref()) {
        missing.push("make");
    }
    missing
}

/// The C++ compiler: the one that `CXX` names, or one under a usual name.
fn cpp_compiler() -> Option<PathBuf> {
    let named = env::var_os("CXX").into_iter();
    let mut compilers = named.chain(["c++", "g++", "clang++"].map(Into::into));
    compilers.find(|compiler| works(compiler)).map(PathBuf::from)
}

/// Returns whether a program runs successfully with `--version`.
pub(crate) fn works(program: &OsStr) -> bool {
    runs(program, &["--version"])
}

fn runs(program: &OsStr, args: &[&str]) -> bool {
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

fn has_libclang() -> bool {
    if let Some(path) = env::var_os("LIBCLANG_PATH") {
        let path = PathBuf::from(path);
        return is_libclang(&path) || holds_libclang(&path);
    }
    let directories = LIBRARY_DIRECTORIES.iter().flat_map(|pattern| expand(pattern));
    directories.into_iter().any(|directory| holds_libclang(&directory)) || linker_knows_libclang()
}

fn is_libclang(path: &Path) -> bool {
    path.file_name().and_then(OsStr::to_str).is_some_and(is_libclang_name) && path.is_file()
}

/// `libclang.so`, `libclang.so.14`, `libclang-14.so.1` and the like; not
/// `libclang-cpp.so`, another library.
fn is_libclang_name(name: &str) -> bool {
    name.strip_prefix("libclang").is_some_and(|rest| {
        let rest = rest.trim_start_matches(|c: char| c == '-' || c == '.' || c.is_ascii_digit());
        rest == "so" || rest.starts_with("so.")
    })
}

fn holds_libclang(directory: &Path) -> bool {
    fs::read_dir(directory)
        .is_ok_and(|entries| entries.flatten().any(|entry| is_libclang(&entry.path())))
}

/// Returns the directories that match a pattern with at most one `*` per component.
pub(crate) fn expand(pattern: &str) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::from("/")];
    for part in pattern.split('/').filter(|part| !part.is_empty()) {
        found = match part.split_once('*') {
            None => found.into_iter().map(|directory| directory.join(part)).collect(),
            Some((before, after)) => found
                .iter()
                .filter_map(|directory| fs::read_dir(directory).ok())
                .flat_map(|entries| entries.flatten())
                .filter(|entry| {
                    entry.file_name().to_str().is_some_and(|name| {
                        name.len() >= before.len() + after.len()
                            && name.starts_with(before)
                            && name.ends_with(after)
                    })
                })
                .map(|entry| entry.path())
                .collect(),
        };
    }
    found.retain(|directory| directory.is_dir());
    found
}

fn linker_knows_libclang() -> bool {
    ["ldconfig", "/sbin/ldconfig"].iter().any(|ldconfig| {
        Command::new(ldconfig).arg("-p").output().is_ok_and(|output| {
            String::from_utf8_lossy(&output.stdout).split_whitespace().any(is_libclang_name)
        })
    })
}

fn install(wanted: &[&str]) -> anyhow::Result<()> {
    let packages = wanted.join(" ");
    let Some(prefix) = privilege().filter(|_| works("apt-get".as_ref())) else {
        bail!(
            "install what is missing and try again; on Debian and Ubuntu:\n    \
             apt-get install {packages}"
        );
    };
    println!("    installing with apt-get: {packages}");
    steps::run(apt_get(prefix, &["update"])).context("can't update the package lists")?;
    let install = ["install", "--yes", "--no-install-recommends"];
    steps::run(apt_get(prefix, &[&install[..], wanted].concat()))
        .with_context(|| format!("install by hand and try again: {packages}"))
}

pub(crate) fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|id| id.stdout == b"0\n")
}

/// Returns the prefix for a command that needs root, or `None` if this process can't become root.
fn privilege() -> Option<&'static [&'static str]> {
    if is_root() {
        return Some(&[]);
    }
    let sudo = Command::new("sudo")
        .args(["-n", "true"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success());
    sudo.then_some(&["sudo", "-n"])
}

fn apt_get(prefix: &[&str], args: &[&str]) -> Command {
    // It must not ask questions: there may be no user to answer.
    let words = [prefix, &["env", "DEBIAN_FRONTEND=noninteractive", "apt-get"], args].concat();
    let mut command = Command::new(words[0]);
    command.args(&words[1..]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libclang_is_told_from_its_neighbours() {
        for name in ["libclang.so", "libclang.so.1", "libclang-14.so.14.0.6", "libclang-14.so"] {
            assert!(is_libclang_name(name), "{name}");
        }
        for name in ["libclang-cpp.so.14", "libclang.a", "libclangAST.so", "liblang.so", "so"] {
            assert!(!is_libclang_name(name), "{name}");
        }
    }

    #[test]
    fn a_program_that_does_not_exist_does_not_work() {
        assert!(!works("no-such-program-anywhere".as_ref()));
        assert!(works("rustc".as_ref()));
    }

    #[test]
    fn a_pattern_stands_for_the_directories_that_exist() {
        assert!(expand("/no/such/*/directory").is_empty());
        assert_eq!(expand("/"), [PathBuf::from("/")]);
        let top = crate::root();
        let pattern = format!("{}/cra*s/testing/xtask", top.display());
        assert_eq!(expand(&pattern), [top.join("crates/testing/xtask")]);
    }
}
