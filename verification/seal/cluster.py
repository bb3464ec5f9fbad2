"""Three real nodes with TLS on loopback. It needs a network namespace of its own."""

import hashlib
import hmac
import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from spin import Failure

NODES = (1, 2, 3)
PATIENCE_SECONDS = 60
CLIENT, PEER, MONITOR = 0, 1, 2
# Each node runs in a group of its own, by which nftables knows its connections.
GROUP = 7400


def port(node: int, listener: int) -> int:
    return 7390 + 10 * node + listener


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain until {what}")
        time.sleep(0.05)


class Cluster:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.program = os.environ["TEST_PROGRAM"]
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.cut_off: set[int] = set()
        self.pipes: dict[int, int] = {}

    def configure(self) -> None:
        self.folder.mkdir()
        self.ask([], "tls init --dir . --write-config")
        (self.folder / "unseal.key").write_text(secrets.token_hex(32))
        for node in NODES:
            shutil.copy(self.folder / "unseal.key", self.key_file(node))
            with (self.folder / f"node-{node}.toml").open("a") as file:
                file.write(f"[[unsealers]]\nname = 'file'\nkey_file = 'unseal-{node}.key'\n")

    def run(self, nodes: Iterable[int], line: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of an operator who has the addresses of these nodes."""
        environment = {
            "HOME": str(self.folder),
            "STRONGROOM_ADDRESS": ",".join(f"127.0.0.1:{port(it, CLIENT)}" for it in nodes),
            "STRONGROOM_CA": "ca.pem",
            "STRONGROOM_CERT": "operator.pem",
            "STRONGROOM_KEY": "operator-key.pem",
            "STRONGROOM_OUTPUT": "json",
            "STRONGROOM_TIMEOUT": "30",
        }
        words = [self.program, *line.split()]
        return subprocess.run(
            words, cwd=self.folder, env=environment, input="", capture_output=True, text=True
        )

    def ask(self, nodes: Iterable[int], line: str) -> Any:
        """The same, with the result. Raises `CalledProcessError` if it fails."""
        done = self.run(nodes, line)
        done.check_returncode()
        # With several shares there is a result for each.
        return json.loads(done.stdout[done.stdout.rfind("\n{") + 1 :] or "null")

    def start(self, *nodes: int) -> None:
        for node in nodes:
            with (self.folder / f"node-{node}.log").open("a") as log:
                words = [self.program, "server", "--config", f"node-{node}.toml"]
                self.running[node] = subprocess.Popen(
                    words, cwd=self.folder, env={}, stdout=log, stderr=log, group=GROUP + node
                )
        until("the nodes listen", lambda: all(map(self.monitor, nodes)))

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.running[node].kill()
        for node in nodes:
            self.running.pop(node).wait()

    def close(self) -> None:
        self.kill(*self.running)
        self.isolate(set())

    def isolate(self, nodes: set[int]) -> None:
        """From now on exactly these reach no other member. Callers still reach them."""
        self.cut_off = nodes
        rules = [
            f"meta skgid {GROUP + source} tcp dport {port(target, PEER)} reject with tcp reset;"
            for source in NODES
            for target in NODES
            if nodes & {source, target}
        ]
        chain = f"chain out {{ type filter hook output priority 0; {' '.join(rules)} }}"
        script = f"table ip links\ndelete table ip links\ntable ip links {{ {chain}\n}}\n"
        subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)

    def data(self, node: int) -> Path:
        return self.folder / f"data-{node}"

    def key_file(self, node: int) -> Path:
        return self.folder / f"unseal-{node}.key"

    def stall_unsealer(self, node: int) -> None:
        """Reading its key file hangs from now on."""
        self.key_file(node).unlink()
        os.mkfifo(self.key_file(node))

    def waits_for_unsealer(self, node: int) -> bool:
        if node not in self.pipes and self.key_file(node).is_fifo():
            # This fails while the pipe has no reader.
            with suppress(OSError):
                self.pipes[node] = os.open(self.key_file(node), os.O_WRONLY | os.O_NONBLOCK)
        return node in self.pipes

    def resume_unsealer(self, node: int) -> None:
        self.key_file(node).unlink()
        shutil.copy(self.folder / "unseal.key", self.key_file(node))
        if node in self.pipes:
            with open(self.pipes.pop(node), "wb") as pipe:
                pipe.write(self.key_file(node).read_bytes())

    def monitor(self, node: int) -> Any:
        """Its `/status`, or `None`."""
        with closing(http.client.HTTPConnection("127.0.0.1", port(node, MONITOR), 10)) as link:
            try:
                link.request("GET", "/status")
                return json.load(link.getresponse())
            except (OSError, ValueError):
                return None

    def is_formed(self, node: int) -> bool:
        shown = self.monitor(node)
        return bool(shown and shown["seal"]["seal_epoch"])

    def create_key(self, node: int, token_file: str) -> None:
        """Creates what `uses_keys` needs."""
        as_administrator = f"--token-file {token_file}"
        self.ask([node], f"key create --alias probe {as_administrator}")
        self.ask([node], f"user create probe {as_administrator}")
        self.ask([node], f"policy attach strongroom/KeyUser --user probe {as_administrator}")
        access_key = self.ask([node], f"access-key create probe {as_administrator}")
        (self.folder / "probe.json").write_text(json.dumps(access_key))

    def has_key(self) -> bool:
        return (self.folder / "probe.json").exists()

    def uses_keys(self, node: int, seconds: float) -> bool:
        """Whether it returns a data key within this time."""
        if not self.has_key():
            return False
        tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
        host = f"127.0.0.1:{port(node, CLIENT)}"
        body = json.dumps({"KeyId": "alias/probe", "KeySpec": "AES_256"})
        headers = signed(host, body, json.loads((self.folder / "probe.json").read_text()))
        with closing(http.client.HTTPSConnection(host, timeout=seconds, context=tls)) as link:
            try:
                link.request("POST", "/", body, headers)
                return "Plaintext" in json.load(link.getresponse())
            except TimeoutError:
                return False


def signed(host: str, body: str, access_key: dict[str, str]) -> dict[str, str]:
    """The headers of `GenerateDataKey` in the protocol of AWS, which saves starting a program."""

    def digest(text: str) -> str:
        return hashlib.sha256(text.encode()).hexdigest()

    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/local/kms/aws4_request"
    headers = {
        "content-type": "application/x-amz-json-1.1",
        "host": host,
        "x-amz-date": now,
        "x-amz-target": "TrentService.GenerateDataKey",
    }
    names = ";".join(headers)
    request = ["POST", "/", "", *map(":".join, headers.items()), "", names, digest(body)]
    statement = "\n".join(["AWS4-HMAC-SHA256", now, scope, digest("\n".join(request))])
    mac = f"AWS4{access_key['secret_access_key']}".encode()
    for part in [*scope.split("/"), statement]:
        mac = hmac.digest(mac, part.encode(), "sha256")
    proof = f"{access_key['access_key_id']}/{scope}, SignedHeaders={names}, Signature={mac.hex()}"
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 Credential={proof}"}
