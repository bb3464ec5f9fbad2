"""The chart on a real Kubernetes, as docs/deployment/kubernetes.md uses it."""

import base64
import json
import re
from pathlib import Path

import chart_alerts
import chart_certificates
from common import DIST, TOOLS, Aws, Load, blocks, commands, isolate, prometheus_programs, say, sh, until
from helm_release import ONE_MACHINE, WITHOUT_BACKUPS, has_members, hook_logs, kept, kubectl, members, notes, pods, service, start_kubernetes, strongroom, with_holders

PAGE = "deployment/kubernetes.md"
INSTALL, CHECK, UPGRADE, REPLACE = commands(PAGE)
VALUES, POD, NEW_ID = blocks(PAGE, "yaml")
isolate(prometheus_programs)
sh(f"cp {DIST}/strongroom-*.tgz .")
CHART = next(Path().glob("strongroom-*.tgz"))
VALUES = with_holders(VALUES)


def values(more=""):
    Path("values.yaml").write_text(VALUES + ONE_MACHINE + more)


values()
sh(f"helm lint --strict {CHART} -f values.yaml")
for wrong, said in ("replicas=4", "replicas"), ("replica=5", "replica"), ("threshold=4", "threshold"), ("nodeIds.0=4,replicas=5", "two pods"):
    assert said in sh(f"! helm template x {CHART} -f values.yaml --set {wrong} 2>&1")
everything = "monitoring.serviceMonitor=true,monitoring.rules=true,monitoring.dashboards=true,certificates.issuerRef.name=ca"
rendered = sh(f"helm template x {CHART} -f values.yaml --set {everything},clusterId=00000000-0000-4000-8000-000000000000")
assert rendered.count("kind: Certificate\n") == 5 and rendered.count("kind: ServiceMonitor\n") == 2 and rendered.count(".json: ") == 5
Path("rules.yml").write_text(rendered.split("kind: PrometheusRule")[1].split("\nspec:\n")[1].split("\n---")[0])
sh(f"{TOOLS}/prometheus/usr/bin/promtool check rules rules.yml")

chart_alerts.check(CHART, f"{TOOLS}/prometheus/usr/bin/promtool")

start_kubernetes()
sh(INSTALL)
say("helm install has ended")
sh("\n".join(notes("strongroom")) + "\numask 077; age -d -i alice.key -o token administrator-token.age")
has_members([1, 2, 3])
assert "(bob)" in strongroom("share verify --share-file share-bob.age --identity bob.key")
until("the default archive", lambda: "default: archived events are pruned" in strongroom("audit retention show"))
backup = until("a backup", lambda: list(Path("volumes/backups").glob("*.srb")))[0]
sh(f"strongroom backup verify {backup} --share-file share-bob.age --share-file share-carol.age --identity bob.key --identity carol.key")
texts = [base64.b64decode(value) for it in kubectl("get secrets")["items"] for value in it.get("data", {}).values()]
texts += [it.read_bytes() for it in Path("/var/log/pods").rglob("*.log")]
assert not any(b"strongroom-share-" in it or Path("token").read_bytes().strip() in it for it in texts)
secrets = kept()

for holder in "alice", "carol":
    strongroom(f"share verify --share-file share-{holder}.age --identity {holder}.key")
strongroom("doctor accept machines --reason 'this Kubernetes has one machine'")
# A background job must not hold the pipes.
say(sh(CHECK.replace(" &\n", " >forward.log 2>&1 & sleep 3\n") + "kill %1; mv alice.token token"))

sh("kubectl create namespace shop; kubectl -n shop create serviceaccount orders; kubectl -n shop create configmap strongroom-ca --from-file ca.pem")
for name, account, phase in ("orders", "orders", "Succeeded"), ("other", "default", "Failed"):
    pod = POD.replace("{ name: orders,", f"{{ name: {name},").replace("serviceAccountName: orders", f"serviceAccountName: {account}")
    until("the pod is taken", lambda: sh("kubectl apply -f -", input=pod))
    until(f"{name} has {phase}", lambda: kubectl(f"-n shop get pod {name}")["status"]["phase"] == phase)
assert "DENIED" in sh("kubectl -n shop logs other")
session = json.loads(sh("kubectl -n shop logs orders"))
clients = [Aws((service(), 7400), "ca.pem", session, "strongroom.kms.svc") for _ in range(2)]
made = clients[0].call("GenerateDataKey", KeyId="alias/orders", NumberOfBytes=32)
say("a pod logs in with its service account, and another one can't")

