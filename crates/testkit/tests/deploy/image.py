"""The image on a real engine, as docs/containers.md uses it; the bill of materials; the end of the Dockerfile."""

import json
import re
from pathlib import Path

from common import DIST, ROOT, TOOLS, blocks, commands, docker, image_of, isolate, python_packages, say, sh, until

isolate(lambda: python_packages("image-clients", "boto3 'cyclonedx-python-lib[json-validation]'"))
python = TOOLS / "image-clients/bin/python"

bill = next(DIST.glob("*.cdx.json"))
sh(f"{python} -", input=f"""
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
problem = JsonStrictValidator(SchemaVersion.V1_5).validate_str(open("{bill}").read())
assert problem is None, problem
""")
assert {"librocksdb-sys", "aes-gcm", "libc6"} <= {it["name"] for it in json.loads(bill.read_text())["components"]}
say("the bill of materials is valid")

docker()
image = sh("docker images --format '{{.Repository}}:{{.Tag}}'").strip()
Path("keys.toml").write_text(blocks("apply.md", "toml")[1])
page = commands("containers.md")[1]
Path("client.py").write_text("""
import boto3, pathlib
kms, blob = boto3.client("kms"), pathlib.Path("blob")
if not blob.exists():
    blob.write_bytes(kms.encrypt(KeyId="alias/test", Plaintext=b"stored")["CiphertextBlob"])
assert kms.decrypt(CiphertextBlob=blob.read_bytes())["Plaintext"] == b"stored"
""")
strict = "docker run --read-only --cap-drop ALL --security-opt no-new-privileges --ulimit memlock=8388608"


def serves(script):
    sh(f"{script}\nAWS_EC2_METADATA_DISABLED=true timeout 60 {python} client.py")
    until("it is healthy", lambda: sh("docker inspect --format '{{.State.Health.Status}}' kms").strip() == "healthy")
    pid = sh("docker inspect --format '{{.State.Pid}}' kms").strip()
    assert re.search(r"^Uid:\s+65532\s", Path(f"/proc/{pid}/status").read_text(), re.M)
    assert "\nstrongroom_secret_memory_locked 1" in sh(f"nsenter --net --target {pid} curl -s 127.0.0.1:7402/metrics")
    assert "DNS:kms" in sh("openssl s_client -connect 127.0.0.1:7400 | openssl x509 -noout -ext subjectAltName")
    sh("docker stop kms")
    assert sh("docker wait kms").strip() == "0"
    sh("docker rm --volumes kms")


serves(page)
serves(page.replace("docker run", strict))
say("boto3 decrypts the ciphertext of an earlier container, also in one that is read-only")

# The first stage would pull an image, and compile.
sh("docker load --input " + image_of("built:1", "/bin/true", [(DIST / "image", "source/target/dist/image")]))
second = (ROOT / "Dockerfile").read_text().split("FROM scratch")[1]
sh("docker build --tag own:1 -", input=f"FROM built:1 AS build\nFROM scratch{second}")
ours, own = (json.loads(sh(f"docker inspect {it}"))[0]["Config"] for it in (image, "own:1"))
for part in "User", "Entrypoint", "Env", "WorkingDir", "Volumes", "ExposedPorts", "Healthcheck":
    assert ours[part] == own[part], (ours[part], own[part])
serves(page.replace("docker run", strict).replace(image, "own:1"))
say("the Dockerfile's image is the same")
