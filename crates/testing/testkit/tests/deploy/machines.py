"""docs/deployment/install.md as printed, on a workstation and three hosts with systemd and SSH; then the cluster's second year."""

from pathlib import Path

import one_address
import second_year
from common import DIST, Machine, blocks, commands, debian, fails, isolate, on_failure, python_packages, say, sh, until

HOSTS = ["workstation", "kms-1", "kms-2", "kms-3", "kms-4", "kms-5"]
# A holder confirms the addresses and the CA at a terminal, which these scripts lack.
CONFIRM = """strongroom() { case " $* " in *" unseal "* | *" share verify "*) command strongroom "$@" --yes ;; *) command strongroom "$@" ;; esac; }\n"""

isolate(lambda: (debian("systemd", "openssh-server,sudo"), python_packages("boto3", "boto3")))
SYSTEM = debian("systemd", "openssh-server,sudo")
sh("ip link add bridge type bridge; ip address add 10.77.0.100/24 dev bridge; ip link set bridge up")
sh("mkdir share; mount -t tmpfs -o size=1g,mode=755 none share")
sh(f"cp -a {SYSTEM} system; chroot system sh -c \"useradd --create-home --shell /bin/bash --password '*' ann; su ann -c 'ssh-keygen -q -t ed25519 -N \\\"\\\" -f ~/.ssh/id_ed25519; cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys'\"")
Path("system/home/ann/.ssh/config").write_text("StrictHostKeyChecking accept-new\n")
Path("system/etc/sudoers.d/ann").write_text("ann ALL=(ALL) NOPASSWD: ALL\n")
Path("system/etc/hosts").write_text("127.0.0.1 localhost\n" + "".join(f"10.77.0.{at} {host}\n" for at, host in enumerate(HOSTS, 1)))
SHARED_NAME = "".join(f"10.77.0.{at} kms\n" for at in (2, 3, 4))
for hosts in "system/etc/hosts", "hosts":
    with open(hosts, "a") as file:
        file.write(SHARED_NAME)
sh("cp $(command -v age age-keygen) system/usr/local/bin/")
machines = {}


def inside(host, script):
    """Runs a script on a host."""
    return machines[host].run(CONFIRM + script, "ann")


for at, host in enumerate(HOSTS, 1):
    sh(f"""cp -a system {host}; echo {host} >{host}/etc/hostname; ip netns add {host}
        ip link add {host} type veth peer name eth0 netns {host}; ip link set {host} master bridge up
        ip -n {host} address add 10.77.0.{at}/24 dev eth0; ip -n {host} link set eth0 up; ip -n {host} link set lo up""")
    machines[host] = Machine(host, f"--network-namespace-path /run/netns/{host} --bind {Path('share').resolve()}:/mnt/backups")
on_failure("for it in kms-?; do journalctl --directory $it/var/log/journal --lines 60; done")
sh(f"cp {DIST}/strongroom_*.deb workstation/home/ann/")
for host in HOSTS[1:]:
    until(f"{host} takes SSH", lambda: inside("workstation", f"ssh {host} echo up"))
inside("workstation", "sudo apt install -y ./strongroom_*.deb")
say("the hosts run")

page = commands("deployment/install.md")
Path("workstation/home/ann/cluster.toml").write_text(blocks("deployment/install.md", "toml")[0])
said = inside("workstation", "exec 2>&1\n" + "\n".join(page))
assert "The production checks pass" in said, said
say(said[said.index("running: strongroom tls") :].replace("\n", "\n    "))
assert "The cluster is set up" in inside("workstation", "strongroom setup cluster.toml")
exports = "\n".join(line for line in "".join(page).splitlines() if line.startswith("export")) + "\n"
SHARES = "--share-file shares/bob.holder --share-file shares/carol.holder --identity bob.key --identity carol.key"
inside("workstation", exports + f"sudo -E strongroom backup drill /mnt/backups/strongroom --compare {SHARES}")
inside("kms-2", "test $(systemctl show --value --property User strongroom) = strongroom; sudo -u strongroom test -w /var/lib/strongroom/node/node-2.pem")

inside("kms-2", """perl -e 'our %nrconf; do "/etc/needrestart/conf.d/strongroom.conf" or 1; my ($it) = keys %{$nrconf{override_rc}};
    exit !("strongroom.service" =~ $it && "strongroom-front.service" !~ $it && $nrconf{override_rc}{$it} == 0)'""")


def unseal():
    """The holders have nothing but their files and keys."""
    until("all are unsealed", lambda: inside("workstation", f"strongroom unseal --require-all {SHARES}"))


inside("kms-2", "strongroom health --can-stop && sudo systemctl restart strongroom")
until("kms-2 is missed", lambda: "node 2 is sealed" in inside("kms-1", "strongroom health --can-stop 2>&1 || true"))
unseal()
inside("kms-1", "strongroom health --can-stop --wait 20")
say("a restarted node finds its data, and no other may stop meanwhile")

