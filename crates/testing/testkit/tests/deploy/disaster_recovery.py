"""The commands of docs/operations/disaster-recovery.md, each after the loss that it is for. chart.py runs those of the chart."""

import json
import os
import re
import shlex
import shutil
import time
from pathlib import Path

from common import commands, fails, isolate, say, sh, start, until

SCRIPTS = [it for it in commands("operations/disaster-recovery.md") if not it.startswith("helm")]
PREPARE, REPLACE, COMPARE, CERTIFY, RESTORE, PROTECT, MOVE, STOP_HOLDING, REKEY, NEW_CA = SCRIPTS[:10]
CANCEL, RESTORE_KEY, SHOW_FORK, MERGE, CLEAN_UP = SCRIPTS[10:]
UNSEAL = "strongroom unseal --share-file share-1.txt --share-file share-2.txt"
isolate()
here = Path.cwd()
nodes = {}
blobs = []
# Stands for two administrators: one approves what the other must wait for, who then repeats the command.
TWO_PEOPLE = r'''#!/bin/bash
errors=$(mktemp)
{ "$REAL_STRONGROOM" "$@" 2>&1 >&3 | tee "$errors" >&2; code=${PIPESTATUS[0]}; } 3>&1
change=$(grep -m1 -oP 'approval approve \K[0-9a-f-]{36}' "$errors") && [ "$code" != 0 ] || exit "$code"
"$REAL_STRONGROOM" --token-file "$SECOND_TOKEN" approval approve "$change" >&2 && exec "$REAL_STRONGROOM" "$@"
'''


def with_approvals(script):
    return f'export PATH="{here}/two-people:$PATH"; {script}'


def make_fit_for_production():
    """Turns on the second-person rule, and accepts only the risks that come with one machine."""
    Path("two-people").mkdir()
    Path("two-people/strongroom").write_text(TWO_PEOPLE)
    Path("two-people/strongroom").chmod(0o755)
    os.environ |= {"REAL_STRONGROOM": shutil.which("strongroom"), "SECOND_TOKEN": f"{here}/bob.token"}
    sh("""for name in ann bob; do strongroom token create --user $name --role administrator --token-out for-$name.token
strongroom --token-file for-$name.token token renew --token-out $name.token; done
for number in 1 2 3; do strongroom share verify --share-file share-$number.txt; done
for risk in backup-site ca-key machines shared-address holder-files manual-unseal monitoring; do strongroom doctor accept $risk --reason test; done""")
    os.environ["STRONGROOM_TOKEN_FILE"] = f"{here}/ann.token"
    sh(with_approvals("strongroom user revoke root; strongroom approval rule on"))


def start_node(folder, number):
    """Each has an address of its own on the loopback."""
    config = Path(folder, f"node-{number}.toml")
    text = re.sub(r'"(0\.0\.0\.0|\[::\]|127\.0\.0\.1):', f'"127.0.1.{number}:', config.read_text())
    config.write_text(re.sub(r"(?m)^data_dir = .*", f'data_dir = "{here}/data/{number}"', text))
    nodes[number] = start(f"node-{number}", f"strongroom server --config {config} --set backup.directory={here}/stores")


def start_site(folder):
    sh("rm -rf data; mkdir data")
    os.environ["STRONGROOM_CLIENT_CONFIG"] = str(here / folder / "client.toml")
    for number in 1, 2, 3:
        start_node(folder, number)
    until("the nodes run", lambda: sh("strongroom status", check=False).count("uninitialised") >= 3)


def on_terminal(command, typed):
    return sh(f"script --quiet --return --command {shlex.quote(command)} /dev/null", input=typed)


def kill(*numbers):
    for number in numbers:
        nodes[number].kill()
        nodes.pop(number).wait()


def encrypt_with_a_new_version():
    blobs.append(f"blob-{len(blobs)}")
    sh(f"strongroom key rotate $KEY; echo data | strongroom --token-file app.token encrypt --key-id $KEY --out {blobs[-1]}")


def decrypt_all():
    for blob in blobs:
        assert sh(f"strongroom --token-file app.token decrypt --in {blob}") == "data\n"


with open("hosts", "a") as hosts:
    hosts.writelines(f"127.0.1.{number} kms-{number}.example.org\n" for number in range(1, 5))
sh("mkdir -p stores/first stores/second")
os.environ |= {"LOCATION": f"{here}/stores/first", "NEW_LOCATION": f"{here}/stores/second"}
sh("strongroom tls init --dir pki --addresses kms-1.example.org,kms-2.example.org,kms-3.example.org --write-config")
start_site("pki")
sh(f"strongroom --profile operator init --shares 3 --share-dir shares; cp shares/share-* .; {UNSEAL}")
os.environ["STRONGROOM_TOKEN_FILE"] = f"{here}/shares/administrator-token.txt"
sh("strongroom cluster ca adopt pki; strongroom token create --user app --role policy --token-out app.token")
fails("BACKUPS_REQUIRED", sh, "strongroom key create")
sh("strongroom doctor accept backups --reason 'not yet'")
os.environ["KEY"] = json.loads(sh("strongroom key create --output json"))["key_metadata"]["key_id"]
sh("strongroom key allow $KEY --user app")
make_fit_for_production()
assert "Everything opens" in sh(with_approvals(PREPARE))
until("the cluster is ready for production", lambda: sh("strongroom doctor --production"))

kill(2)
sh(with_approvals(REPLACE))
start_node("node-4", 4)
until("the new node is unsealed", lambda: sh(f"{UNSEAL} --address kms-4.example.org:7400"))
encrypt_with_a_new_version()
say("a node is replaced")

