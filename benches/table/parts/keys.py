"""Managing keys, one call at a time, beside OpenBao's transit engine."""

import dataclasses
import os

from botocore.credentials import Credentials

from .. import cluster as clusters
from .. import machine, peers, timing
from ..cluster import Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup
from ..web import Aws, Endpoint, Vault, b64


def measure(setup: Setup, section: Section) -> None:
    with clusters.running(setup) as cluster, peers.openbao(setup, cluster) as openbao:
        previous = 0
        for size in setup.sizes(200):
            record, numbers = section.at(size, "keys"), range(previous, size)
            many_keys(record, numbers, cluster, openbao.vault)
            command_line(record, setup, cluster, openbao.vault)
            previous = size
        for size in setup.sizes(20):
            many_versions(section.at(size, "versions"), cluster, openbao.vault)
        for size in setup.sizes(40):
            many_grants(section.at(size, "grants"), cluster)
    replicate(setup, section)


def many_keys(record: Recorder, numbers: range, cluster: Cluster, openbao: Vault) -> None:
    """Adds the keys with these numbers, half of them by each interface."""
    aws, vault = cluster.aws(), cluster.vault()

    def create_by_aws(number: int) -> None:
        aws.kms("CreateAlias", AliasName=f"alias/key-{number}", TargetKeyId=aws.create_key())

    def create(side: Vault, some: range) -> float:
        return timing.for_each(some, lambda number: side.transit(f"keys/key-{number}"))

    beside = Beside("OpenBao", create(openbao, numbers))
    record.time("create a key", "transit", create(vault, numbers[::2]), Work.SAME, beside)
    ms = timing.for_each(numbers[1::2], create_by_aws)
    record.time("CreateKey and CreateAlias", "AWS's protocol", ms, Work.SAME, beside)

    def describe_by_aws() -> None:
        assert aws.kms("DescribeKey", KeyId="alias/key-0")["KeyMetadata"]["Enabled"]

    def describe(side: Vault) -> None:
        assert side.transit("keys/key-0", "GET")["latest_version"] == 1

    by_aws, by_transit, theirs = timing.in_turns(
        describe_by_aws, lambda: describe(vault), lambda: describe(openbao)
    )
    record.time("read a key", "transit", by_transit, Work.SAME, Beside("OpenBao", theirs))
    record.time("DescribeKey", "AWS's protocol", by_aws, Work.SAME, Beside("OpenBao", theirs))

    def list_by_aws(operation: str, field: str) -> None:
        assert len(aws.kms_list(operation, field)) == record.size

    def list_names(side: Vault) -> None:
        assert len(side.transit("keys?list=true", "GET")["keys"]) == record.size

    keys, aliases, by_transit, theirs = timing.in_turns(
        lambda: list_by_aws("ListKeys", "Keys"),
        lambda: list_by_aws("ListAliases", "Aliases"),
        lambda: list_names(vault),
        lambda: list_names(openbao),
    )
    beside = Beside("OpenBao", theirs)
    record.time("list the keys", "transit", by_transit, Work.LINEAR, beside)
    record.time("ListKeys, all pages", "AWS's protocol", keys, Work.LINEAR, beside)
    record.time("ListAliases, all pages", "AWS's protocol", aliases, Work.LINEAR, beside)


def command_line(record: Recorder, setup: Setup, cluster: Cluster, openbao: Vault) -> None:
    variables = {
        "BAO_ADDR": openbao.endpoint.url,
        "BAO_CACERT": str(cluster.ca),
        "BAO_TOKEN": openbao.token,
    }

    def bao(line: str, expect: str) -> None:
        assert expect in machine.run([str(setup.bao), *line.split()], cluster.folder, variables)

    last = f"key-{record.size - 1}"
    for feature, ours, our_text, theirs, their_text, work in [
        (
            "`data-key`",
            f"--token-file app.token data-key --key-id alias/{last} --json",
            "plaintext",
            f"write -force transit/datakey/plaintext/{last}",
            "plaintext",
            Work.SAME,
        ),
        ("`key show`", f"key show {last}", "Enabled", f"read transit/keys/{last}", last, Work.SAME),
        ("`key list --all`", "key list --all", last, "list transit/keys", last, Work.LINEAR),
    ]:
        our_ms, their_ms = timing.in_turns(
            lambda: cluster.run(ours, our_text), lambda: bao(theirs, their_text)
        )
        record.time(feature, "command line", our_ms, work, Beside("`bao`", their_ms))


