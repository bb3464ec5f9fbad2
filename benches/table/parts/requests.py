"""Requests by HTTP/1.1 under the load of wrk: batches, new connections, the front, and the key
operations that the part `operations` lacks."""

import dataclasses
import json
import os
from collections.abc import Iterator

from botocore.credentials import Credentials

from .. import cluster as clusters
from .. import machine, peers, wrk
from ..cluster import NODES, Cluster
from ..figures import Beside, Section, Work
from ..machine import Setup
from ..peers import OpenBao
from ..web import Aws, Endpoint, Request, Vault, b64
from ..wrk import Load

CONNECTIONS = (8, 80)
# With more, a large part of a second's batches would still be unfinished at its end.
BATCH_CONNECTIONS = 16
MESSAGE_BYTES = (400, 4000)
ROUNDS = 3


def measure(setup: Setup, section: Section) -> None:
    with clusters.running(setup) as cluster:
        with peers.openbao(setup, cluster) as openbao:
            for vault in cluster.vault(), openbao.vault:
                vault.transit("keys/orders")
            batches(setup, section, cluster, openbao)
            new_connections(section, cluster, openbao)
            messages(section, cluster, openbao)
        front(section, cluster)
        other_operations(section, cluster)


def data_key(aws: Aws) -> Load:
    request = aws.kms_request("GenerateDataKey", KeyId="alias/orders", KeySpec="AES_256")
    return Load(aws.endpoint, request, '"Plaintext"')


def batch(vault: Vault, operation: str, items: int) -> Load:
    plaintexts = [{"plaintext": b64(os.urandom(32))} for _ in range(items)]
    results = vault.transit("encrypt/orders", batch_input=plaintexts)["batch_results"]
    ciphertexts = [{"ciphertext": result["ciphertext"]} for result in results]
    results = vault.transit("decrypt/orders", batch_input=ciphertexts)["batch_results"]
    assert [{"plaintext": result["plaintext"]} for result in results] == plaintexts
    inputs = plaintexts if operation == "encrypt" else ciphertexts
    request = vault.request(f"transit/{operation}/orders", batch_input=inputs)
    # A failed item has neither of these texts, or an empty plaintext. 32 bytes end with `=`.
    return Load(vault.endpoint, request, '="' if operation == "decrypt" else '"vault:v1:', items)


def batches(setup: Setup, section: Section, cluster: Cluster, openbao: OpenBao) -> None:
    for operation in "encrypt", "decrypt", "rewrap":
        for items in setup.sizes(25):
            loads = [batch(vault, operation, items) for vault in (cluster.vault(), openbao.vault)]
            ours, theirs = wrk.in_turns(loads, BATCH_CONNECTIONS, ROUNDS)
            beside = Beside("OpenBao", theirs.items_a_second)
            section.at(items, "items").add(
                f"batch of {operation}", "transit", ours.items_a_second, "/s", Work.SAME, beside
            )


def messages(section: Section, cluster: Cluster, openbao: OpenBao) -> None:
    for size in MESSAGE_BYTES:
        aws, plaintext = cluster.aws(), b64(os.urandom(size))
        request = aws.kms_request("Encrypt", KeyId="alias/orders", Plaintext=plaintext)
        loads = [Load(aws.endpoint, request, '"CiphertextBlob"')]
        for vault in cluster.vault(), openbao.vault:
            request = vault.request("transit/encrypt/orders", plaintext=plaintext)
            loads.append(Load(vault.endpoint, request, '"vault:v1:'))
        *ours, theirs = wrk.in_turns(loads, CONNECTIONS[1], rounds=1)
        beside = Beside("OpenBao", theirs.items_a_second)
        for interface, result in zip(["AWS's protocol", "transit"], ours):
            record = section.at(size, "bytes")
            record.add("Encrypt", interface, result.items_a_second, "/s", Work.LINEAR, beside)


def new_connections(section: Section, cluster: Cluster, openbao: OpenBao) -> None:
    def closing(load: Load, servers: list[int]) -> Load:
        headers = load.request.headers | {"Connection": "close"}
        request = dataclasses.replace(load.request, headers=headers)
        return dataclasses.replace(load, request=request, servers=servers)

    request = openbao.vault.request("transit/datakey/plaintext/orders")
    loads = [
        closing(data_key(cluster.aws()), cluster.processes),
        closing(Load(openbao.vault.endpoint, request, '"plaintext"'), openbao.processes),
    ]
    for connections in CONNECTIONS:
        ours, theirs = wrk.in_turns(loads, connections, ROUNDS)
        record, interface = section.at(connections, "in flight"), "AWS's protocol"
        feature, beside = "data key on a new connection", Beside("OpenBao", theirs.items_a_second)
        record.add(feature, interface, ours.items_a_second, "/s", Work.SAME, beside)
        # A handshake costs wrk about as much as a server. This row leaves wrk out.
        feature, beside = "the same, CPU time of the nodes", Beside("OpenBao", theirs.server_cpu_us)
        record.add(feature, interface, ours.server_cpu_us, "µs", Work.SAME, beside)


