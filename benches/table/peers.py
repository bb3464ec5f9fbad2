"""The servers that Strongroom is compared with."""

import contextlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass

from botocore.credentials import Credentials

from . import machine
from .cluster import NODES, Cluster
from .machine import Setup
from .web import Aws, Endpoint, Vault

OPENBAO_POLICY = 'path "transit/*" { capabilities = ["create", "read", "update", "list"] }'


@dataclass(frozen=True)
class OpenBao:
    # At the active node, with a token whose policy allows the transit engine.
    vault: Vault
    processes: list[int]


@contextlib.contextmanager
def openbao(setup: Setup, cluster: Cluster) -> Iterator[OpenBao]:
    """Three nodes with TLS, raft storage and a file audit device. They borrow our certificates."""
    first_port = machine.free_ports(2 * len(NODES))
    ports = [first_port + 2 * index for index in range(len(NODES))]
    with contextlib.ExitStack() as servers:
        processes = []
        for node, port in zip(NODES, ports):
            name = f"openbao-{node}"
            (cluster.folder / name).mkdir()
            cluster.write(f"{name}.hcl", openbao_settings(node, port, first_port))
            command = [str(setup.bao), "server", f"-config={name}.hcl"]
            processes.append(
                servers.enter_context(machine.background(name, command, cluster.folder))
            )
        nodes = [Vault(Endpoint(port, cluster.ca), "") for port in ports]
        vault = form_openbao(nodes)
        assert "auth/token/create" in cluster.read("openbao-1/audit.log"), "OpenBao does not audit"
        yield OpenBao(vault, processes)


def openbao_settings(node: int, port: int, first_port: int) -> str:
    leader = f'leader_api_addr = "https://127.0.0.1:{first_port}"'
    join = f'retry_join {{ {leader}, leader_ca_cert_file = "pki/ca.pem" }}'
    return f"""
        api_addr = "https://127.0.0.1:{port}"
        cluster_addr = "https://127.0.0.1:{port + 1}"
        listener "tcp" {{
            address = "127.0.0.1:{port}"
            tls_cert_file = "pki/node-{node}.pem"
            tls_key_file = "pki/node-{node}-key.pem"
        }}
        storage "raft" {{
            path = "openbao-{node}"
            node_id = "{node}"
            {"" if port == first_port else join}
        }}
        audit "file" "file" {{
            options {{ file_path = "openbao-{node}/audit.log" }}
        }}
    """


def form_openbao(nodes: list[Vault]) -> Vault:
    machine.wait_until("OpenBao listens", lambda: nodes[0].call("sys/init", "GET"))
    secrets = nodes[0].call("sys/init", secret_shares=1, secret_threshold=1)
    for node in nodes:

        def is_unsealed() -> bool:
            node.call("sys/unseal", key=secrets["keys"][0])
            return not node.call("sys/seal-status", "GET")["sealed"]

        machine.wait_until("OpenBao is unsealed", is_unsealed)
    root = Vault(nodes[0].endpoint, secrets["root_token"])

    def all_vote() -> bool:
        servers = root.call("sys/storage/raft/configuration", "GET")["data"]["config"]["servers"]
        return sum(server["voter"] for server in servers) == len(nodes)

    machine.wait_until("OpenBao has three voters", all_vote)
    assert root.call("sys/leader", "GET")["is_self"]
    root.call("sys/mounts/transit", type="transit")
    root.call("sys/policies/acl/app", policy=OPENBAO_POLICY)
    token = root.call("auth/token/create", policies=["app"])["auth"]["client_token"]
    return Vault(root.endpoint, token)


@contextlib.contextmanager
def moto(setup: Setup) -> Iterator[Aws]:
    """It keeps everything in memory, has no TLS, and checks no signature."""
    port = machine.free_ports()
    command = [sys.executable, "-m", "moto.server", "--host=127.0.0.1", f"--port={port}"]
    with machine.background("moto", command, setup.folder):
        machine.wait_for_port(port)
        yield Aws(Endpoint(port, None), Credentials("test", "test"))


@contextlib.contextmanager
def pykmip(cluster: Cluster) -> Iterator[int]:
    """One server with mutual TLS and SQLite. Yields its port."""
    port, folder = machine.free_ports(), cluster.folder / "pykmip"
    (folder / "policies").mkdir(parents=True)
    settings = {
        "hostname": "127.0.0.1",
        "port": port,
        "certificate_path": cluster.folder / "pki/node-1.pem",
        "key_path": cluster.folder / "pki/node-1-key.pem",
        "ca_path": cluster.ca,
        "auth_suite": "TLS1.2",
        "policy_path": folder / "policies",
        "database_path": folder / "objects.db",
    }
    lines = [f"{name}={value}\n" for name, value in settings.items()]
    (folder / "server.conf").write_text("".join(["[server]\n", *lines]))
    start = "from kmip.services.server.server import main; main()"
    command = [sys.executable, "-c", start, "-f", "server.conf", "-l", str(folder / "server.log")]
    with machine.background("pykmip", command, folder):
        yield port
