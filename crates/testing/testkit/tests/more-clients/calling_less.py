"""docs/applications/batches-and-caching.md: its programs as printed, its table by the audit log, and how long each cache outlives access.

KMS is Strongroom; moto is only DynamoDB. The test sets the SDK's clock, so no entry expires early on a busy machine.
"""

import logging
import os
import re
import sys
import time
from collections import Counter
from functools import partial
from pathlib import Path
from unittest import mock

import aws_encryption_sdk as sdk
import grpc
import time_machine
from aws_cryptographic_material_providers.mpl import errors
from aws_encryption_sdk.exceptions import AWSEncryptionSDKClientError
from sandbox import PATIENCE_SECONDS, blocks, fails, run, sh, start, strongroom, until

ROOT = Path(__file__).resolve().parents[5]
PAGE = "applications/batches-and-caching.md"
CACHING_MANAGER, HIERARCHICAL_KEYRING = blocks(PAGE, "python")
MESSAGES = 100
LIFETIME_SECONDS = 60
# The hierarchical keyring tries to refresh an entry this long before it expires.
REFRESH_SECONDS = 10
# A call that is repeated would be counted twice.
os.environ["AWS_MAX_ATTEMPTS"] = "1"
# The SDK logs a traceback for each expected refusal.
logging.getLogger("aws_encryption_sdk").setLevel(logging.CRITICAL)


class Application:
    """A new key and a new user, both called `name`. AWS clients that are created afterwards act as that user."""

    def __init__(self, name):
        self.name = name
        self.arn = strongroom(f"key create --alias {name}")["key_metadata"]["arn"]
        sh(f"strongroom key allow {self.arn} --user {name} --env-out {name}.env")
        for variable in "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
            os.environ[variable] = sh(f". ./{name}.env; printenv {variable}").strip()

    def run_printed(self, source):
        """Runs a program of the page, and returns its variables."""
        variables = {}
        with mock.patch.object(sys, "argv", [PAGE, self.arn]):
            exec(source, variables)
        assert variables["clear"] == b"hello"
        return variables

    def events(self, outcome):
        return strongroom(f"audit list --all --user {self.name} --outcome {outcome}")["events"]

    def calls(self):
        """The user's successful calls, by operation."""
        return Counter(it["operation"] for it in self.events("success"))

    def expect_calls(self, **expected):
        calls = self.calls()
        print(f"         {dict(calls)}", flush=True)
        assert calls == expected, expected


def printed_calls(method):
    """The calls to encrypt and to decrypt in the page's table."""
    row = re.search(rf"^\| {method} \| (\d+) \| (\d+) \|$", (ROOT / "docs" / PAGE).read_text(), re.M)
    return int(row[1]), int(row[2])


def operations(secret, **materials):
    """An encryption, and a decryption of `secret`."""
    client = sdk.EncryptionSDKClient()
    return partial(client.encrypt, source=b"hello", **materials), partial(client.decrypt, source=secret, **materials)


def expect_refusals(application, reason, *attempts):
    """Each attempt must fail. The SDK hides some causes, so the reason comes from the audit log."""
    for attempt in attempts:
        try:
            attempt()
        except (AWSEncryptionSDKClientError, errors.KeyStore, errors.CollectionOfErrors):
            continue
        raise AssertionError(f"{attempt.func.__name__} still works")

    def all_are_recorded():
        events = application.events("refused")
        assert sum(it["reason"] == reason for it in events) == len(attempts), events
        return True

    until(f"the audit log has {reason}", all_are_recorded, PATIENCE_SECONDS)


def check_lifetime(application, clock, encrypt, decrypt):
    """The cache, filled at the clock's present time, outlives a disabled key and then a revoked right."""

    def outlives(command, reason):
        before = application.calls()
        strongroom(command)
        clock.shift(LIFETIME_SECONDS - REFRESH_SECONDS - 1)
        assert decrypt(source=encrypt()[0])[0] == b"hello"
        # Each is tried twice: after a failed early refresh, a retry would still succeed from the cache.
        # The clock must run, because the keyring waits a second between two fetches.
        clock.move_to(time.time() + REFRESH_SECONDS + 2, tick=True)
        expect_refusals(application, reason, encrypt, encrypt, decrypt, decrypt)
        assert application.calls() == before, "a cached use left an audit event"

    outlives(f"key disable {application.arn}", "KEY_DISABLED")
    strongroom(f"key enable {application.arn}")
    # Stop the clock after that wait, and fill the cache again.
    clock.move_to(int(time.time()) + 2, tick=False)
    decrypt(source=encrypt()[0])
    [grant] = strongroom(f"grant list {application.arn}")["grants"]
    outlives(f"grant revoke {application.arn} {grant['grant_id']}", "ACCESS_DENIED")


