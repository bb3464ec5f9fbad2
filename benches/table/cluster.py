"""Three nodes of Strongroom with their default settings, set up by the command line."""

import contextlib
import glob
import json
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from botocore.credentials import Credentials

from . import machine
from .machine import Setup
from .web import REGION, Aws, Console, Endpoint, Vault, policy

NODES = (1, 2, 3)
SHARES = "--share-file ceremony/share-1.txt --share-file ceremony/share-2.txt"
# `tls init` gives each node ten ports, and uses the first three.
PORTS_OF_A_NODE = 10
KMIP_OFFSET = 3
FAKETIME = "faketime/libfaketimeMT.so.1"


class Cluster:
    """Its commands run as the administrator. The user `app` may use and manage all keys."""

    def __init__(self, setup: Setup) -> None:
        self.program = str(setup.strongroom)
        self.folder = Path(tempfile.mkdtemp(prefix="cluster-", dir=setup.folder))
        self.ca = self.folder / "pki/ca.pem"
        self.first_port = machine.free_ports(len(NODES) * PORTS_OF_A_NODE)
        self.variables: dict[str, str] = {}
        self.nodes = contextlib.ExitStack()
        self.processes: list[int] = []

    def command(self, line: str) -> list[str]:
        return [self.program, *shlex.split(line)]

    def run(self, line: str, expect: str = "", code: int = 0) -> str:
        output = machine.run(self.command(line), self.folder, self.variables, code)
        assert expect in output, (line, expect, output[-2000:])
        return output

    def json(self, line: str) -> Any:
        return json.loads(self.run(f"{line} --json"))

    def count(self, line: str, text: str, least: int) -> None:
        """Runs a command that must print `text` at least so often."""
        found = self.run(line).count(text)
        assert found >= least, (line, text, found, least)

    def peak_mib(self, line: str) -> float:
        """Runs a command under GNU time. Python's own figure would include Python's memory."""
        command = ["time", "--format=%M", "--output=peak.txt", *self.command(line)]
        machine.run(command, self.folder, self.variables)
        return int(self.read("peak.txt")) / 1024

    def background(self, name: str, line: str) -> contextlib.AbstractContextManager[int]:
        return machine.background(name, self.command(line), self.folder, self.variables)

    def read(self, name: str) -> str:
        return (self.folder / name).read_text().strip()

    def write(self, name: str, text: str) -> None:
        (self.folder / name).write_text(text)

    def port(self, node: int) -> int:
        return self.first_port + (node - 1) * PORTS_OF_A_NODE

    def leader_port(self) -> int:
        lines = self.run("status").splitlines()
        address = next(line.split()[0] for line in lines if "leader" in line.split())
        return int(address.rpartition(":")[2])

    def endpoint(self) -> Endpoint:
        return Endpoint(self.leader_port(), self.ca)

    def aws(self, endpoint: Endpoint | None = None, token_file: str = "app.token") -> Aws:
        access_key, secret = self.read(token_file).split(".")
        return Aws(endpoint or self.endpoint(), Credentials(access_key, secret))

    def vault(self) -> Vault:
        return Vault(self.endpoint(), self.read("app.token"))

    def console(self) -> Console:
        return Console(self.endpoint(), self.read("ceremony/administrator-token.txt"))

    def form(self) -> None:
        settings = ["transit.enabled=true"]
        settings += [f"{section}.directory={self.folder}" for section in ("backup", "feeds")]
        self.run(
            f"tls init --dir pki --write-config --port {self.first_port} --region {REGION} "
            + " ".join(f"--set {shlex.quote(setting)}" for setting in settings)
        )
        self.variables["STRONGROOM_CLIENT_CONFIG"] = "pki/client.toml"
        self.start()
        self.run("--profile operator init --shares 3 --threshold 2 --share-dir ceremony")
        self.variables["STRONGROOM_TOKEN_FILE"] = "ceremony/administrator-token.txt"
        self.unseal()
        self.write("app.json", policy(["kms:*", "iam:*", "sts:*", "ssh:SignCertificate"]))
        self.run("user create app")
        self.run("policy put app app.json")
        self.run("policy attach app --user app")
        self.run("access-key create app --token-out app.token")

    def start(self) -> None:
        self.processes = []
        for node in NODES:
            kmip = f"listen.kmip=127.0.0.1:{self.port(node) + KMIP_OFFSET}"
            line = f"server --config pki/node-{node}.toml --set {kmip}"
            self.processes.append(self.nodes.enter_context(self.background(f"node-{node}", line)))
        for node in NODES:
            machine.wait_for_port(self.port(node))

    def unseal(self) -> None:
        """Returns when every node serves."""
        self.run(f"unseal {SHARES}")
        for node in NODES:
            line = f"key list --limit 1 --json --address 127.0.0.1:{self.port(node)}"
            machine.wait_until(f"node {node} serves", lambda: self.run(line))

    def restart(self, hours_ahead: int = 0) -> None:
        """Kills all nodes. With `hours_ahead`, nodes and commands then get a wrong clock."""
        self.nodes.close()
        if hours_ahead:
            libraries = glob.glob(f"/usr/lib/*/{FAKETIME}") + glob.glob(f"/usr/lib*/{FAKETIME}")
            assert libraries, "install libfaketime"
            self.variables |= {
                "LD_PRELOAD": libraries[0],
                "FAKETIME": f"+{hours_ahead}h",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        self.start()
        self.unseal()

    def erase(self) -> None:
        """Starts all nodes again with empty disks."""
        self.nodes.close()
        for node in NODES:
            shutil.rmtree(self.folder / f"pki/data-{node}")
        self.start()


@contextlib.contextmanager
def running(setup: Setup) -> Iterator[Cluster]:
    cluster = Cluster(setup)
    with cluster.nodes:
        cluster.form()
        yield cluster
