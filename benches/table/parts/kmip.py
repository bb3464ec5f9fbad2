"""KMIP, one request at a time, beside PyKMIP's server.

PyKMIP's client needs more time than a node, so this file encodes its three requests itself. The
tags and values are those of KMIP 1.2, section 9.1.
"""

import contextlib
import socket
import ssl
import struct

from .. import cluster as clusters
from .. import machine, peers, timing
from ..cluster import KMIP_OFFSET, Cluster
from ..figures import Beside, Section, Work
from ..machine import Setup

STRUCTURE, INTEGER, ENUMERATION, TEXT = 1, 2, 5, 7
CREATE, LOCATE, GET = 0x01, 0x08, 0x0A
KEY_MATERIAL, RESULT_STATUS, UNIQUE_IDENTIFIER = 0x420043, 0x42007F, 0x420094
ATTRIBUTE_VALUE = 0x42000B


def item(tag: int, kind: int, value: bytes) -> bytes:
    return struct.pack(">II", tag << 8 | kind, len(value)) + value + bytes(-len(value) % 8)


def structure(tag: int, *children: bytes) -> bytes:
    return item(tag, STRUCTURE, b"".join(children))


def number(tag: int, kind: int, value: int) -> bytes:
    return item(tag, kind, struct.pack(">I", value))


def attribute(name: str, value: bytes) -> bytes:
    return structure(0x420008, item(0x42000A, TEXT, name.encode()), value)


def name_attribute(name: str) -> bytes:
    value, is_text = item(0x420055, TEXT, name.encode()), number(0x420054, ENUMERATION, 1)
    return attribute("Name", structure(ATTRIBUTE_VALUE, value, is_text))


def leaves(message: bytes) -> dict[int, bytes]:
    """The values that are no structures, by their tags."""
    found, offset = {}, 0
    while offset < len(message):
        head, length = struct.unpack_from(">II", message, offset)
        offset += 8
        if head & 0xFF != STRUCTURE:
            found[head >> 8] = message[offset : offset + length]
            offset += length + -length % 8
    return found


class Client:
    def __init__(self, cluster: Cluster, port: int) -> None:
        tls = ssl.create_default_context(cafile=cluster.ca)
        tls.load_cert_chain(cluster.folder / "db/client.pem", cluster.folder / "db/client-key.pem")
        machine.wait_for_port(port)
        connection = socket.create_connection(("127.0.0.1", port), machine.PATIENCE_SECONDS)
        self.socket = tls.wrap_socket(connection, server_hostname="127.0.0.1")
        self.responses = self.socket.makefile("rb")
        self.ids: list[bytes] = []

    def close(self) -> None:
        self.responses.close()
        self.socket.close()

    def call(self, operation: int, *payload: bytes) -> dict[int, bytes]:
        version = structure(0x420069, number(0x42006A, INTEGER, 1), number(0x42006B, INTEGER, 2))
        header = structure(0x420077, version, number(0x42000D, INTEGER, 1))
        batch_item = structure(
            0x42000F, number(0x42005C, ENUMERATION, operation), structure(0x420079, *payload)
        )
        self.socket.sendall(structure(0x420078, header, batch_item))
        _, length = struct.unpack(">II", self.responses.read(8))
        response = leaves(self.responses.read(length))
        assert response[RESULT_STATUS] == bytes(4), response
        return response

    def create(self, index: int) -> None:
        symmetric_key, aes, encrypt_and_decrypt = 2, 3, 12
        template = structure(
            0x420091,
            attribute("Cryptographic Algorithm", number(ATTRIBUTE_VALUE, ENUMERATION, aes)),
            attribute("Cryptographic Length", number(ATTRIBUTE_VALUE, INTEGER, 256)),
            attribute(
                "Cryptographic Usage Mask", number(ATTRIBUTE_VALUE, INTEGER, encrypt_and_decrypt)
            ),
            name_attribute(f"table-{index}"),
        )
        response = self.call(CREATE, number(0x420057, ENUMERATION, symmetric_key), template)
        self.ids.append(response[UNIQUE_IDENTIFIER])

    def get(self) -> None:
        assert len(self.call(GET, item(UNIQUE_IDENTIFIER, TEXT, self.ids[0]))[KEY_MATERIAL]) == 32

    def locate(self) -> None:
        assert self.call(LOCATE, name_attribute("table-0"))[UNIQUE_IDENTIFIER] == self.ids[0]


def measure(setup: Setup, section: Section) -> None:
    with clusters.running(setup) as cluster, peers.pykmip(cluster) as their_port:
        cluster.run("kmip create-client db --dir pki --out db")
        with (
            contextlib.closing(Client(cluster, cluster.leader_port() + KMIP_OFFSET)) as ours,
            contextlib.closing(Client(cluster, their_port)) as theirs,
        ):
            for size in setup.sizes(100):
                record, indexes = section.at(size, "objects"), range(len(ours.ids), size)
                times = {
                    "Create": [timing.for_each(indexes, side.create) for side in (ours, theirs)],
                    "Get": timing.in_turns(ours.get, theirs.get),
                    "Locate by a name": timing.in_turns(ours.locate, theirs.locate),
                }
                for feature, (our_ms, their_ms) in times.items():
                    record.time(feature, "KMIP", our_ms, Work.SAME, Beside("PyKMIP", their_ms))
                ms, floor_ms = timing.in_turns(
                    lambda: cluster.count("kmip list", "table-", size),
                    lambda: cluster.run("whoami", "root"),
                )
                floor = Beside("`whoami`", floor_ms)
                record.time("`kmip list`", "command line", ms, Work.LINEAR, floor)