# The other pages are written for one administrator.
inside("workstation", exports + """
change=$(strongroom approval rule off 2>&1 | awk '/change_id:/ { print $2 }' || true)
strongroom --token-file bob.token approval approve $change
strongroom approval rule off""")

inside("workstation", exports + "strongroom user create app; strongroom key allow first --user app")
one_address.run(lambda script: inside("workstation", exports + script), unseal)

Path("workstation/home/ann/kubernetes.toml").write_text(blocks("integrations/kubernetes-secrets.md", "toml")[0])
Path("workstation/home/ann/environment").write_text(blocks("integrations/kubernetes-secrets.md", "ini")[0])
inside("workstation", exports + commands("integrations/kubernetes-secrets.md")[0] + """
sudo install -D -m 0600 -t /etc/strongroom-k8s-kms token pki/ca.pem environment
sudo systemctl enable --now strongroom-k8s-kms""")
until("the plugin listens", lambda: inside("workstation", "sudo test -S /run/strongroom-k8s-kms/kms.sock; systemctl is-active strongroom-k8s-kms"), 30)
say("the unit of the plugin for Kubernetes starts")

second_year.run(lambda script: inside("workstation", exports + script), SHARES)

add, install, holder, replace = commands("operations/members.md")[:4]
for node, invite in (4, add), (5, replace):
    inside("workstation", exports + f"{invite}\nscp strongroom_*.deb node-{node}.invitation kms-{node}:")
    inside(f"kms-{node}", "sudo apt install -y ./strongroom_*.deb")
    line = install.replace("4", str(node))
    inside(f"kms-{node}", "echo '# mine' | sudo tee -a /etc/strongroom/strongroom.toml")
    fails("is not the configuration of this node", lambda script: inside(f"kms-{node}", script), line)
    inside(f"kms-{node}", f"sudo rm /etc/strongroom/strongroom.toml; {line}")
    inside(f"kms-{node}", f"echo '# mine' | sudo tee -a /etc/strongroom/strongroom.toml; {line.strip()}; sudo grep mine /etc/strongroom/strongroom.toml")
    until("the holders are named", lambda: "their file since: alice, bob, carol" in inside("workstation", exports + "strongroom doctor 2>&1 || true"))
    until("the node is missed", lambda: f"node {node} is a member, is sealed" in inside("workstation", f"strongroom unseal {SHARES} 2>&1"))
    for name in "bob", "carol":
        inside("workstation", holder.replace("bob", name))
    until("it is a voter", lambda: inside(f"kms-{node}", "strongroom health"))
    assert "strongroom_ready" in sh(f"curl --silent http://10.77.0.{node + 1}:7402/metrics")
    inside("workstation", "strongroom share verify --share-file shares/alice.holder --identity alice.key")
    say(f"node {node} has joined")
until("node 2 is replaced", lambda: "node-2" not in inside("workstation", exports + "strongroom cluster members"))
inside("workstation", "ssh far-2 sudo systemctl stop strongroom")
until("the files lose node 2", lambda: inside("workstation", f"strongroom share verify {SHARES}; ! grep far-2 shares/bob.holder"))
inside("workstation", "for it in far-1 far-3 kms-4 kms-5; do ssh $it sudo systemctl restart strongroom; done")
unseal()
say("the holders' files unseal the changed cluster after a restart of everything")

# These hosts have no TPM, so systemd keeps the unsealer's key under the host's key.
sh("mkdir workstation/home/ann/tpm; chown 1000 workstation/home/ann/tpm")
Path("workstation/home/ann/tpm/cluster.toml").write_text("""[install]
hosts = ["workstation"]
holders = { alice = "../alice.pub" }
threshold = 1
administrators = ["alice"]
unsealer = { name = "tpm", credential = "unseal" }

[cluster]
accepted_risks = { backups = "a test" }
""")
INSTALL = "sudo strongroom join --install tpm/pki/node-1.tar"
inside("workstation", "strongroom setup tpm/cluster.toml")
fails("systemd-creds encrypt", lambda script: inside("workstation", script), INSTALL)
inside("workstation", f"""head -c 32 /dev/urandom | base64 | sudo systemd-creds encrypt --with-key=host --name=unseal - /etc/strongroom/unseal.cred
{INSTALL}; mkdir tpm/pki/data-1; strongroom setup tpm/cluster.toml; strongroom setup tpm/cluster.toml
sudo systemctl restart strongroom; strongroom health --wait 30""")
say("a node with an unsealer serves after a restart")
inside("workstation", "test -e tpm/pki/node-1-key.pem")
inside("workstation", "rmdir tpm/pki/data-1; strongroom setup tpm/cluster.toml; test ! -e tpm/pki/node-1-key.pem")
say("setup deletes its copy of a node's key, unless the node runs from its folder")
