"""Publishes to a registry on this machine, verifies that as docs/start/build-from-source.md says, and installs the chart from there."""

import os
from pathlib import Path

from common import DIST, ROOT, TOOLS, blocks, fails, get, isolate, say, sh, start, unpack_registry, until
from helm_release import ONE_MACHINE, kubectl, start_kubernetes, with_holders

isolate(unpack_registry)
VERSION = next(DIST.glob("strongroom-*.tgz")).stem.removeprefix("strongroom-")
IMAGE = "registry.test:5000/owner/strongroom"
PUBLISH = f"RELEASE_IMAGE={IMAGE.replace('owner', 'Owner')} RELEASE_KEY=cosign.key $STRONGROOM_XTASK publish {DIST}"
VERIFY = f"cd downloads\n{blocks('start/build-from-source.md', 'sh')[0]}"
os.environ |= {"IMAGE": IMAGE, "COSIGN_PASSWORD": "test", "SSL_CERT_FILE": os.path.abspath("registry.pem")}
os.environ["PATH"] += f":{TOOLS}/publishing/bin"

sh("""echo 127.0.0.1 registry.test >>hosts; cosign generate-key-pair
    openssl req -x509 -newkey rsa:2048 -nodes -keyout registry.key -out registry.pem -subj /CN=registry -addext subjectAltName=DNS:registry.test""")
Path("registry.yaml").write_text(f"""version: 0.1
storage: {{ filesystem: {{ rootdirectory: {os.getcwd()}/registry }} }}
http: {{ addr: "127.0.0.1:5000", tls: {{ certificate: registry.pem, key: registry.key }} }}
""")
start("registry", f"{TOOLS}/registry/usr/bin/docker-registry serve registry.yaml")
fails("but the version is", sh, f"RELEASE_TAG=v0.0.1 {PUBLISH}")
assert until("the registry", lambda: get("https://registry.test:5000/v2/_catalog")) == {"repositories": []}

sh(f"RELEASE_TAG=v{VERSION} {PUBLISH}; mv {ROOT}/target/publish downloads; cmp cosign.pub downloads/cosign.pub")
sh(VERIFY)
sh("echo >>downloads/SHA256SUMS; cosign generate-key-pair --output-key-prefix other")
fails("invalid signature", sh, VERIFY)
fails("no matching signatures", sh, f"cosign verify --key other.pub --insecure-ignore-tlog --new-bundle-format=false {IMAGE}:{VERSION}")
say("cosign verifies the release, but no changed file and no other key")

start_kubernetes()
readme = sh(f"helm show readme oci://{IMAGE}/charts/strongroom")
values, script = [readme.split(f"```{kind}")[1].split("```")[0] for kind in ("yaml", "console")]
Path("values.yaml").write_text(with_holders(values) + ONE_MACHINE)
sh(script.replace("$ ", "").replace("CHART", f"oci://{IMAGE}/charts/strongroom"))
assert kubectl("get pod strongroom-0")["spec"]["containers"][0]["image"] == f"{IMAGE}:{VERSION}"
say("the chart and its image are installed from the registry")
