"""An upgrade by dpkg from the package of the latest release, on a node that its `join --install` has set up."""

from common import DIST, LATEST_RELEASE, ROOT, Machine, debian, isolate, on_failure, say, sh, until

SERVICES = "strongroom strongroom-front strongroom-s3"
CONFIGURATIONS = "stat --format '%n %U %G %a' /etc/strongroom*/*; sha256sum /etc/strongroom*/*"

isolate(lambda: debian("systemd", "openssh-server,sudo"))
sh(f"cp -a {debian('systemd', 'openssh-server,sudo')} kms; echo 127.0.0.1 localhost kms >kms/etc/hosts; cp {DIST}/strongroom_*.deb kms/root/new.deb")

# The earlier package has that release's program, scripts, units and conffiles, but no documents.
sh(f"""git -C {ROOT} -c safe.directory='*' archive {LATEST_RELEASE} deploy | tar -x
install -D -m 755 "$STRONGROOM_EARLIER_PROGRAM" old/usr/bin/strongroom
install -D -m 644 -t old/usr/lib/systemd/system deploy/*.service deploy/host/*.service deploy/host/*.socket
install -D -m 644 deploy/host/needrestart.conf old/etc/needrestart/conf.d/strongroom.conf
for it in {SERVICES}; do
    install -d -m 750 old/etc/$it
    if grep --quiet /$it.toml deploy/debian/conffiles; then install -m 640 deploy/$it.toml old/etc/$it/; fi
done
install -D -m 755 -t old/DEBIAN deploy/debian/*
version=$(old/usr/bin/strongroom --version | cut -d ' ' -f 2)
dpkg-deb --field kms/root/new.deb | sed "s/^Version: .*/Version: $version/" >old/DEBIAN/control
dpkg-deb -Znone --root-owner-group --build old kms/root/old.deb""")

machine = Machine("kms", "")
on_failure("journalctl --directory kms/var/log/journal --lines 100")
until("the host runs", lambda: machine.run("systemctl is-active dbus.socket"))


def run(script):
    """Runs a script without a terminal."""
    return machine.run(f"export STRONGROOM_CLIENT_CONFIG=pki/client.toml STRONGROOM_TOKEN_FILE=shares/administrator-token.txt\n{script}")


def unseal():
    until("the share is taken", lambda: machine.run("STRONGROOM_CLIENT_CONFIG=pki/client.toml strongroom unseal --share-file shares/share-1.txt"))
    run("strongroom health --wait 60")


machine.run("""dpkg --install old.deb
strongroom tls init --dir pki --addresses 127.0.0.1 --write-config
strongroom join --install pki/node-1.tar
STRONGROOM_CLIENT_CONFIG=pki/client.toml strongroom --profile operator init --shares 1 --threshold 1 --share-dir shares
for it in front s3; do echo '# mine' >>/etc/strongroom-$it/strongroom-$it.toml; done""")
unseal()
run("""strongroom key create --alias orders; strongroom key allow orders --user shop --token-out shop.token
echo hello | strongroom --token-file shop.token encrypt --key-id alias/orders --out blob""")
before = run(CONFIGURATIONS)
say(f"a node runs {run('strongroom --version').strip()}")

run("dpkg --install new.deb")
assert run(CONFIGURATIONS) == before
# This is the answer Y to every question that dpkg could ask about a conffile.
run("dpkg --force-confask --force-confnew --install new.deb")
assert run(CONFIGURATIONS) == before
run("systemctl restart strongroom; strongroom join --install pki/node-1.tar")
unseal()
assert run("strongroom --token-file shop.token decrypt --in blob") == "hello\n"
say(f"it has kept its configuration and its key, and runs {run('strongroom --version').strip()}")

# A machine that had the earlier package but no node, and one that never had it.
for packages in "old.deb new.deb", "new.deb":
    run(f"dpkg --purge strongroom; rm -rf /etc/strongroom /var/lib/strongroom; for it in {packages}; do dpkg --install $it; done")
    run("strongroom join --install pki/node-1.tar")
before = run(CONFIGURATIONS)
run("dpkg --purge strongroom")
assert run("sha256sum /etc/strongroom/*") in before
say("a node can be installed on either, and not even a purge removes what `join --install` wrote")
