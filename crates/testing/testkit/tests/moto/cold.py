"""Cold storage through a gateway, with moto's S3 as the store.

moto runs in this process, so the test can end or hold the restore of a single body.
"""

import contextlib
import datetime
import json
import logging
import os
import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from moto.core import DEFAULT_ACCOUNT_ID
from moto.moto_api import state_manager
from moto.s3.models import s3_backends
from moto.server import ThreadedMotoServer

CONFIG = os.environ["TEST_GATEWAY_CONFIG"]
LISTEN = dict(re.findall(r"^(client|monitor) = '(.*)'", Path(CONFIG).read_text(), re.M))
PARTS = [b"a" * (5 << 20), b"b" * (9 << 20), b"c" * 1000]
OBJECT = {"Bucket": "archive", "Key": "parts"}

logging.getLogger("werkzeug").setLevel(logging.ERROR)
moto = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
moto.start()
STORE = f"http://127.0.0.1:{moto.get_host_and_port()[1]}"
store = boto3.client("s3", endpoint_url=STORE, region_name="us-east-1")
s3 = boto3.client(
    "s3", endpoint_url=f"https://{LISTEN['client']}", config=Config(s3={"addressing_style": "path"})
)
kms = boto3.client("kms")


def in_moto(bucket):
    options = [f"endpoint={STORE}", "allow_http=true", "access_key_id=a", "secret_access_key=b"]
    return [f"url=s3://{bucket}/gateway"] + [f"options.{option}" for option in options]


def program(settings):
    sets = [f"--set=store.{setting}" for setting in settings]
    return [os.environ["TEST_PROGRAM"], "s3", "--config", CONFIG, *sets]


@contextlib.contextmanager
def gateway(settings):
    with subprocess.Popen([*program(settings), "--set=log.level=warn"]) as process:
        try:
            deadline = time.monotonic() + 120
            while not is_ready():
                assert process.poll() is None and time.monotonic() < deadline
                time.sleep(0.1)
            yield
        finally:
            process.kill()


def is_ready():
    with contextlib.suppress(OSError):
        return urllib.request.urlopen(f"http://{LISTEN['monitor']}/readyz").read()


def command(*words):
    caller = {
        "STRONGROOM_ADDRESS": os.environ["AWS_ENDPOINT_URL_KMS"].removeprefix("https://"),
        "STRONGROOM_CA": os.environ["AWS_CA_BUNDLE"],
        "STRONGROOM_TOKEN": "{AWS_ACCESS_KEY_ID}.{AWS_SECRET_ACCESS_KEY}".format(**os.environ),
    }
    line = [*program(in_moto("store")), *words, "--output=json"]
    return json.loads(subprocess.check_output(line, env=os.environ | caller))


def files(folder=""):
    """What moto holds, the smallest file first."""
    keys = s3_backends[DEFAULT_ACCOUNT_ID]["aws"].get_bucket("store").keys
    found = [keys[name] for name in keys if name.startswith(f"gateway/{folder}")]
    return sorted(found, key=lambda key: key.size)


