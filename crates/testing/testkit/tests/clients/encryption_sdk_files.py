"""AWS Encryption SDK and `strongroom file`: each reads what the other wrote."""

import base64
import json
import os
import subprocess

from aws_encryption_sdk import Algorithm, CommitmentPolicy, EncryptionSDKClient
from aws_encryption_sdk.identifiers import EncryptionKeyType, WrappingAlgorithm
from aws_encryption_sdk.internal.crypto.wrapping_keys import WrappingKey
from aws_encryption_sdk.key_providers.kms import MRKAwareStrictAwsKmsMasterKeyProvider
from aws_encryption_sdk.key_providers.raw import RawMasterKey

from common import create_key, kms
from encryption_sdk import strict

CONTEXT = {"tenant": "a", "größe": "十"}
PAIRS = [f"--context={key}={value}" for key, value in CONTEXT.items()]
TEXT = b"a long message " * 1024
# Bytes of a frame that `strongroom file` writes.
FRAME = 128 * 1024

SDK = EncryptionSDKClient()
OLD_SDK = EncryptionSDKClient(commitment_policy=CommitmentPolicy.FORBID_ENCRYPT_ALLOW_DECRYPT)


def file(source, *arguments, refused=None):
    """The output of `strongroom file`. It must succeed, or be refused with these words."""
    environment = {
        "STRONGROOM_ADDRESS": os.environ["AWS_ENDPOINT_URL_KMS"].split("/")[2],
        "STRONGROOM_CA": os.environ["AWS_CA_BUNDLE"],
        "STRONGROOM_TOKEN": "{AWS_ACCESS_KEY_ID}.{AWS_SECRET_ACCESS_KEY}".format_map(os.environ),
    }
    command = [os.environ["TEST_PROGRAM"], "file", *arguments]
    run = subprocess.run(command, input=source, env=environment, capture_output=True, check=False)
    told = run.stderr.decode()
    assert run.returncode == (1 if refused else 0), (arguments, told)
    assert not refused or (refused in told and not run.stdout), (arguments, told)
    return run.stdout


def written_by_the_sdk(provider):
    assert len(Algorithm) == 11, "the SDK has a new suite"
    for suite in Algorithm:
        client, flags = (SDK, []) if suite.is_committing() else (OLD_SDK, ["--allow-uncommitted"])
        # With a short last frame, with a full one, and as one block.
        for frame_length, context, pairs in [(4096, CONTEXT, PAIRS), (1024, {}, []), (0, {}, [])]:
            message, _ = client.encrypt(
                source=TEXT,
                key_provider=provider,
                encryption_context=context,
                algorithm=suite,
                frame_length=frame_length,
            )
            assert file(message, "decrypt", *flags, *pairs) == TEXT, (suite, frame_length)
        changed = message[:-1] + bytes([message[-1] ^ 1])
        file(changed, "decrypt", *flags, refused="signature" if suite.is_signing() else "damaged")
        if flags:
            file(message, "decrypt", refused="use --allow-uncommitted")
    file(message, "decrypt", *flags, "--max-frame-bytes=9", refused=f"-bytes {len(TEXT)}")
    assert file(SDK.encrypt(source=b"", key_provider=provider)[0], "decrypt") == b""


def read_by_the_sdk(keys, providers):
    encrypt = ["encrypt", "--format=aws-esdk", "--in=/dev/stdin", *(f"--key-id={key}" for key in keys)]
    for suite, flags, context in [(0x0578, PAIRS, CONTEXT), (0x0478, ["--unsigned"], {})]:
        for text in map(os.urandom, [0, 1, FRAME, 2 * FRAME + 1]):
            message = file(text, *encrypt, *flags)
            for provider in providers:
                opened, header = SDK.decrypt(source=message, key_provider=provider)
                assert opened == text and header.algorithm.algorithm_id == suite, len(text)
                assert context.items() <= header.encryption_context.items()


def keys_and_refusals(first, second, alias):
    wrapping = WrappingAlgorithm.AES_256_GCM_IV12_TAG16_NO_PADDING
    raw = WrappingKey(wrapping, os.urandom(32), EncryptionKeyType.SYMMETRIC)
    raw = RawMasterKey(provider_id="safe", key_id=b"paper", wrapping_key=raw)
    file(SDK.encrypt(source=TEXT, key_provider=raw)[0], "decrypt", refused="its own keyring")

    provider = strict(first, second)
    provider.add_master_key_provider(raw)
    message, _ = SDK.encrypt(source=TEXT, key_provider=provider, encryption_context=CONTEXT)
    header = json.loads(file(message, "inspect", "--output=json"))
    assert set(header["key_ids"]) == {first, second} and header["other_providers"] == ["safe"]
    assert header["signed"] and header["key_commitment"], header

    file(message, "decrypt", "--context=tenant=b", refused="expected pairs")
    file(message, "decrypt", "--context=owner=ann", refused="needs other --context pairs")
    file(message, "decrypt", "--key-id", create_key()[1], refused="expected keys")
    file(message.replace(b"paper", b"stone"), "decrypt", refused="header was changed")
    file(message[:-1], "decrypt", refused="cut off")
    file(base64.b64encode(message), "decrypt", refused="base64 -d")
    file(message, "rewrap", "--key-id", first, refused="can't be rewrapped")
    for name in (first, second, alias):
        assert file(message, "decrypt", "--key-id", name) == TEXT, name
    kms.disable_key(KeyId=first)
    file(message, "decrypt", "--key-id", alias, refused="KEY_DISABLED")
    assert file(message, "decrypt") == TEXT


def main():
    (_, first), (second_id, second) = create_key(), create_key(MultiRegion=True)
    alias = f"alias/files/{second_id}"
    kms.create_alias(AliasName=alias, TargetKeyId=first)
    multi_region = MRKAwareStrictAwsKmsMasterKeyProvider(key_ids=[second])
    written_by_the_sdk(multi_region)
    read_by_the_sdk([alias, second_id], [strict(first), multi_region])
    keys_and_refusals(first, second, alias)


if __name__ == "__main__":
    main()
