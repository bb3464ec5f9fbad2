"""Upgrades of the chart that go wrong, an upgrade from the latest release's chart, and a release that only `helm template` manages."""

import json
import sys
from pathlib import Path

from common import DIST, LATEST_RELEASE, ROOT, TOOLS, blocks, isolate, python_packages, say, sh, until
from helm_release import ONE_MACHINE, has_members, hook_logs, kept, kubectl, notes, pods, service, start_kubernetes, strongroom, with_holders

isolate(lambda: python_packages("yaml", "pyyaml"))
sys.path += map(str, TOOLS.glob("yaml/lib/*/site-packages"))
import chart_values  # noqa: E402

CHART = next(DIST.glob("strongroom-*.tgz"))
VERSION = CHART.stem.removeprefix("strongroom-")
FETCH_CA, GROW = blocks("deployment/kubernetes.md", "sh")
[STOP_ALL_PODS] = blocks("operations/upgrades.md", "sh")
UPGRADE = f"helm upgrade strongroom {CHART} --reuse-values"
sh(f"git -C {ROOT} -c safe.directory='*' archive {LATEST_RELEASE} deploy | tar -x; cp -rL deploy/helm/strongroom old")
chart_values.check(CHART, "old")

readme = (ROOT / "deploy/helm/strongroom/README.md").read_text().split("```yaml")[1].split("```")[0]
Path("values.yaml").write_text(with_holders(readme) + ONE_MACHINE + "storage: { className: growing }\n")
start_kubernetes("growing")
sh("kubectl apply -f -", input="""{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "growing"},
    "provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": true}""")


def sync(flags=""):
    """As Argo CD does it: the hooks in their phases, each after deleting the one before."""
    manifests = chart_values.render(CHART, f"-f values.yaml {flags}")
    for phase in "pre", "", "post":
        own = {name: it for name, it in manifests.items() if it["metadata"].get("annotations", {}).get("helm.sh/hook", "").split("-")[0] == phase}
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": list(own.values())})
        if phase:
            sh("kubectl delete --ignore-not-found -f -", input=text)
        sh("kubectl apply --server-side -f -", input=text)
        for job in (name for name in own if name.startswith("Job/")):
            sh(f"kubectl wait {job} --for condition=Complete --timeout 180s")


def seal(ordinal):
    sh(f"strongroom --ca ca.pem --token-file token --address {service(f'strongroom-{ordinal}')}:7400 seal")
    until("the pod is not ready", lambda: f"strongroom-{ordinal}" not in pods())


def unseal(ordinal):
    for holder in "alice", "bob":
        until("the share is taken", lambda: sh(f"age -d -i {holder}.key share-{holder}.age | kubectl exec -i strongroom-{ordinal} -- strongroom unseal"))


def refused(flags, words):
    before = kubectl("get statefulset strongroom")["spec"], kubectl("get configmap strongroom-nodes")["data"]
    sh(f"! {UPGRADE} {flags}")
    assert words in hook_logs(), hook_logs()
    assert before == (kubectl("get statefulset strongroom")["spec"], kubectl("get configmap strongroom-nodes")["data"])


sync("--set-json 'serviceAccounts.roles.shop={\"namespace\": \"a\", \"serviceAccount\": \"b\", \"policies\": []}'")
sync("--set audit.maxSize=")
assert "role shop: end its sessions" in hook_logs() and len(kubectl("get jobs -l strongroom/hook-of")["items"]) == 2
sh("kubectl delete all,configmaps,pdb,networkpolicies,serviceaccounts,roles,rolebindings,secrets,pvc -l app.kubernetes.io/name=strongroom")
say("helm template alone forms a cluster, and closes a removed role")

sh(f"helm install strongroom old -f values.yaml --set image.tag={VERSION},apply.keys.first.rotation_days=365 --wait")
sh("\n".join(notes("strongroom")) + "\numask 077; age -d -i alice.key -o token administrator-token.age")
secrets = kept()
key = strongroom("key describe first")
sh(f"{UPGRADE} --set kmip.enabled=true,console.enabled=true,networkPolicy.operators[0].ipBlock.cidr=10.0.0.0/8 --wait")
has_members([1, 2, 3])
assert kept() == secrets and strongroom("key describe first") == key
sh("helm test strongroom")
say("the latest release's chart is upgraded")

console = "strongroom-console.kms.svc:7400"
assert "Sign in" in sh(f"curl --silent --location --cacert ca.pem --resolve {console}:{service('strongroom-console')} https://{console}/console")
sh(FETCH_CA)
strongroom("kmip create-client db --dir pki")
sh(f"""openssl s_client -connect {service('strongroom-kmip')}:5696 -tls1_2 -cert db/client-and-key.pem -CAfile db/ca.pem \
    -verify_hostname strongroom-kmip.kms.svc -verify_return_error""")
say("the console and KMIP are reached")

before = pods()
sh(f"{UPGRADE} --set node.config.traces.endpoint=https://localhost:4318,node.config.traces.ca=/missing")
until("the last pod fails", lambda: kubectl("get pod strongroom-2")["status"]["containerStatuses"][0]["restartCount"])
sh("helm rollback strongroom --wait")
has_members([1, 2, 3])
assert len(before.items() & pods().items()) == 2
say("a rollout that stops at its first pod is rolled back")

seal(1)
sh("! helm test strongroom")
refused("--set node.config.raft.hartbeat_ms=200", "hartbeat_ms")
refused("--set front.config.limits.nothing=1", "no front could start")
refused("--set podLabels.round=second", "Not ready: strongroom-1")
sh(f"{UPGRADE} --set audit.maxSize=4GiB")
say("beside an unready pod, only an upgrade without restarts passes")

for ordinal in 0, 2:
    seal(ordinal)
sh(f"{UPGRADE} --set podLabels.round=third >upgrade.log 2>&1 &")
until("the last pod is replaced", lambda: kubectl("get pod strongroom-2")["metadata"]["labels"]["round"] == "third")
for ordinal in range(3):
    unseal(ordinal)
sh("kubectl rollout status statefulset/strongroom --timeout 180s")
until("Helm has ended", lambda: "STATUS: deployed" in Path("upgrade.log").read_text())
say("a cluster that is down is upgraded")

before = pods()
sh(f"{STOP_ALL_PODS}\n{UPGRADE} --set podLabels.round=fourth --wait")
has_members([1, 2, 3])
assert not before.items() & pods().items() and strongroom("key describe first")
say("all pods are upgraded at once")

before = pods()
sh(f"{GROW}\n{UPGRADE} --set storage.size=20Gi --wait")
assert pods() == before and kubectl("get pvc data-strongroom-0")["spec"]["resources"]["requests"]["storage"] == "20Gi"
say("the claims grow, and no pod restarts")
