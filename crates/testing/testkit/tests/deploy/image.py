"""The image on a real engine, as docs/deployment/containers.md and docs/applications/emulator.md use it; the bill of materials; the end of the Dockerfile."""

import json
import os
import re
from pathlib import Path

from common import DIST, ROOT, TOOLS, blocks, commands, docker, fails, image_of, isolate, python_packages, say, sh, until

EMULATOR_PAGE = "applications/emulator.md"
APPLICATION = ROOT / "crates/testing/testkit/tests/emulator/application"
PACKAGES = "boto3==1.45.16 cryptography==51.0.1 pytest==9.2.0 PyYAML==6.0.5 testcontainers==4.16.0 'cyclonedx-python-lib[json-validation]'"

isolate(lambda: python_packages("image-users", PACKAGES))
python = TOOLS / "image-users/bin/python"
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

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
Path("keys.toml").write_text(blocks("deployment/apply.md", "toml")[1])
page = commands("deployment/containers.md")[1]
Path("client.py").write_text("""
import boto3, pathlib
kms, blob = boto3.client("kms"), pathlib.Path("blob")
if not blob.exists():
    blob.write_bytes(kms.encrypt(KeyId="alias/test", Plaintext=b"stored")["CiphertextBlob"])
assert kms.decrypt(CiphertextBlob=blob.read_bytes())["Plaintext"] == b"stored"
""")
strict = "docker run --read-only --cap-drop ALL --security-opt no-new-privileges --ulimit memlock=8388608"


def wait_until_healthy(name):
    until(f"{name} is healthy", lambda: sh(f"docker inspect --format '{{{{.State.Health.Status}}}}' {name}").strip() == "healthy")


def serves(script):
    sh(f"{script}\ntimeout 60 {python} client.py")
    wait_until_healthy("kms")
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


def printed(kind, words):
    return re.sub(r"^\$ ", "", next(it for it in blocks(EMULATOR_PAGE, kind) if words in it), flags=re.M)


def suite_passes(before=""):
    said = sh(f"AWS_MAX_ATTEMPTS=1 {before} {python} -m pytest --quiet --tb=short application")
    assert re.search(r"^\d+ passed", said, re.M) and "skipped" not in said, said


def without_the_variable_no_server_starts():
    for flags in "", "--env STRONGROOM_DEV_EMULATOR=0":
        fails("set STRONGROOM_DEV_EMULATOR=1", sh, f"docker run --rm {flags} {image}")


def the_suite_passes_with_compose():
    Path("compose.yaml").write_text(printed("yaml", "localstack:"))
    os.environ["COMPOSE_PROJECT_NAME"] = "shop"
    sh(printed("console", "compose up"))
    suite_passes()
    sh(printed("console", "compose exec"))
    assert any("kms:Sign" in it["Action"] for it in json.loads(Path("policy.json").read_text())["Statement"])
    sh("docker load --input " + image_of("curl:1", "/usr/bin/curl"))
    sh("docker run --rm --network shop_default curl:1 --fail --request POST http://localstack:4566/_localstack/state/reset")
    fails("no allowed request", sh, printed("console", "compose exec"))
    sh("docker compose down --volumes")


def the_suite_passes_with_the_service_of_the_workflow():
    """GitHub's runner is not run. Like it, this starts the service without a command, and waits for its health."""
    to_json = f"{python} -c 'import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.stdin)))'"
    job = json.loads(sh(to_json, input=printed("yaml", "jobs:")))["jobs"]["test"]
    service = job["services"]["aws"]
    assert service["image"].endswith(f"/{image}")
    flags = [f"--publish {it}" for it in service["ports"]] + [f"--env {name}={value}" for name, value in service["env"].items()]
    sh(f"docker run --detach --name aws {' '.join(flags)} {image}")
    wait_until_healthy("aws")
    suite_passes(" ".join(f"{name}={value}" for name, value in job["env"].items()))
    sh("docker rm --force --volumes aws")


def a_seeded_emulator_restarts_in_a_read_only_container():
    Path("seed.toml").write_text(printed("toml", "[keys."))
    seed = "--volume $PWD/seed.toml:/seed.toml:ro --env STRONGROOM_DEV_APPLY=/seed.toml"
    sh(f"{strict} --detach --name aws --env STRONGROOM_DEV_EMULATOR=1 {seed} {image}")
    for _ in range(2):
        sh("docker start aws")
        wait_until_healthy("aws")
        sh("docker exec --env STRONGROOM_CLIENT_CONFIG=dev/us-east-1/client.toml aws strongroom key describe alias/payroll")
        assert sh("docker stop aws; docker wait aws").split() == ["aws", "0"]
    sh("docker rm --volumes aws")


def the_suite_passes_with_testcontainers():
    Path("application/conftest.py").write_text(printed("python", "testcontainers"))
    # The image of its reaper can't be pulled here. The socket is in this test's own /run.
    suite_passes("TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CONNECTION_MODE=docker_host DOCKER_HOST=unix:///run/docker.sock")
    assert sh("docker ps --all --quiet") == ""


sh(f"cp --recursive {APPLICATION} .")
for step in (
    without_the_variable_no_server_starts,
    the_suite_passes_with_compose,
    the_suite_passes_with_the_service_of_the_workflow,
    a_seeded_emulator_restarts_in_a_read_only_container,
    the_suite_passes_with_testcontainers,
):
    step()
    say(step.__name__.replace("_", " "))
