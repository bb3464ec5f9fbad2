"""What the chart renders for the values of platform teams. gitops.py calls these."""

import json
from pathlib import Path

import yaml
from common import sh


class StrictLoader(yaml.SafeLoader):
    def construct_mapping(self, node, deep=False):
        keys = [key.value for key, _ in node.value]
        assert len(keys) == len(set(keys)), f"a key is there twice: {keys}"
        return super().construct_mapping(node, deep)


def render(chart, flags=""):
    """The manifests by `Kind/name`."""
    if "-f " not in flags:
        flags += f" --set {'strongroom.' if chart == 'parent' else ''}apply.cluster.accepted_risks.backups=test"
    manifests = yaml.load_all(sh(f"helm template strongroom {chart} --namespace kms --skip-tests {flags}"), StrictLoader)
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in manifests if it}


def check(chart, old_chart):
    plain = render(chart)
    assert plain == render(chart, "--is-upgrade") and "ttlSecondsAfterFinished" not in json.dumps(plain)
    for name, old in render(old_chart).items():
        if old["kind"] != "Job":
            for field in "selector", "volumeClaimTemplates":
                assert plain[name].get("spec", {}).get(field) == old.get("spec", {}).get(field), name
    assert not [name for name in render(chart, "--set audit.maxAge=9d") if name.startswith("Job/") and name in plain]

    sh(f"mkdir -p parent/charts; cp -rL {chart} parent/charts/")
    dependency = {"name": "strongroom", "version": "*", "condition": "strongroom.enabled"}
    Path("parent/Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}))
    assert len(render("parent", "--set strongroom.enabled=true")) == len(plain)
    assert not render("parent", "--set strongroom.enabled=false") and not render(chart, "--set enabled=false")

    Path("platform.yaml").write_text("""
fullnameOverride: kms
clusterId: 00000000-0000-4000-8000-000000000000
commonLabels: { team: platform, grafana_dashboard: "0" }
commonAnnotations: { owner: platform }
podSecurityContext: { runAsNonRoot: false, seccompProfile: { type: Unconfined } }
certificates: { issuerRef: { name: ca }, hosts: [kms.example.org, 192.0.2.1, "2001:db8::1"] }
backup: { destination: s3://bucket, credentialsSecret: store, caSecret: private-ca }
monitoring: { serviceMonitor: true, rules: true, dashboards: true, labels: { app.kubernetes.io/name: other } }
kmip: { enabled: true, certificateSecret: rsa, service: { type: NodePort, nodePort: 30696 } }
node:
  affinity: { nodeAffinity: {} }
  extraEnv: [{ name: STRONGROOM_CA, valueFrom: { secretKeyRef: { name: later, key: path } } }]
""")
    manifests = render(chart, "-f platform.yaml")
    for name, manifest in manifests.items():
        assert "/kms" in name and manifest["metadata"]["labels"]["team"] == manifest["metadata"]["annotations"]["owner"], name
    node = manifests["StatefulSet/kms"]["spec"]["template"]["spec"]
    assert node["securityContext"]["runAsNonRoot"] is False and set(node["affinity"]) == {"nodeAffinity", "podAntiAffinity"}
    assert ["valueFrom" in it for it in node["containers"][0]["env"] if it["name"] == "STRONGROOM_CA"] == [True]
    certificate = manifests["Certificate/kms-node-1"]["spec"]
    assert certificate["ipAddresses"] == ["192.0.2.1", "2001:db8::1"] and certificate["dnsNames"][-1] == "kms.example.org"
    assert manifests["Service/kms-kmip"]["spec"]["ports"][0]["nodePort"] == 30696
    assert ["private-ca" in json.dumps(it) for name, it in manifests.items() if name.startswith("Job/kms-apply")] == [True]
