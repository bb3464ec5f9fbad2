# `cargo xtask dist` builds this from files that it has laid out.

# The same files give the same package, and the program stays as it is.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _binary_payload w6.gzdio
%global _build_id_links none
%global __os_install_post %{nil}

%global services strongroom strongroom-front strongroom-s3

Name: strongroom
Version: %{program_version}
Release: 1
Summary: Key management service with a replicated, sealed root key
License: Apache-2.0
Requires(pre): /usr/sbin/useradd

%description
Keys that never leave the cluster, data keys for envelope encryption, and an
audit record of every use. Runs on three or five machines.

%install
mkdir -p %{buildroot}
cp -a %{_topdir}/tree/. %{buildroot}
cd %{buildroot}
# These are for Debian's initramfs.
rm -r usr/lib/cryptsetup usr/share/initramfs-tools
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions

%pre
for user in %{services}; do
    getent passwd "$user" >/dev/null ||
        useradd --system --user-group --no-create-home --home-dir "/var/lib/$user" --shell /sbin/nologin "$user" || exit 1
done

%post
# Starts and restarts nothing: a node that is restarted is sealed until operators come.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi

%preun
# 0: the package is removed, not upgraded. /var/lib/strongroom stays in any case.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl --no-reload disable --now %{services} strongroom-luks.socket strongroom-credential.socket || true
fi

%files
/usr/bin/strongroom
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/doc/strongroom
/usr/share/man/man1/*
%config(noreplace) /etc/needrestart/conf.d/strongroom.conf
# The package has no configuration of a service. Without these ghosts, an upgrade from a package that had
# one would rename it to .rpmsave.
%dir %attr(750, root, strongroom) /etc/strongroom
%ghost %config(noreplace) %attr(640, root, strongroom) /etc/strongroom/strongroom.toml
%dir %attr(750, root, strongroom-front) /etc/strongroom-front
%ghost %config(noreplace) %attr(640, root, strongroom-front) /etc/strongroom-front/strongroom-front.toml
%dir %attr(750, root, strongroom-s3) /etc/strongroom-s3
%ghost %config(noreplace) %attr(640, root, strongroom-s3) /etc/strongroom-s3/strongroom-s3.toml
