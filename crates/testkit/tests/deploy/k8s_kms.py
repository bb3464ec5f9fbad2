"""A real API server writes Secrets through the plugin, as docs/kubernetes-secrets.md sets it up."""

import base64
import json
from pathlib import Path

import control_plane
from common import Cluster, blocks, commands, isolate, say, sh, start, until

PAGE = "kubernetes-secrets.md"
isolate()
cluster = Cluster("kms", 7400).form()
Path("kubernetes.toml").write_text(blocks(PAGE, "toml")[0])
Path("encryption.yaml").write_text(blocks(PAGE, "yaml")[0])
sh(f"export {cluster.variables}\n{commands(PAGE)[0]}\nmkdir /run/strongroom-k8s-kms /var/lib/strongroom-k8s-kms")
PLUGIN = f"env {cluster.variables} strongroom k8s-kms --key-id alias/kubernetes --token-file token"
plugin = start("plugin", PLUGIN)
control_plane.etcd()
server = control_plane.api_server()
names = []


def write(name):
    sh(f"kubectl create secret generic {name} --from-literal=word=readable-{name}")
    names.append(name)


def stored(name):
    answer = json.loads(sh(f"etcdctl get /registry/secrets/default/{name} --write-out json"))
    return base64.b64decode(answer["kvs"][0]["value"])


def restart():
    global server
    server.kill()
    server.wait()
    server = control_plane.api_server("--encryption-provider-config encryption.yaml")
    for name in names:
        assert sh(f"kubectl get secret {name} -o jsonpath='{{.data.word}}' | base64 -d") == f"readable-{name}"


def has_key_id(name, end):
    value = stored(name)
    return value.startswith(b"k8s:enc:kms:v2:strongroom:") and b"readable" not in value and end.encode() in value


def key_of(alias):
    return json.loads(cluster.run(f"key describe {alias} --output json"))["key_metadata"]["key_id"]


until("the namespace", lambda: sh("kubectl get namespace default"))
write("before")
assert b"readable-before" in stored("before")
restart()
sh(commands(PAGE)[1])
write("first")
key = key_of("alias/kubernetes")
assert has_key_id("before", f"{key}#1") and has_key_id("first", f"{key}#1")
assert "another process listens" in sh(PLUGIN, check=False) and sh("stat -c %a /run/strongroom-k8s-kms/kms.sock") == "600\n"
say("etcd has only ciphertext")

cluster.run(f"key rotate {key}")
write("second")
until("the API server uses the new version", lambda: sh("kubectl annotate secret second --overwrite at=$RANDOM") and has_key_id("second", f"{key}#2"))
say("a running API server follows the rotation")

cluster.kill(cluster.leader())
plugin.kill()
plugin.wait()
plugin = start("plugin", PLUGIN)
restart()
write("third")
say("all is read back after the leader, the plugin and the API server were killed")

sh(f"export {cluster.variables}; echo '[keys.other]\ntags.for = \"kubernetes\"' | strongroom apply -")
for name, target, end in ("moved", key_of("alias/other"), "#1.1"), ("back", key, "#2.2"):
    cluster.run(f"alias update alias/kubernetes {target}")
    restart()
    write(name)
    assert has_key_id(name, target + end), stored(name)
restart()
say("an alias that moves there and back repeats no key id")

cluster.run(f"key disable {key}")
until("the API server reports the disabled key", lambda: "kms-providers failed" in sh("kubectl get --raw /readyz", check=False))
assert "KEY_DISABLED" in Path("plugin.log").read_text()
