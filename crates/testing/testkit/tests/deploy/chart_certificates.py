"""The chart's values for cert-manager. cert-manager does not run here: the test fills the Secrets, from two CAs."""

import json
from pathlib import Path

from common import say, sh
from helm_release import ONE_MACHINE, WITHOUT_BACKUPS, kubectl

CLUSTER_ID = "00000000-0000-4000-8000-000000000000"


def define(kind):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "cert-manager.io", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
    definition = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": f"{plural}.cert-manager.io"}, "spec": spec}
    sh("kubectl apply -f -; kubectl wait crd --all --for condition=Established", input=json.dumps(definition))


def check(chart):
    define("Issuer")
    define("Certificate")
    sh(f"for ca in old new; do strongroom tls init --dir $ca --cluster-id {CLUSTER_ID}; done; strongroom tls front --dir old --name front")
    for name, file in ("node-1", "old/node-1"), ("node-2", "new/node-2"), ("node-3", "new/node-3"), ("front", "old/front-front"), ("operator", "new/operator"):
        sh(f"kubectl create secret generic two-strongroom-{name} --from-file tls.crt={file}.pem,tls.key={file}-key.pem,ca.crt={Path(file).parent}/ca.pem")
    holders = {name: sh(f"age-keygen -y {name}.key").strip() for name in ("alice", "bob")}
    certificates = {"createIssuer": True, "trustedCas": sh("cat old/ca.pem new/ca.pem")}
    Path("two.json").write_text(json.dumps({"clusterId": CLUSTER_ID, "holders": holders, "unsealer": {"generate": True}, "certificates": certificates}))
    Path("values.yaml").write_text(ONE_MACHINE + f"apply: {{ {WITHOUT_BACKUPS} }}\n")
    sh(f"helm install two {chart} -f values.yaml -f two.json --wait; helm test two")
    say("nodes, fronts and jobs under two CAs work together")

    specs = [it["spec"] for it in kubectl("get certificates")["items"]]
    [ca] = [it for it in specs if it.get("isCA")]
    assert len(specs) == 6 and "selfSigned" in kubectl(f"get issuer {ca['issuerRef']['name']}")["spec"]
    for leaf in (it for it in specs if it is not ca):
        assert kubectl(f"get issuer {leaf['issuerRef']['name']}")["spec"]["ca"]["secretName"] == ca["secretName"]
        assert int(ca["renewBefore"].removesuffix("h")) > int(leaf["duration"].removesuffix("h"))
