"""Vault's `awskms` seal: docs/applications/aws-clients/openbao.md as printed, with the changes that the page names for Vault."""

import json
import os
import re
from pathlib import Path

from sandbox import PATIENCE_SECONDS, blocks, fails, run, sh, strongroom, until

PAGE = "applications/aws-clients/openbao.md"
CREATE, FIRST_START = (re.sub(r"\bbao\b", "vault", it).replace("BAO_", "VAULT_") for it in blocks(PAGE, "sh"))
VARIABLES = FIRST_START.partition("mkdir")[0]
SERVER = re.search(r"^vault server .*&$", FIRST_START, re.M)[0]
LOG = Path("vault.log")
os.environ["VAULT_CLIENT_TIMEOUT"] = str(PATIENCE_SECONDS)


def vault(line):
    return sh(f"{VARIABLES}vault {line}")


def status():
    # The exit code is 2 while it is sealed.
    return json.loads(vault("status -format=json || [ $? = 2 ]"))


def stop():
    pid = Path("vault.pid").read_text().strip()
    sh(f"kill {pid}")
    until("Vault has ended", lambda: not Path("/proc", pid).exists(), PATIENCE_SECONDS)


def restart():
    stop()
    LOG.unlink()
    sh(f"{VARIABLES}{SERVER} echo $! >vault.pid")


def serves_the_secret():
    assert until("Vault serves", lambda: vault("read -field=text cubbyhole/letter"), PATIENCE_SECONDS) == "hello"


def change_key(verb):
    key = strongroom("key describe alias/openbao")["key_metadata"]["key_id"]
    strongroom(f"key {verb} {key}")


def it_is_initialised_with_the_printed_rights():
    sh(CREATE)
    Path("vault.hcl").write_text(blocks(PAGE, "hcl")[0])
    fails("disable_mlock", vault, "server -config vault.hcl")
    sh("echo 'disable_mlock = true' >>vault.hcl")
    said = sh(f"{FIRST_START}echo $! >vault.pid")
    os.environ["VAULT_TOKEN"] = re.search(r"Initial Root Token: (\S+)", said)[1]
    state = status()
    print("Vault", state["version"])
    assert state["version"].startswith("2.") and state["type"] == "awskms" and not state["sealed"], state
    until("Vault leads", lambda: vault("write cubbyhole/letter text=hello"), PATIENCE_SECONDS)


def it_unseals_after_a_restart():
    restart()
    serves_the_secret()


def it_unseals_after_a_rotation():
    change_key("rotate")
    assert strongroom("key describe alias/openbao")["key_metadata"]["current_version"] == 2
    restart()
    serves_the_secret()


def a_disabled_key_does_not_seal_a_running_server():
    change_key("disable")
    serves_the_secret()


def it_stays_sealed_while_the_key_is_disabled():
    restart()
    until("two attempts are refused", lambda: LOG.read_text().count("decrypting data encryption key: DisabledException") >= 2, PATIENCE_SECONDS)
    assert until("Vault listens", status, PATIENCE_SECONDS)["sealed"]
    fails("Vault is sealed", vault, "read cubbyhole/letter")


def it_unseals_itself_once_the_key_is_enabled():
    change_key("enable")
    serves_the_secret()


def it_exits_without_the_ca():
    stop()
    fails("certificate signed by unknown authority", sh, f"{VARIABLES}unset AWS_CA_BUNDLE; vault server -config vault.hcl")


run(
    it_is_initialised_with_the_printed_rights,
    it_unseals_after_a_restart,
    it_unseals_after_a_rotation,
    a_disabled_key_does_not_seal_a_running_server,
    it_stays_sealed_while_the_key_is_disabled,
    it_unseals_itself_once_the_key_is_enabled,
    it_exits_without_the_ca,
    tools=["vault/bin/vault"],
)
