//! Builds the Debian package with `dpkg-deb`.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use anyhow::{Context as _, ensure};

use super::{ReleaseInputs, archive, copy, copy_folder, portable, write};
use crate::{prerequisites::works, root, steps};

/// The scripts and lists in `deploy/debian` that `dpkg` reads, with their file modes.
const CONTROL: [(&str, u32); 4] =
    [("conffiles", 0o644), ("postinst", 0o755), ("prerm", 0o755), ("postrm", 0o755)];

/// Writes the Debian package beside the tarball. Without `dpkg-deb`, prints a message and writes no
/// package.
pub(super) fn package(release: &ReleaseInputs, shared: &Path) -> anyhow::Result<()> {
    if !works("dpkg-deb".as_ref()) || !works("dpkg-shlibdeps".as_ref()) {
        println!("    skipped: dpkg-deb and dpkg-shlibdeps are missing (apt-get install dpkg-dev)");
        return Ok(());
    }
    let tree = release.out.join("debian");
    lay_out(shared, &tree)?;
    let architecture = Command::new("dpkg").arg("--print-architecture").output()?;
    let architecture = String::from_utf8(architecture.stdout)?.trim().to_owned();
    let control = format!(
        "Package: strongroom\n\
         Version: {}\n\
         Architecture: {architecture}\n\
         Maintainer: the Strongroom project <strongroom@localhost>\n\
         Depends: adduser, {}\n\
         Suggests: cryptsetup-bin (>= 2:2.4)\n\
         Section: admin\n\
         Priority: optional\n\
         Description: key management service with a replicated, sealed root key\n \
         Keys that never leave the cluster, data keys for envelope encryption, and an\n \
         audit record of every use. Runs on three or five machines.\n",
        release.version,
        libraries(&release.out, &tree.join("usr/bin/strongroom"))?,
    );
    write(&tree.join("DEBIAN/control"), control.as_bytes())?;
    for (file, mode) in CONTROL {
        copy(&root().join("deploy/debian").join(file), &tree.join("DEBIAN").join(file), mode)?;
    }
    let name = format!("strongroom_{}_{architecture}.deb", release.version);
    let mut build = Command::new("dpkg-deb");
    steps::capture_output(
        Command::new("chmod").args(["-R", "a+rX,go-w"]).arg(tree.join("DEBIAN")),
    )?;
    build.env("SOURCE_DATE_EPOCH", archive::source_date()?.to_string());
    // Debian 10 can't read zstd, which is Ubuntu's default.
    build.args(["-Zxz", "--root-owner-group", "--build"]).arg(&tree).arg(release.out.join(name));
    steps::run(build)?;
    fs::remove_dir_all(&tree).context("the package's folder can't be removed")
}

