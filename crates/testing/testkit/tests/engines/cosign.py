"""docs/applications/aws-clients/cosign.md as printed, with a registry."""

import hashlib
import json
import os
from pathlib import Path
from urllib.request import Request, urlopen

from recipes import CONTROL, DEADLINE_SECONDS, SECRET, begin, control_is_found, files_with, printed, until

from common import TOOLS, fails, get, say, sh, start, unpack_registry

REGISTRY = "127.0.0.1:5000"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"


def send(method, url, body=b"", kind="application/octet-stream"):
    with urlopen(Request(url, body, {"Content-Type": kind}, method=method), timeout=DEADLINE_SECONDS) as response:
        return response.headers


def build(version):
    """Writes shop.tar, and pushes an image without layers as $IMAGE. The same version gives the same bytes."""
    Path("shop.tar").write_text(f"{SECRET} {version}")
    config = json.dumps({"os": "linux", "config": {"Labels": {"version": version, "note": CONTROL}}}).encode()
    digest = f"sha256:{hashlib.sha256(config).hexdigest()}"
    upload = send("POST", f"http://{REGISTRY}/v2/shop/blobs/uploads/")["Location"]
    send("PUT", f"{upload}&digest={digest}", config)
    descriptor = {"mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest, "size": len(config)}
    manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": descriptor, "layers": []}).encode()
    pushed = send("PUT", f"http://{REGISTRY}/v2/shop/manifests/{version}", manifest, MANIFEST)
    os.environ["IMAGE"] = f"{REGISTRY}/shop@{pushed['Docker-Content-Digest']}"


def each_call(script):
    """A script for each call of cosign, so that one failure does not hide the next call."""
    variables, *calls = script.split("\ncosign ")
    return [f"{variables}\ncosign {it}" for it in calls]


cluster = begin(unpack_registry)
allow, sign, verify, replace_key = printed("applications/aws-clients/cosign.md")
verify_file, verify_image = each_call(verify)
storage = {"filesystem": {"rootdirectory": os.path.abspath("registry")}}
Path("registry.yaml").write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}}))
start("registry", f"{TOOLS}/registry/usr/bin/docker-registry serve registry.yaml")
until("the registry", lambda: get(f"http://{REGISTRY}/v2/_catalog"))

sh(allow)
build("1")
sh(sign)
sh(verify)
sh("cp shop.tar.sig first.sig")
assert len(json.loads(cluster.run("audit list --operation Sign --output json"))["events"]) == 2
build("2")
fails("invalid signature", sh, verify_file)
fails("no signatures found", sh, verify_image)
say("a file and an image are signed, and others don't verify")

sh(replace_key)
cluster.restart()
sh(sign)
sh(verify)
build("1")
sh("cp first.sig shop.tar.sig")
fails("invalid signature", sh, verify_file)
fails("no matching signatures", sh, verify_image)
sh(verify.replace("releases.pub", "releases-1.pub"))
say("after the key is replaced, each release verifies with its own public key")

build("3")
sh(sign)
cluster.run("key disable releases")
for call in each_call(sign):
    fails("DisabledException", sh, call)
sh(verify)
cluster.kill(1)
sh(verify)
cluster.restart()
cluster.run("key enable releases")
build("4")
sh(sign)
sh(verify)
say("a disabled key stops signing until it is enabled, and the saved public key verifies without the cluster")

assert files_with(SECRET) == ["./shop.tar"]
control_is_found("registry/")
say("signing leaves no copy of the file")