with Load(clients, "alias/orders") as load:
    leader = f"strongroom-{members()['leader_id'] - 1}"
    sh(f"kubectl logs --follow {leader} >leader.log & kubectl delete pod {leader}; wait")
    assert "leadership handed over" in Path("leader.log").read_text()
    has_members([1, 2, 3])
    say("the leader's pod was deleted")

    before = pods()
    values("replicas: 5\n")
    sh(UPGRADE)
    has_members([1, 2, 3, 4, 5])
    assert before.items() <= pods().items()
    load.goes_on()
    say("five nodes")

    before = pods()
    del before["strongroom-1"]
    sh("kubectl delete pvc data-strongroom-1 --wait=false; kubectl delete pod strongroom-1")
    until("the pod runs on an empty volume", lambda: "uninitialised" in sh("kubectl exec strongroom-1 -- strongroom status", check=False))
    assert pods() == before
    values(f"replicas: 5\n{NEW_ID}")
    sh(REPLACE)
    has_members([1, 3, 4, 5, 6])
    assert before.items() <= pods().items()
    load.goes_on()
    say("a pod whose volume was lost is replaced")

    before = pods() | pods("front")
    sh("ctr -n k8s.io images tag $(ctr -n k8s.io images list --quiet | grep strongroom:) docker.io/library/strongroom:next")
    values(f"replicas: 5\n{NEW_ID}image: {{ tag: next }}\n")
    sh(UPGRADE)
    has_members([1, 3, 4, 5, 6])
    assert not set(before.values()) & set((pods() | pods("front")).values())
    say("every pod is upgraded")

    old = kubectl("get secret strongroom-nodes")["data"]
    sh("kubectl create job renew --from cronjob/strongroom-renew; kubectl wait job/renew --for condition=Complete --timeout 60s")
    new = kubectl("get secret strongroom-nodes")["data"]
    assert new["node-6.crt"] != old["node-6.crt"] and new["node-6.key"] == old["node-6.key"]
    values("replicas: 5\nimage: { tag: next }\n")
    sh(f"! {UPGRADE}")
    assert "next free one is 7" in hook_logs()
    values(f"{NEW_ID}image: {{ tag: next }}\n")
    sh(UPGRADE)
    has_members([1, 3, 6])
    say("certificates are renewed, a used id is refused, and three nodes remain")

sh("helm uninstall strongroom --wait")
until("the pods are gone", lambda: not kubectl("get pods -l app.kubernetes.io/component=node")["items"])
sh(INSTALL)
assert kept() == secrets
assert Aws((service(), 7400), "ca.pem", session).call("Decrypt", CiphertextBlob=made["CiphertextBlob"])["Plaintext"] == made["Plaintext"]
say("the cluster outlives helm uninstall")

WAIT_FOR_RESTORE, RESUME = [it for it in commands("operations/disaster-recovery.md") if it.startswith("helm")]
cluster_id = json.loads(sh("strongroom backup list volumes/backups --output json"))[0]["cluster"]
strongroom("key rotate alias/orders")
made = Aws((service(), 7400), "ca.pem", session).call("GenerateDataKey", KeyId="alias/orders", NumberOfBytes=32)
sh("helm uninstall strongroom --wait; kubectl delete $(kubectl get pvc -o name | grep /data-)")
sh("kubectl delete $(kubectl get secrets -o name | grep /strongroom- | grep -v unsealer)")
values()
sh(f"CLUSTER_ID={cluster_id}; {WAIT_FOR_RESTORE}")
for number in range(3):
    until("the pods run", lambda: "uninitialised" in sh(f"kubectl exec strongroom-{number} -- strongroom status", check=False))
fetch_ca, restore, *unseals = [line.replace(" -it ", " -i ") for line in notes("strongroom")]
history_id = re.search(r"history id: +(\S+)", sh(f"{fetch_ca}; {restore}"))[1]
for holder in "bob", "carol":
    for unseal in unseals:
        sh(f"age -d -i {holder}.key share-{holder}.age | {unseal}")
has_members([1, 2, 3])
sh("kubectl create secret generic strongroom-token --from-file=token")
sh(UPGRADE)
assert "paused since the restore" in strongroom("backup schedule show")
sh(f"CLUSTER_ID={cluster_id}; HISTORY_ID={history_id}; {RESUME}")
assert "held until it is stored" in strongroom("backup schedule show")
assert Aws((service(), 7400), "ca.pem", session).call("Decrypt", CiphertextBlob=made["CiphertextBlob"])["Plaintext"] == made["Plaintext"]
say("after the loss of volumes and Secrets, the newest key version is restored")

OTHER_KEY = sh("age-keygen -pq -o other.key; age-keygen -y other.key").strip()
sh(f"! {UPGRADE.strip()} --set holders.bob={OTHER_KEY}")
assert "share of bob is for another public key" in hook_logs()
VALUES = VALUES.split("serviceAccounts:")[0]
values()
sh(UPGRADE)
sh(f"umask 077; echo {session['token']} > session")
assert "UNAUTHENTICATED" in sh(f"! strongroom --ca ca.pem --token-file session --address {service()}:7400 whoami 2>&1")
sh("kubectl -n shop delete pod/orders configmap/strongroom-ca; kubectl -n shop create configmap strongroom-ca --from-file ca.pem")
sh("kubectl apply -f -", input=POD)
until("the pod is refused", lambda: "DENIED" in sh("kubectl -n shop logs orders"))
say("a changed key of a holder is refused, and a removed service account is locked out")
sh("helm uninstall strongroom --wait; rm ca.pem")

Path("values.yaml").write_text(ONE_MACHINE)
assert "backup.destination" in sh(f"! helm template manual {CHART} -f values.yaml 2>&1")
Path("values.yaml").write_text(ONE_MACHINE + f"apply: {{ keys: {{ first: {{}} }}, {WITHOUT_BACKUPS} }}\n")
sh(f"helm install manual {CHART} -f values.yaml")
for number in range(3):
    until("the pods run", lambda: "uninitialised" in sh(f"kubectl exec manual-strongroom-{number} -- strongroom status", check=False))
assert not pods()
for line in notes("manual"):
    if line.endswith("unseal"):
        for share in 1, 2:
            sh(f"{line.replace('-it', '-i')} <shares/share-{share}.txt")
    else:
        sh(line.replace(" &", " >forward.log 2>&1 & sleep 3"))
sh(f"helm upgrade manual {CHART} -f values.yaml --wait")
sh("strongroom --ca ca.pem --token-file shares/administrator-token.txt key describe alias/first")
say("without holders, the notes lead through the ceremony")
sh("helm uninstall manual --wait")

chart_certificates.check(CHART)
