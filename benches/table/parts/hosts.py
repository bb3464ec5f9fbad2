# mypy: disable-error-code="import-not-found, import-untyped"
"""The programs that run beside applications: for SSH, Kubernetes and disks."""

import base64
import os
import socket
import struct
import sys
from pathlib import Path

import grpc
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from .. import cluster as clusters
from .. import machine, timing
from ..cluster import Cluster
from ..figures import Beside, Section, Work
from ..machine import Setup
from ..web import b64

CHECKOUT = Path(__file__).parents[3]
LUKS_HEADER_BYTES = 20 << 20
APP = "--token-file app.token"
# The messages of the SSH agent's protocol.
SIGN_REQUEST, SIGN_RESPONSE = b"\x0d", b"\x0e"
USERAUTH_REQUEST = b"\x32"


def measure(setup: Setup, section: Section) -> None:
    with clusters.running(setup) as cluster:
        machine.run(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", "local"], cluster.folder)
        ssh_agent(section, cluster)
        ssh_certificates(section, cluster)
        cluster.run("key create --alias secrets")
        kubernetes(section, cluster)
        disks(section, cluster)


def string(content: bytes) -> bytes:
    return struct.pack(">I", len(content)) + content


class AgentClient:
    """Asks an agent for the signature of a login with an Ed25519 key."""

    def __init__(self, path: Path, public_key: str) -> None:
        self.key = base64.b64decode(public_key.split()[1])
        self.socket = socket.socket(socket.AF_UNIX)
        machine.wait_until("the agent listens", lambda: self.socket.connect_ex(str(path)) == 0)
        self.responses = self.socket.makefile("rb")
        # RFC 4252, section 7.
        fields = b"".join(map(string, [b"deploy", b"ssh-connection", b"publickey"]))
        self.login = string(os.urandom(32)) + USERAUTH_REQUEST + fields + b"\x01"
        self.login += string(b"ssh-ed25519") + string(self.key)
        self.signature = self.sign()
        Ed25519PublicKey.from_public_bytes(self.key[-32:]).verify(self.signature, self.login)

    def sign(self) -> bytes:
        no_flags = bytes(4)
        self.socket.sendall(string(SIGN_REQUEST + string(self.key) + string(self.login) + no_flags))
        response = self.responses.read(*struct.unpack(">I", self.responses.read(4)))
        assert response.startswith(SIGN_RESPONSE), response
        return response[-64:]

    def sign_again(self) -> None:
        """Ed25519 is deterministic, so comparing is enough, and is quicker than verifying."""
        assert self.sign() == self.signature


def ssh_agent(section: Section, cluster: Cluster) -> None:
    folder = cluster.folder
    for size in 2, 20:
        names = [f"login-{size}-{number}" for number in range(size)]
        for name in names:
            cluster.run(
                f"key create --alias {name} --spec ECC_NIST_EDWARDS25519 --usage SIGN_VERIFY"
            )
            machine.run(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", name], folder)
        our_socket, their_socket = folder / f"ours-{size}", folder / f"theirs-{size}"
        keys = " ".join(f"--key-id {name}" for name in names)
        with (
            cluster.background("agent", f"{APP} ssh-agent {keys} --socket {our_socket.name}"),
            machine.background("openssh", ["ssh-agent", "-D", "-a", str(their_socket)], folder),
        ):
            add, variables = ["ssh-add", *names], {"SSH_AUTH_SOCK": str(their_socket)}
            machine.wait_until("OpenSSH's agent listens", their_socket.exists)
            machine.run(add, folder, variables)
            ours = AgentClient(our_socket, cluster.run(f"ssh public-key {names[-1]}"))
            theirs = AgentClient(their_socket, cluster.read(f"{names[-1]}.pub"))
            our_ms, their_ms = timing.in_turns(ours.sign_again, theirs.sign_again)
        beside = Beside("OpenSSH's agent", their_ms)
        section.at(size, "keys").time("sign a login", "SSH agent", our_ms, Work.SAME, beside)


def ssh_certificates(section: Section, cluster: Cluster) -> None:
    cluster.run("key create --alias ca --spec ECC_NIST_EDWARDS25519 --usage SIGN_SSH_CERTIFICATES")
    for size in 3, 30:
        names = [f"account-{number}" for number in range(size)]
        principals = " ".join(f"--principal {name}" for name in names)
        ours = f"{APP} ssh sign --key-id ca --in local.pub --out - {principals}"
        theirs = ["ssh-keygen", "-s", "local", "-I", "app", "-n", ",".join(names), "local.pub"]
        our_ms, their_ms = timing.in_turns(
            lambda: cluster.run(ours, "ssh-ed25519-cert-v01@openssh.com"),
            lambda: machine.run(theirs, cluster.folder),
        )
        record, beside = section.at(size, "principals"), Beside("`ssh-keygen -s`", their_ms)
        record.time("`ssh sign`", "command line", our_ms, Work.LINEAR, beside)


def kubernetes(section: Section, cluster: Cluster) -> None:
    # grpc finds a `.proto` file as Python finds a module.
    source = next((CHECKOUT / "crates/clients/kubernetes").glob("**/*.proto"))
    sys.path.append(str(source.parent))
    messages, services = grpc.protos_and_services(source.name)
    line = f"{APP} k8s-kms --key-id alias/secrets --socket kms.sock --state key-id"
    with cluster.background("k8s-kms", line):
        machine.wait_until("the plugin listens", (cluster.folder / "kms.sock").exists)
        # The API server sends this authority, too.
        options = [("grpc.default_authority", "localhost")]
        with grpc.insecure_channel(f"unix://{cluster.folder}/kms.sock", options) as channel:
            plugin, aws = services.KeyManagementServiceStub(channel), cluster.aws()
            machine.wait_until(
                "the plugin serves", lambda: plugin.Status(messages.StatusRequest()).healthz == "ok"
            )
            # The API server's seeds have 32 bytes.
            for size in 32, 320:
                seed = os.urandom(size)

                def by_plugin() -> None:
                    encrypted = plugin.Encrypt(messages.EncryptRequest(plaintext=seed, uid="1"))
                    request = messages.DecryptRequest(
                        ciphertext=encrypted.ciphertext,
                        key_id=encrypted.key_id,
                        annotations=encrypted.annotations,
                        uid="2",
                    )
                    assert plugin.Decrypt(request).plaintext == seed

                def directly() -> None:
                    encrypted = aws.kms("Encrypt", KeyId="alias/secrets", Plaintext=b64(seed))
                    decrypted = aws.kms("Decrypt", CiphertextBlob=encrypted["CiphertextBlob"])
                    assert decrypted["Plaintext"] == b64(seed)

                plugin_ms, direct_ms = timing.in_turns(by_plugin, directly)
                record, floor = section.at(size, "bytes"), Beside("AWS's protocol", direct_ms)
                record.time("Encrypt and Decrypt", "Kubernetes plugin", plugin_ms, Work.SAME, floor)


def disks(section: Section, cluster: Cluster) -> None:
    """Gets the passphrase of a LUKS image, as a boot does. That needs no root."""
    cluster.write("passphrase", "first")
    for size in 2, 20:
        image = f"disk-{size}.img"
        (cluster.folder / image).write_bytes(bytes(LUKS_HEADER_BYTES))
        quick = ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"]
        machine.run(["cryptsetup", "luksFormat", "-q", *quick, image, "passphrase"], cluster.folder)
        context = " ".join(f"--context pair-{number}=value" for number in range(size))
        enroll = f"luks enroll {image} --key-id alias/secrets --unlock-key-file passphrase"
        cluster.run(f"{APP} {enroll} {context}")
        passphrase = cluster.run(f"{APP} luks key {image}")
        cluster.write("enrolled", passphrase)
        test = ["cryptsetup", "open", "--test-passphrase", "--key-file=enrolled", image]
        machine.run(test, cluster.folder)
        ms, floor_ms = timing.in_turns(
            lambda: cluster.run(f"{APP} luks key {image}", passphrase),
            lambda: cluster.run("whoami", "root"),
        )
        record, floor = section.at(size, "context pairs"), Beside("`whoami`", floor_ms)
        record.time("`luks key`", "command line", ms, Work.SAME, floor)