def front(section: Section, cluster: Cluster) -> None:
    port = machine.free_ports(2)
    cluster.run("tls front --dir pki --name 1 --addresses 127.0.0.1")
    cluster_id = cluster.read("pki/node-1.toml").split()[5].rstrip(".")
    nodes = ",".join(f"127.0.0.1:{cluster.port(node)}" for node in NODES)
    line = (
        f"front --nodes {nodes} --set cluster.id={cluster_id} --set tls.ca=pki/ca.pem"
        " --set tls.certificate=pki/front-1.pem --set tls.key=pki/front-1-key.pem"
        f" --listen-client 127.0.0.1:{port} --listen-monitor 127.0.0.1:{port + 1}"
    )
    with cluster.background("front", line):
        loads = [data_key(cluster.aws(Endpoint(port, cluster.ca))), data_key(cluster.aws())]
        machine.wait_until("the front serves", lambda: loads[0].endpoint.send(loads[0].request))
        for connections in CONNECTIONS:
            through, direct = wrk.in_turns(loads, connections, rounds=1)
            beside = Beside("at the leader", direct.items_a_second)
            section.at(connections, "in flight").add(
                "data key", "front", through.items_a_second, "/s", Work.SAME, beside
            )


def other_operations(section: Section, cluster: Cluster) -> None:
    aws = cluster.aws()
    others = [
        (feature, "AWS's protocol", Load(aws.endpoint, request, expect))
        for feature, request, expect in kms_requests(aws)
    ]
    others.append(("Encrypt", "external key store", external_key_store(cluster)))
    for connections in CONNECTIONS:
        floor = Beside("a data key", wrk.measure(data_key(aws), connections).items_a_second)
        for feature, interface, load in others:
            rate = wrk.measure(load, connections).items_a_second
            section.at(connections, "in flight").add(
                feature, interface, rate, "/s", Work.SAME, floor
            )


def kms_requests(aws: Aws) -> Iterator[tuple[str, Request, str]]:
    """Each feature with its request, and a text that a correct response has."""
    message, orders = b64(os.urandom(32)), "alias/orders"
    blob = aws.kms("Encrypt", KeyId=orders, Plaintext=message)["CiphertextBlob"]
    request = aws.kms_request("ReEncrypt", CiphertextBlob=blob, DestinationKeyId=aws.create_key())
    yield "ReEncrypt", request, '"CiphertextBlob"'

    request = aws.kms_request("GenerateDataKeyPair", KeyId=orders, KeyPairSpec="ECC_NIST_P256")
    yield "data key pair, P-256", request, '"PrivateKeyPlaintext"'
    yield "GenerateRandom", aws.kms_request("GenerateRandom", NumberOfBytes=32), '"Plaintext"'

    key = aws.create_key("ECC_NIST_P256", "SIGN_VERIFY")
    signing = {"KeyId": key, "Message": message, "SigningAlgorithm": "ECDSA_SHA_256"}
    signature = aws.kms("Sign", **signing)["Signature"]
    request = aws.kms_request("Verify", Signature=signature, **signing)
    yield "Verify, P-256", request, '"SignatureValid":true'

    key = aws.create_key("ML_DSA_65", "SIGN_VERIFY")
    request = aws.kms_request(
        "Sign", KeyId=key, Message=message, SigningAlgorithm="ML_DSA_SHAKE_256"
    )
    yield "Sign, ML-DSA-65", request, '"Signature"'

    key = aws.create_key("ECC_NIST_P256", "KEY_AGREEMENT")
    public_key = aws.kms("GetPublicKey", KeyId=key)["PublicKey"]
    request = aws.kms_request(
        "DeriveSharedSecret", KeyId=key, KeyAgreementAlgorithm="ECDH", PublicKey=public_key
    )
    yield "DeriveSharedSecret, P-256", request, '"SharedSecret"'


def external_key_store(cluster: Cluster) -> Load:
    """The request that AWS KMS sends to a cluster that is its external key store."""
    cluster.run("access-key create app --xks-out xks.json")
    credential = json.loads(cluster.read("xks.json"))["XksProxyAuthenticationCredential"]
    credentials = Credentials(credential["AccessKeyId"], credential["RawSecretAccessKey"])
    aws = Aws(cluster.endpoint(), credentials)
    body = {
        "requestMetadata": {"kmsRequestId": "4112f4d6-db54-4af4-ae30-c55a22a8dfae"},
        "plaintext": b64(os.urandom(32)),
        "encryptionAlgorithm": "AES_GCM",
    }
    path = f"/kms/xks/v1/keys/{cluster.aws().create_key()}/encrypt"
    headers = {"Content-Type": "application/json"}
    request = aws.signed("kms-xks-proxy", path, headers, json.dumps(body))
    return Load(aws.endpoint, request, '"authenticationTag"')