kill(1, 3, 4)
assert "log index" in sh(COMPARE.replace("/etc/strongroom/strongroom.toml", "pki/node-1.toml"))
os.environ["CLUSTER_ID"] = json.loads(sh("strongroom backup list $LOCATION --output json"))[0]["cluster"]
sh("mkdir saved-ca; cp pki/ca.pem pki/ca-key.pem saved-ca; rm -r pki")
fails("belongs to the cluster", sh, f"CLUSTER_ID=11111111-1111-4111-8111-111111111111; {CERTIFY}")
sh(CERTIFY)
start_site("new")
sh(with_approvals(RESTORE + 'test "$(strongroom key create 2>&1 | grep -c BACKUPS_REQUIRED)" = 1\n' + PROTECT))
sh("strongroom --ca saved-ca/ca.pem status")
decrypt_all()
say("the site is restored")

sh("rm -r $LOCATION")
fails("BACKUP_STORE_UNAVAILABLE", sh, "strongroom key create")
decrypt_all()
sh(with_approvals(STOP_HOLDING))
encrypt_with_a_new_version()
sh(with_approvals(MOVE))
os.environ["LOCATION"] = os.environ["NEW_LOCATION"]
say("the store is replaced")

HOLDERS = "alice", "bob", "carol"
for holder in HOLDERS:
    sh(f"age-keygen -o {holder}.key && age-keygen -y {holder}.key >{holder}.pub")
rekey = start("rekey", REKEY.strip())
enter = until("the command for holders", lambda: re.search(r"strongroom rekey share .*", Path("rekey.log").read_text()))[0]
fails("no terminal", sh, f"setsid --wait {enter} --share-file share-1.txt")
for command, typed in (f"{enter} --share-file share-1.txt", ""), (enter.replace("--confirm", ""), Path("share-1.txt").read_text()):
    asked = on_terminal(f"{command} 2>&1 | tee transcript >/dev/null", f"{typed}n\n")
    assert "new root key" in asked and "was not sent" in Path("transcript").read_text(), asked
for share in "share-1.txt", "share-2.txt":
    on_terminal(f"{enter} --share-file {share}", "y\n")
shares = until("the new shares", lambda: len(found := sorted(Path("new-shares").rglob("share-*.age"))) == 3 and found)
for number, (holder, share) in enumerate(zip(HOLDERS, shares), 1):
    on_terminal(f"{enter} --share-file {share} --identity {holder}.key", "y\n")
    sh(f"age -d -i {holder}.key {share} >share-{number}.txt")
assert rekey.wait(60) == 0
encrypt_with_a_new_version()
say("the shares are replaced")

sh(f"rm new/ca-key.pem; {NEW_CA}")
sh("cat new-ca/ca.pem >>new/ca.pem")
until("the new CA is adopted", lambda: sh(with_approvals("strongroom cluster ca adopt new-ca")))
sh("rm new-ca/ca-key.pem; cp new-ca/*.pem new/")
until("every node has a certificate of the new CA", lambda: sh("strongroom status"))
say("the CA is replaced")

before_deletion = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))
time.sleep(2)
sh(with_approvals(f"strongroom key schedule-deletion $KEY --duration 7d; {CANCEL}"))
decrypt_all()
imported = json.loads(sh("strongroom key create --origin external --output json"))["key_metadata"]["key_id"]
blobs.append("of-imported")
sh(with_approvals(f"""openssl rand 32 >material; strongroom key import {imported} material; rm material
strongroom key allow {imported} --user app
echo data | strongroom --token-file app.token encrypt --key-id {imported} --out of-imported
strongroom key delete-material {imported}"""))
restore, enable = RESTORE_KEY.splitlines()
assert "Do you agree" in on_terminal(f"KEY={imported}; {restore}", "y\n")
sh(with_approvals(f"KEY={imported}; {enable}"))
decrypt_all()
say("deleted material is back")


def schedule():
    return json.loads(sh("strongroom backup schedule show --output json"))


sh(with_approvals("strongroom token create --user leaver --role auditor --token-out leaver.token"))
os.environ["OTHER"] = schedule()["branch"]
for disks in "cp -a data images", "rm -r data; mv images data":
    kill(1, 2, 3)
    sh(disks)
    for number in 1, 2, 3:
        start_node("new", number)
    until("the nodes run", lambda: sh("strongroom status", check=False).count("sealed") >= 3)
    sh(UNSEAL)
    until("the log is copied", lambda: (Path("images").exists() or schedule()["fork"]) and schedule()["restorable_index"])
    if Path("images").exists():
        sh("strongroom lock-out user/leaver")
    encrypt_with_a_new_version()
fails("INVALID_CIPHERTEXT", sh, f"strongroom --token-file app.token decrypt --in {blobs[-2]}")
assert f"└─ branch {schedule()['branch']}" in sh(SHOW_FORK)
sh("strongroom --token-file leaver.token key list")
merged = on_terminal(MERGE, "y\ny\ny\n")
assert f"key {os.environ['KEY']} version" in merged and "by ann" in merged, merged
fails("UNAUTHENTICATED", sh, "strongroom --token-file leaver.token key list")
assert "Other branches have every key version" in on_terminal(CLEAN_UP, "y\n")
decrypt_all()
assert "forked" not in sh("strongroom status; strongroom backup verify $LOCATION")
say("after a rollback, one cluster decrypts the data of both branches")

kill(1, 2, 3)
start_site("new")
asked = on_terminal(f"strongroom --profile operator backup restore $LOCATION --until {before_deletion}", "y\n")
assert "ScheduleKeyDeletion" in asked and "Restore? [y/N]" in asked, asked
say("a point from before the fork is restored")