/// Puts the files where Debian requires them.
pub(super) fn lay_out(shared: &Path, tree: &Path) -> anyhow::Result<()> {
    copy(&shared.join("bin/strongroom"), &tree.join("usr/bin/strongroom"), 0o755)?;
    for (from, to, mode) in [
        ("deploy/strongroom.service", "usr/lib/systemd/system/strongroom.service", 0o644),
        (
            "deploy/strongroom-front.service",
            "usr/lib/systemd/system/strongroom-front.service",
            0o644,
        ),
        (
            "deploy/strongroom-k8s-kms.service",
            "usr/lib/systemd/system/strongroom-k8s-kms.service",
            0o644,
        ),
        ("deploy/host/keyscript", "usr/lib/cryptsetup/scripts/strongroom", 0o755),
        ("deploy/host/initramfs-hook", "usr/share/initramfs-tools/hooks/strongroom", 0o755),
        ("deploy/host/needrestart.conf", "etc/needrestart/conf.d/strongroom.conf", 0o644),
        ("deploy/strongroom.toml", "usr/share/doc/strongroom/strongroom.toml", 0o644),
        ("deploy/strongroom-front.toml", "usr/share/doc/strongroom/strongroom-front.toml", 0o644),
        ("deploy/strongroom-s3.service", "usr/lib/systemd/system/strongroom-s3.service", 0o644),
        ("deploy/strongroom-s3.toml", "usr/share/doc/strongroom/strongroom-s3.toml", 0o644),
        ("completions/strongroom.bash", "usr/share/bash-completion/completions/strongroom", 0o644),
        ("completions/_strongroom", "usr/share/zsh/vendor-completions/_strongroom", 0o644),
        (
            "completions/strongroom.fish",
            "usr/share/fish/vendor_completions.d/strongroom.fish",
            0o644,
        ),
        ("LICENSE", "usr/share/doc/strongroom/copyright", 0o644),
        ("THIRD-PARTY.txt", "usr/share/doc/strongroom/THIRD-PARTY.txt", 0o644),
        ("README.md", "usr/share/doc/strongroom/README.md", 0o644),
        ("SECURITY.md", "usr/share/doc/strongroom/SECURITY.md", 0o644),
        ("CHANGELOG.md", "usr/share/doc/strongroom/CHANGELOG.md", 0o644),
        ("ARCHITECTURE.md", "usr/share/doc/strongroom/ARCHITECTURE.md", 0o644),
    ] {
        copy(&shared.join(from), &tree.join(to), mode)?;
    }
    for unit in ["luks.socket", "luks@.service", "credential.socket", "credential@.service"] {
        let to = tree.join(format!("usr/lib/systemd/system/strongroom-{unit}"));
        copy(&shared.join(format!("deploy/host/strongroom-{unit}")), &to, 0o644)?;
    }
    copy_folder(&shared.join("docs"), &tree.join("usr/share/doc/strongroom/docs"))?;
    copy_folder(&shared.join("examples"), &tree.join("usr/share/doc/strongroom/examples"))?;
    let alerts = "usr/share/doc/strongroom/prometheus";
    copy_folder(&shared.join("deploy/prometheus"), &tree.join(alerts))?;
    copy_folder(&shared.join("deploy/grafana"), &tree.join("usr/share/doc/strongroom/grafana"))?;
    copy_folder(&shared.join("man"), &tree.join("usr/share/man/man1"))?;
    let mut gzip = Command::new("gzip");
    gzip.args(["--recursive", "--best", "--no-name"]).arg(tree.join("usr/share/man/man1"));
    steps::run(gzip)?;
    // Whatever this machine's umask is.
    steps::capture_output(
        Command::new("find").arg(tree).args(["-type", "d", "-exec", "chmod", "755", "{}", "+"]),
    )?;
    // These stay empty, so that no upgrade can replace the configuration of a service.
    for private in ["etc/strongroom", "etc/strongroom-front", "etc/strongroom-s3"] {
        fs::create_dir(tree.join(private))?;
        fs::set_permissions(tree.join(private), fs::Permissions::from_mode(0o750))?;
    }
    Ok(())
}

/// The packages of the shared libraries that the program needs, with their versions.
fn libraries(out: &Path, program: &Path) -> anyhow::Result<String> {
    if portable::check(program).is_ok() {
        return Ok(format!("libc6 (>= 2.{})", portable::GLIBC));
    }
    // `dpkg-shlibdeps` wants to be called in a source package.
    let source = out.join("source");
    write(
        &source.join("debian/control"),
        b"Source: strongroom\n\nPackage: strongroom\nArchitecture: any\n",
    )?;
    let output = Command::new("dpkg-shlibdeps")
        .arg("-O")
        .arg(program)
        .current_dir(&source)
        .output()
        .context("dpkg-shlibdeps can't be started")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    fs::remove_dir_all(&source)?;
    let printed = String::from_utf8(output.stdout)?;
    let depends = printed.trim().strip_prefix("shlibs:Depends=");
    depends.map(str::to_owned).context("dpkg-shlibdeps names no packages")
}