def without_a_cache_each_message_calls_and_a_disabled_key_fails_at_once():
    application = Application("control")
    provider = sdk.StrictAwsKmsMasterKeyProvider(key_ids=[application.arn])
    client = sdk.EncryptionSDKClient()
    for _ in range(MESSAGES):
        secret, _ = client.encrypt(source=b"hello", key_provider=provider)
        assert client.decrypt(source=secret, key_provider=provider)[0] == b"hello"
    to_encrypt, to_decrypt = printed_calls("no cache")
    application.expect_calls(GenerateDataKey=to_encrypt, Decrypt=to_decrypt)
    strongroom(f"key disable {application.arn}")
    expect_refusals(application, "KEY_DISABLED", *operations(secret, key_provider=provider))


def a_batch_has_one_audit_event():
    application = Application("batch")
    sys.path.append(str(ROOT / "proto"))
    messages, services = grpc.protos_and_services("strongroom/v1/crypto.proto")
    credentials = grpc.ssl_channel_credentials(Path(os.environ["AWS_CA_BUNDLE"]).read_bytes())
    bearer = "Bearer {AWS_ACCESS_KEY_ID}.{AWS_SECRET_ACCESS_KEY}".format_map(os.environ)
    options = {"metadata": [("authorization", bearer)], "timeout": PATIENCE_SECONDS}
    with grpc.secure_channel(os.environ["AWS_ENDPOINT_URL_KMS"].removeprefix("https://"), credentials) as channel:
        crypto = services.CryptoStub(channel)
        request = messages.GenerateDataKeysRequest(key_id=application.arn, number_of_bytes=32, count=MESSAGES)
        data_keys = crypto.GenerateDataKeys(request, **options).data_keys
        items = [messages.DecryptRequest(ciphertext_blob=it.ciphertext_blob) for it in data_keys]
        results = crypto.DecryptBatch(messages.DecryptBatchRequest(items=items), **options).results
    assert len({it.plaintext for it in data_keys}) == MESSAGES
    assert [it.success.plaintext for it in results] == [it.plaintext for it in data_keys]
    to_encrypt, to_decrypt = printed_calls("batch")
    application.expect_calls(GenerateDataKeys=to_encrypt, DecryptBatch=to_decrypt)


def the_caching_manager_saves_calls_and_outlives_access():
    application = Application("manager")
    with time_machine.travel(int(time.time()), tick=False) as clock:
        printed = application.run_printed(CACHING_MANAGER)
        to_encrypt, to_decrypt = printed_calls("caching materials manager")
        application.expect_calls(GenerateDataKey=to_encrypt, Decrypt=to_decrypt)
        check_lifetime(application, clock, *operations(printed["secret"], materials_manager=printed["manager"]))


def moto_stands_in_for_dynamodb():
    # The region of `strongroom dev` is not one of AWS's.
    start("moto", f"env MOTO_ALLOW_NONEXISTENT_REGION=true {sys.executable} -m moto.server --host 127.0.0.1 --port 5000")
    until("moto is ready", lambda: "Running on" in Path("moto.log").read_text(), PATIENCE_SECONDS)
    os.environ["AWS_ENDPOINT_URL_DYNAMODB"] = "http://127.0.0.1:5000"


def the_hierarchical_keyring_saves_calls_and_outlives_access():
    application = Application("keyring")
    with time_machine.travel(int(time.time()), tick=False) as clock:
        printed = application.run_printed(HIERARCHICAL_KEYRING)
        fetches = sum(printed_calls("hierarchical keyring"))
        application.expect_calls(GenerateDataKeyWithoutPlaintext=2, ReEncrypt=1, Decrypt=fetches)
        Path("secret").write_bytes(printed["secret"])
        fails("decrypt it with its own keyring", sh, "strongroom file decrypt --in secret")
        check_lifetime(application, clock, *operations(printed["secret"], keyring=printed["keyring"]))


run(
    without_a_cache_each_message_calls_and_a_disabled_key_fails_at_once,
    a_batch_has_one_audit_event,
    the_caching_manager_saves_calls_and_outlives_access,
    moto_stands_in_for_dynamodb,
    the_hierarchical_keyring_saves_calls_and_outlives_access,
)
