"""docs/integrations/ssh.md and MariaDB in docs/integrations/databases.md as printed, on a host with systemd."""

import json
from pathlib import Path

from common import DIST, Cluster, Machine, blocks, commands, debian, fails, isolate, on_failure, prepare_host, say, sh, until

PACKAGES = "openssh-server,mariadb-server,openssl"
SECRET = "a-secret-that-no-disk-may-show"

isolate(lambda: debian("services", PACKAGES))
cluster = Cluster("pki", 7400).form()
sh(f"cp -a {debian('services', PACKAGES)} db-1; echo db-1 >db-1/etc/hostname; echo 127.0.0.1 localhost db-1 >db-1/etc/hosts")
sh(f"cp -a pki {DIST}/strongroom_*.deb db-1/root/; chroot db-1 useradd --create-home --password '*' deploy")
machine = Machine("db-1", "")
on_failure("journalctl --directory db-1/var/log/journal --lines 150")
until("the host runs", lambda: machine.run("systemctl is-active ssh mariadb"))
machine.run("dpkg --install strongroom_*.deb; mkdir -p .ssh; ssh-keyscan db-1 >.ssh/known_hosts")


def administrator(script):
    return machine.run(f"export {cluster.variables}\n{script}")


def anybody(script):
    return machine.run(f"export STRONGROOM_CLIENT_CONFIG=pki/client.toml\n{script}")


def events(operation):
    return json.loads(cluster.run(f"audit list --operation {operation} --output json"))["events"]


def ssh():
    create, authorise, log_in, create_ca, trust, certify, create_host_ca, certify_host, revoke, install_list = commands("integrations/ssh.md")
    administrator(create)
    fails("Permission denied", anybody, log_in)
    machine.run(authorise)
    assert anybody(log_in) == "deploy\n"
    fingerprint = machine.run("ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub").split()[1]
    (event,) = events("SignSshMessage")
    assert (event["parameters"]["ssh_user"], event["parameters"]["ssh_host_key"]) == ("deploy", fingerprint), event
    for spec in "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521", "RSA_2048", "RSA_4096":
        administrator(create.replace("ann-ssh", spec).replace("ECC_NIST_EDWARDS25519", spec).replace(" --token-out ann.token", ""))
        machine.run(authorise)
        assert anybody(log_in.replace("ann-ssh", spec)) == "deploy\n"
    assert anybody(log_in.replace("ann-ssh", "RSA_2048").replace("-- ssh", "-- ssh -o PubkeyAcceptedAlgorithms=rsa-sha2-256")) == "deploy\n"
    say("ssh logs in with each kind of key")

    anybody("strongroom --token-file ann.token ssh-agent --key-id ann-ssh --socket agent >agent.log 2>&1 &")
    by_agent = "ssh -o IdentityAgent=/root/agent deploy@db-1 whoami"
    until("the agent listens", lambda: machine.run("test -S agent && echo yes"))
    cluster.restart()
    assert machine.run(by_agent) == "deploy\n"
    cluster.run("key disable ann-ssh")
    fails("Permission denied", machine.run, by_agent)
    assert "KEY_DISABLED" in machine.run("cat agent.log")
    say("an agent outlasts a restart of the cluster, and stops when its key is disabled")

    Path("db-1/root/ssh-users.json").write_text(blocks("integrations/ssh.md", "json")[0])
    administrator(create_ca)
    machine.run(trust)
    assert anybody(certify).endswith("\ndeploy\n")
    until("sshd logs who it was", lambda: machine.run("journalctl --unit ssh | grep 'ID arn:aws:iam::.*:user/ann (serial'"))
    fails("Permission denied", machine.run, "ssh -i id_work root@db-1 true")
    sign = certify.splitlines()[1]
    for other, words in ("deploy,root", "for the principal root"), ("deploy --host", "ACCESS_DENIED"):
        fails(words, anybody, sign.replace("--principal deploy", f"--principal {other}"))
    fails("32400 seconds", anybody, sign.replace("8h", "9h"))
    assert anybody(f"{sign} --force-command 'echo forced'; ssh -i id_work deploy@db-1 whoami").endswith("\nforced\n")
    for limit in "8h --source-address 192.0.2.0/24", "1s":
        fails("Permission denied", anybody, f"{sign.replace('8h', limit)}; sleep 2; ssh -i id_work deploy@db-1 true")
    anybody(sign)
    machine.run(f"cp id_work-cert.pub first-cert.pub; {revoke}{install_list}")
    fails("Permission denied", machine.run, "ssh -i id_work deploy@db-1 true")
    serial = json.loads(anybody(f"{sign} --output json"))["serial"]
    machine.run("ssh -i id_work deploy@db-1 true")
    machine.run(f"strongroom ssh revoke --krl /etc/ssh/revoked.krl --ca-key user-ca.pub --serial {serial}")
    fails("Permission denied", machine.run, "ssh -i id_work deploy@db-1 true")
    fails("REVOKED", machine.run, "ssh-keygen -Q -f /etc/ssh/revoked.krl first-cert.pub")
    fails("is no KRL", machine.run, revoke.replace("revoked.krl", "user-ca.pub"))
    say("revoked certificates are refused, and others are not")
    anybody(sign)
    cluster.run("key disable user-ca")
    fails("KEY_DISABLED", anybody, sign)

    administrator(create_host_ca)
    strictly = "ssh -o StrictHostKeyChecking=yes -o UserKnownHostsFile=ssh_known_hosts -i id_work deploy@db-1 whoami"
    fails("Host key verification failed", machine.run, strictly)
    fails("for the principal db-2", anybody, certify_host.replace("--principal db-1", "--principal db-2"))
    anybody(certify_host)
    assert machine.run(strictly) == "deploy\n"
    say("certificates of users and hosts work, within their policies")


def host(script):
    return machine.run(f"export STRONGROOM_CLIENT_CONFIG=/etc/strongroom-host/client.toml\n{script}")


def stays_closed(unit, read, files):
    """The data is read after a restart of cluster and service, is ciphertext, and stays closed while the key is disabled."""
    cluster.restart()
    assert SECRET in host(f"systemctl restart {unit}; {read}")
    host(f"systemctl stop {unit}; test $(find {files} -type f | wc -l) -gt 2; if grep -rl {SECRET} {files}; then false; fi")
    cluster.run("key disable hosts/db-1")
    fails("failed", host, f"systemctl start {unit}")
    fails("", host, read)
    until("the journal says why", lambda: host("journalctl --since -20s | grep KEY_DISABLED"))
    cluster.run("key enable hosts/db-1")
    until("systemd tries again", lambda: SECRET in host(read))


def mariadb():
    # The search finds what is not encrypted.
    host("mariadb -e \"create database plain; create table plain.t (v text); insert into plain.t values ('in-the-clear')\"")
    host("systemctl restart mariadb; grep -rq in-the-clear /var/lib/mysql")
    host(commands("integrations/databases.md")[0])
    host(f"mariadb -e \"create database shop; create table shop.orders (v text); insert into shop.orders values ('{SECRET}')\"")
    stays_closed("mariadb", "mariadb -e 'select * from shop.orders'", "/var/lib/mysql")
    say("MariaDB's tables are encrypted, and open only with the cluster")


ssh()
prepare_host(cluster, machine, "db-1")
mariadb()