def many_versions(record: Recorder, cluster: Cluster, openbao: Vault) -> None:
    name, plaintext = f"rotated-{record.size}", b64(os.urandom(32))

    def rotate_and_decrypt(side: Vault) -> tuple[float, float]:
        side.transit(f"keys/{name}")
        oldest = side.transit(f"encrypt/{name}", plaintext=plaintext)["ciphertext"]
        rotations = range(record.size - 1)
        rotate_ms = timing.for_each(rotations, lambda _: side.transit(f"keys/{name}/rotate"))
        assert side.transit(f"keys/{name}", "GET")["latest_version"] == record.size

        def decrypt() -> None:
            assert side.transit(f"decrypt/{name}", ciphertext=oldest)["plaintext"] == plaintext

        return rotate_ms, timing.repeated(decrypt)

    features = ["rotate a key", "decrypt with the oldest version"]
    ours, theirs = rotate_and_decrypt(cluster.vault()), rotate_and_decrypt(openbao)
    for feature, our_ms, their_ms in zip(features, ours, theirs):
        record.time(feature, "transit", our_ms, Work.SAME, Beside("OpenBao", their_ms))


def many_grants(record: Recorder, cluster: Cluster) -> None:
    """One user has a grant for each tenant, all on the same key."""
    aws, user = cluster.aws(), f"grantee-{record.size}"
    key = aws.create_key()
    cluster.run(f"user create {user}")
    cluster.run(f"access-key create {user} --token-out {user}.token")
    grantee = cluster.aws(aws.endpoint, f"{user}.token")

    def grant(tenant: int) -> None:
        assert aws.kms(
            "CreateGrant",
            KeyId=key,
            GranteePrincipal=f"arn:aws:iam::000000000000:user/{user}",
            Operations=["GenerateDataKey"],
            Constraints={"EncryptionContextEquals": {"tenant": str(tenant)}},
        )["GrantId"]

    def data_key(caller: Aws) -> None:
        context = {"tenant": str(record.size - 1)}
        request = {"KeyId": key, "KeySpec": "AES_256", "EncryptionContext": context}
        assert caller.kms("GenerateDataKey", **request)["Plaintext"]

    def list_grants() -> None:
        assert len(aws.kms_list("ListGrants", "Grants", KeyId=key)) == record.size

    create_ms = timing.for_each(range(record.size), grant)
    by_grant, by_policy = timing.in_turns(lambda: data_key(grantee), lambda: data_key(aws))
    floor, interface = Beside("a data key by a policy", by_policy), "AWS's protocol"
    record.time("CreateGrant", interface, create_ms, Work.SAME, floor)
    record.time("data key by a grant", interface, by_grant, Work.SAME, floor)
    record.time(
        "ListGrants, all pages", interface, timing.repeated(list_grants), Work.LINEAR, floor
    )


def replicate(setup: Setup, section: Section) -> None:
    """The emulator has a real node for each region, and connects them."""
    port, region = machine.free_ports(), "eu-west-1"
    line = f"dev --emulator --dir emulator --regions {region} --listen 127.0.0.1:{port}"
    with machine.background("emulator", [str(setup.strongroom), *line.split()], setup.folder):
        aws = Aws(Endpoint(port, None), Credentials("test", "test"))
        replica = dataclasses.replace(aws, region=region)
        machine.wait_until("both regions serve", lambda: aws.create_key() and replica.create_key())
        for size in setup.sizes(20):
            key = aws.kms("CreateKey", MultiRegion=True)["KeyMetadata"]["KeyId"]
            for _ in range(size - 1):
                aws.kms("RotateKeyOnDemand", KeyId=key)
            made = aws.kms("GenerateDataKey", KeyId=key, KeySpec="AES_256")

            def decrypts() -> bool:
                decrypted = replica.kms("Decrypt", CiphertextBlob=made["CiphertextBlob"])
                return bool(decrypted["Plaintext"] == made["Plaintext"])

            def replicate_and_decrypt() -> None:
                aws.kms("ReplicateKey", KeyId=key, ReplicaRegion=region)
                machine.wait_until("the replica decrypts", decrypts)

            ms = timing.once(replicate_and_decrypt)
            record = section.at(size, "versions")
            floor = Beside("CreateKey", timing.repeated(aws.create_key))
            record.time("ReplicateKey, until it decrypts", "emulator", ms, Work.LINEAR, floor)