def refused(code, call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        assert error.response["Error"]["Code"] == code, error
        return error.response["Error"]
    else:
        raise AssertionError(f"no {code} for {arguments}")


def upload(name, parts, **arguments):
    begun = name | {"UploadId": s3.create_multipart_upload(**name, **arguments)["UploadId"]}
    done = [
        {"PartNumber": n, "ETag": s3.upload_part(**begun, PartNumber=n, Body=part)["ETag"]}
        for n, part in enumerate(parts, 1)
    ]
    listed = s3.list_multipart_uploads(Bucket="archive")["Uploads"][0]
    for shown in [listed, s3.list_parts(**begun)]:
        assert shown["StorageClass"] == arguments["StorageClass"]
    s3.complete_multipart_upload(**begun, MultipartUpload={"Parts": done})


def restore(name=OBJECT, days=2):
    request = {"Days": days, "GlacierJobParameters": {"Tier": "Bulk"}}
    return s3.restore_object(**name, RestoreRequest=request)["ResponseMetadata"]["HTTPStatusCode"]


def restore_status():
    asked = {"Prefix": "parts", "OptionalObjectAttributes": ["RestoreStatus"]}
    return s3.list_objects_v2(Bucket="archive", **asked)["Contents"][0].get("RestoreStatus")


def is_unreadable(header=None):
    assert s3.head_object(**OBJECT).get("Restore") == header
    assert restore_status() == (header and {"IsRestoreInProgress": True})
    for more in [{}, {"Range": "bytes=0-9"}, {"PartNumber": 1}]:
        refused("InvalidObjectState", s3.get_object, **OBJECT, **more)
    copy = OBJECT | {"Key": "copy"}
    refused("InvalidObjectState", s3.copy_object, **copy, CopySource=OBJECT)
    copy["UploadId"] = s3.create_multipart_upload(**copy)["UploadId"]
    refused("InvalidObjectState", s3.upload_part_copy, **copy, PartNumber=1, CopySource=OBJECT)
    s3.abort_multipart_upload(**copy)


def is_readable():
    assert s3.get_object(**OBJECT)["Body"].read() == b"".join(PARTS)


def only_bodies_go_cold():
    s3.create_bucket(Bucket="archive")
    refused("InvalidStorageClass", s3.put_object, **OBJECT, StorageClass="glacier")
    upload(OBJECT, PARTS, StorageClass="GLACIER", ServerSideEncryption="aws:kms", SSEKMSKeyId=KEY)
    for file in files():
        assert file.storage_class == ("GLACIER" if "/bodies/" in file.name else "STANDARD")
    for shown in [
        s3.head_object(**OBJECT),
        s3.get_object_attributes(**OBJECT, ObjectAttributes=["StorageClass"]),
        s3.list_objects(Bucket="archive")["Contents"][0],
        s3.list_objects_v2(Bucket="archive")["Contents"][0],
        s3.list_object_versions(Bucket="archive")["Versions"][0],
    ]:
        assert shown["StorageClass"] == "GLACIER"
    assert refused("InvalidObjectState", s3.get_object, **OBJECT)["StorageClass"] == "GLACIER"
    is_unreadable()


def maintenance_needs_no_restore():
    kms.rotate_key_on_demand(KeyId=KEY)
    assert command("rewrap", "archive")["rewrapped"] == 1
    assert command("check")["problem_count"] == 0
    store.put_object(Bucket="store", Key=f"gateway/bodies/00/{'0' * 64}", StorageClass="GLACIER")
    for file in files():
        file.last_modified -= datetime.timedelta(days=3)
    assert command("sweep")["files"] == 1
    assert len(files("bodies")) == len(PARTS)


def an_object_is_restored_when_all_its_bodies_are():
    last, first, second = files("bodies")
    refused("InvalidArgument", restore, days=0)
    # As after a restore that was interrupted.
    store.restore_object(Bucket="store", Key=first.name, RestoreRequest={"Days": 1})
    is_unreadable()

    state_manager.set_transition("s3::keyrestore", {"progression": "time", "seconds": 10**6})
    first.status, second.status, last.status = "RESTORED", "RESTORED", "IN_PROGRESS"
    assert restore() == 202
    is_unreadable('ongoing-request="true"')
    refused("RestoreAlreadyInProgress", restore)
    state_manager.set_transition("s3::keyrestore", {"progression": "immediate"})
    is_readable()

    assert restore(days=9) == 200
    second.restore(3)
    ends = f'ongoing-request="false", expiry-date="{second.expiry_date}"'
    assert s3.head_object(**OBJECT)["Restore"] == ends
    assert s3.get_object(**OBJECT, Range="bytes=0-0")["Restore"] == ends
    assert restore_status()["IsRestoreInProgress"] is False

    # The end has come; then the store removes the restored copy.
    for end in [datetime.datetime(2020, 1, 1), None]:
        last.set_expiry(end)
        is_unreadable()
    assert restore() == 202
    is_readable()


def a_copy_of_the_restored_store_serves():
    store.create_bucket(Bucket="backup")
    with tempfile.TemporaryDirectory() as folder:
        for file in files():
            content = store.get_object(Bucket="store", Key=file.name)["Body"].read()
            store.put_object(Bucket="backup", Key=file.name, Body=content)
            Path(folder, file.name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, file.name).write_bytes(content)
        with gateway([f"directory={folder}/gateway"]):
            assert "StorageClass" not in s3.head_object(**OBJECT)
            is_readable()
    with gateway(in_moto("backup")):
        assert s3.head_object(**OBJECT)["Restore"] == 'ongoing-request="false"'
        is_readable()


def a_copy_changes_the_class():
    s3.copy_object(**OBJECT, CopySource=OBJECT, StorageClass="STANDARD_IA")
    assert s3.head_object(**OBJECT)["StorageClass"] == "STANDARD_IA"
    refused("InvalidObjectState", restore)
    is_readable()

    # As a lifecycle rule of the store would.
    files("bodies")[-1].set_storage_class("GLACIER")
    refused("InvalidObjectState", s3.get_object, **OBJECT)
    assert restore() == 202
    is_readable()


def a_remembered_restore_of_many_parts_ends_before_the_first_byte():
    many = OBJECT | {"Key": "many"}
    upload(many, [PARTS[0]] * 32 + [b"z"], StorageClass="DEEP_ARCHIVE")
    assert restore(many) == 202
    assert s3.get_object(**many, Range="bytes=-2")["Body"].read() == b"az"
    files("bodies")[0].set_expiry(None)
    refused("InvalidObjectState", s3.get_object, **many)


store.create_bucket(Bucket="store")
subprocess.run([*program(in_moto("store")), "init"], check=True)
KEY = kms.create_key()["KeyMetadata"]["KeyId"]
with gateway([*in_moto("store"), "storage_classes=true"]):
    only_bodies_go_cold()
    maintenance_needs_no_restore()
with gateway(in_moto("store")):
    an_object_is_restored_when_all_its_bodies_are()
a_copy_of_the_restored_store_serves()
with gateway([*in_moto("store"), "storage_classes=true"]):
    a_copy_changes_the_class()
    a_remembered_restore_of_many_parts_ends_before_the_first_byte()
