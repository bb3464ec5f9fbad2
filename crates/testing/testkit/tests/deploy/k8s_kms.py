"""A real API server writes Secrets through the plugin, as docs/integrations/kubernetes-secrets.md sets it up."""

import base64
import json
from pathlib import Path

import control_plane
from common import Cluster, blocks, commands, isolate, say, sh, start, until

PAGE = "integrations/kubernetes-secrets.md"
isolate()
cluster = Cluster("kms", 7400).form()
Path("kubernetes.toml").write_text(blocks(PAGE, "toml")[0])
Path("encryption.yaml").write_text(blocks(PAGE, "yaml")[0])
sh(f"export {cluster.variables}\n{commands(PAGE)[0]}\nmkdir /run/strongroom-k8s-kms /var/lib/strongroom-k8s-kms")
PLUGIN = f"env {cluster.variables} strongroom k8s-kms --key-id alias/kubernetes --token-file token --listen-monitor 127.0.0.1:7500"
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
STATE = Path("/var/lib/strongroom-k8s-kms/key-id")
ids = [STATE.read_text().strip()]
for name, target in ("moved", key_of("alias/other")), ("back", key):
    cluster.run(f"alias update alias/kubernetes {target}")
    restart()
    write(name)
    ids.append(STATE.read_text().strip())
    assert target in ids[-1] and has_key_id(name, ids[-1]), stored(name)
assert len(set(ids)) == 3, ids
restart()
say("an alias that moves there and back repeats no key id")

sh("cp -p token copied-token")
SECOND = PLUGIN.replace("7500", "7501").replace("file token", "file copied-token")
second = start("second", f"{SECOND} --socket second.sock --state second-id --exit-if-unauthenticated")
until("a new machine is ready", lambda: sh("strongroom health --monitor 127.0.0.1:7501"))
assert Path("second-id").read_text() == STATE.read_text()
say("a new machine reports the same key id")

old = json.loads(cluster.run("access-key list kubernetes --output json"))["access_keys"][0]["access_key_id"]
cluster.run("access-key create kubernetes --token-out new-token && mv new-token token")
cluster.run(f"access-key delete {old}")
sh("strongroom health --monitor 127.0.0.1:7500")
until("the plugin with the old token ends", lambda: sh("strongroom health --monitor 127.0.0.1:7501", check=False) and second.poll() == 1)
say("the plugin takes a new token")

cluster.run(f"key disable {key}")
until("the API server reports the disabled key", lambda: "kms-providers failed" in sh("kubectl get --raw /readyz", check=False))
assert "KEY_DISABLED" in Path("plugin.log").read_text()
until("the port reports it", lambda: "not ready" in sh("strongroom health --monitor 127.0.0.1:7500", check=False))
sh("strongroom health --live --monitor 127.0.0.1:7500")
