"""Looks at the release `strongroom` on the Kubernetes of control_plane.py."""

import json
import re

import control_plane
from common import on_failure, say, sh, until

WITHOUT_BACKUPS = "cluster: { accepted_risks: { backups: a test } }"
ONE_MACHINE = "node: { antiAffinity: preferred, resources: { requests: { cpu: 10m } } }\n"


def start_kubernetes(storage_class=""):
    control_plane.etcd()
    control_plane.api_server()
    control_plane.machine()
    on_failure("kubectl get pods,jobs,pvc -A; kubectl get events | tail -30; for it in $(kubectl get pods -o name); do echo $it; kubectl logs --tail 40 $it; done")
    for number in range(18):
        control_plane.volume(f"data-{number}", kind=storage_class)
    control_plane.volume("backups", "ReadWriteMany", "shared")
    sh("mount -t tmpfs -o size=2g,mode=777 none volumes/backups")
    sh("kubectl create namespace kms; kubectl label namespace kms pod-security.kubernetes.io/enforce=restricted; kubectl config set-context test --namespace kms")
    sh("kubectl apply -f -", input="""{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"storageClassName": "shared", "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}}""")
    say("Kubernetes runs")


def with_holders(values):
    """Fills in the keys of three new holders."""
    for holder in "alice", "bob", "carol":
        values = values.replace("age1…", sh(f"age-keygen -pq -o {holder}.key; age-keygen -y {holder}.key").strip(), 1)
    return values


def hook_logs():
    return sh("for job in $(kubectl get jobs -l strongroom/hook-of=strongroom -o name); do kubectl logs $job; done")


def kubectl(line):
    return json.loads(sh(f"kubectl {line} -o json"))


def pods(component="node"):
    """The ready ones, with their ids."""
    found = kubectl(f"get pods -l app.kubernetes.io/component={component}")["items"]
    ready = [it for it in found if any(c["type"] == "Ready" and c["status"] == "True" for c in it["status"].get("conditions", []))]
    return {it["metadata"]["name"]: it["metadata"]["uid"] for it in ready if "deletionTimestamp" not in it["metadata"]}


def service(name="strongroom"):
    return kubectl(f"get service {name}")["spec"]["clusterIP"]


def strongroom(line):
    return sh(f"strongroom --ca ca.pem --token-file token --address {service('strongroom-0')}:7400 {line}")


def members():
    return json.loads(strongroom("cluster members --output json"))


def has_members(ids):
    def look():
        voters = [it["node_id"] for it in members()["members"] if it["voter"] and it["state"] == "unsealed"]
        return voters == ids and len(members()["members"]) == len(pods()) == len(ids)

    until(f"the members {ids}", look, 180)


def kept():
    return {it: kubectl(f"get secret strongroom-{it}")["data"] for it in ("ca", "shares", "unsealer", "token")}


def notes(release):
    return re.findall(r"^  (\S.*)", sh(f"helm get notes {release}"), re.M)
