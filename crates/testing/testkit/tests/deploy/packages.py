"""The programs of both packages with glibc 2.28, and a ceremony by the small client."""

import tempfile
from pathlib import Path

from common import DIST, TOOLS, Cluster, isolate, say, sh, until

UNPACK = f"for it in {DIST}/*.tar.gz; do tar -xf $it --strip-components=1; done"


def pack_again():
    sums = (DIST / "SHA256SUMS").read_text()
    with tempfile.TemporaryDirectory() as folder:
        sh(f"{UNPACK}; umask 077; $STRONGROOM_XTASK dist --programs bin; chmod go+rX {DIST} {DIST}/*", cwd=folder)
    assert (DIST / "SHA256SUMS").read_text() == sums, sums
    say("the programs are packed into the same bytes again")


isolate(pack_again)
sh(f"{UNPACK}; dpkg-deb -x {DIST}/*.deb debian")
assert sh(f"dpkg-deb --field {DIST}/*.deb Depends") == "adduser, libc6 (>= 2.28)\n"
assert "GLIBC_2.28" in (needs := sh(f"rpm --query --package --requires {DIST}/*.rpm")) and "libstdc++" not in needs

# The RPM changes only overlays of this machine's folders. Its database knows none of the machine's packages.
sh("for it in etc usr; do mkdir /run/$it /run/$it-work; mount -t overlay none -o lowerdir=/$it,upperdir=/run/$it,workdir=/run/$it-work /$it; done")
sh(f"rpm --install --nodeps {DIST}/*.rpm; echo '# mine' >>/etc/strongroom/strongroom.toml; rpm --reinstall --nodeps {DIST}/*.rpm")
assert sh("stat -c '%G %a' /etc/strongroom; cat /etc/strongroom/strongroom.toml") == "strongroom 750\n# mine\n"

OLD = next(TOOLS.glob("portable-gcc/*/sysroot/lib64")).resolve()
WITH_OLD_GLIBC = f"{OLD}/ld-2.28.so --inhibit-cache --library-path {OLD}"
cluster = Cluster("kms", 7400)
for node, program in (1, "/usr/bin/strongroom"), (2, "debian/usr/bin/strongroom"), (3, "bin/strongroom"):
    cluster.start(node, f"{WITH_OLD_GLIBC} {program}")
    libraries = {line.split()[-1] for line in Path(f"/proc/{cluster.processes[node].pid}/maps").read_text().splitlines() if ".so" in line}
    assert libraries and all(it.startswith(str(OLD)) and "stdc++" not in it for it in libraries), libraries


def client(line):
    return sh(f"{cluster.variables} {WITH_OLD_GLIBC} bin/strongroomctl {line}")


HOLDERS = "alice", "bob", "carol"
for holder in HOLDERS:
    sh(f"age-keygen -pq -o {holder}.key; age-keygen -y {holder}.key >{holder}.pub")
client("--profile operator init --threshold 2 --share-dir out --token-holder alice " + " ".join(f"--holder {it}={it}.pub" for it in HOLDERS))
for holder in "bob", "carol":
    until("the share is taken", lambda: client(f"unseal --share-file out/share-{holder}.age --identity {holder}.key"))
until("all are unsealed", lambda: client("status"))
assert "(alice)" in client("share verify --share-file out/share-alice.age --identity alice.key")
say("the small client has formed and unsealed the cluster")

sh("umask 077; age -d -i alice.key -o administrator out/administrator-token.age")
client("--token-file administrator key create --alias files")
client("--token-file administrator token create --user app --role user --token-out user")
client("--token-file user file encrypt --key-id files --in README.md --out encrypted")
for node in cluster.nodes:
    client(f"--token-file user --address {cluster.address(node)} file decrypt --in encrypted --out copy-{node}; cmp README.md copy-{node}")
cluster.kill(cluster.leader())
until("the others serve", lambda: client("--token-file user data-key --key-id files"))
assert client("--token-file administrator audit list --key-id files").count("Decrypt") >= 3
say("each program decrypts, and the audit log has it")

sh("mkdir /var/lib/strongroom; touch /var/lib/strongroom/keys; rpm --erase strongroom; test ! -e /usr/bin/strongroom -a -e /var/lib/strongroom/keys")
