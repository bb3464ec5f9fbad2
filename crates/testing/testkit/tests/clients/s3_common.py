"""What the programs for the S3 gateway share: clients, bodies, kinds of encryption, and checks.

Bodies and user metadata contain `CANARY`, and objects are left behind. The test that runs the
programs then searches the store and the logs for `CANARY` and `CUSTOMER_KEY`.
"""

import base64
import dataclasses
import functools
import hashlib
import os
import random
import re
import sys
import traceback
import uuid

import boto3
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError

from common import create_key

ENDPOINT = os.environ["AWS_ENDPOINT_URL_S3"].rstrip("/")
REGION = os.environ["AWS_REGION"]
ACCESS_KEY = os.environ["AWS_ACCESS_KEY_ID"]
SECRET_KEY = os.environ["AWS_SECRET_ACCESS_KEY"]
CA_BUNDLE = os.environ["AWS_CA_BUNDLE"]

CANARY = "PLAINTEXT-CANARY"
METADATA = {"note": f"{CANARY} {CANARY}"}
CUSTOMER_KEY = b"CUSTOMER-KEY-CANARY-0123456789ab"
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": CUSTOMER_KEY}
OTHER_CUSTOMER = {**CUSTOMER, "SSECustomerKey": CUSTOMER_KEY[::-1]}
SSE = "x-amz-server-side-encryption"
PART_BYTES_MIN = 5 << 20
WRONG_ETAG = f'"{"0" * 32}"'


def client(config=None, **options):
    """A client of boto3. `config` holds arguments for botocore's `Config`."""
    defaults = {"signature_version": "s3v4", "s3": {"addressing_style": "path"}}
    return boto3.client("s3", config=Config(**defaults | (config or {})), **options)


s3 = client()
http = urllib3.PoolManager(ca_certs=CA_BUNDLE, retries=False, timeout=60)
failures = []


def run(*tests):
    """Runs all tests, prints every failure, and exits."""
    for test in tests:
        try:
            test()
        except Exception:
            failures.append(f"{test.__name__}: {traceback.format_exc()}")
    sys.exit("\n".join(failures) or 0)


def expect(got, wanted):
    """Records a failure if the values differ. The test goes on, so one run shows all defects."""
    if got != wanted:
        calls = [call for call in traceback.extract_stack()[1:] if call.filename != __file__]
        place = "".join(traceback.format_list(calls))
        failures.append(f"{place}expected {wanted!r:.400}, got {got!r:.400}")


def has(answer, **wanted):
    """The answer must have these members. `None` means that a member must be absent."""
    expect({name: answer.get(name) for name in wanted}, wanted)


def refused(wanted, call, *arguments, **request):
    """The call must be refused with this status and code, "404 NoSuchKey", or only status."""
    try:
        call(*arguments, **request)
        got = "success"
    except ClientError as refusal:
        status = refusal.response["ResponseMetadata"]["HTTPStatusCode"]
        got = f"{status} {refusal.response['Error']['Code']}" if " " in wanted else str(status)
    expect(got, wanted)


def error_of(call, *arguments, **request):
    """The elements of the error with which the call is refused."""
    try:
        call(*arguments, **request)
    except ClientError as refusal:
        return refusal.response["Error"]
    raise AssertionError("the call succeeded")


def outcome(response):
    """The status of a response of urllib3, followed by the error code if there is one."""
    code = re.search(b"<Code>(.*?)</Code>", response.data)
    return f"{response.status} {code[1].decode()}" if code else str(response.status)


def b64(data):
    return base64.b64encode(data).decode()


def md5(data):
    return hashlib.md5(data).digest()


def body(size=200):
    """New content. No two blocks are equal, so a read from a wrong offset is noticed."""
    text = CANARY.encode() * 7
    return b"".join(text + random.randbytes(15) for _ in range(size // 127 + 1))[:size]


def bucket_name():
    return f"test-{uuid.uuid4().hex}"


def new_bucket():
    name = bucket_name()
    s3.create_bucket(Bucket=name)
    return name


def at(bucket, key="object"):
    """The members of a request that name an object."""
    return {"Bucket": bucket, "Key": key}


def put(place, size=200, **options):
    """Stores new content and returns it."""
    content = body(size)
    s3.put_object(**place, Body=content, **options)
    return content


def read(place, **options):
    return s3.get_object(**place, **options)["Body"].read()


def keys(bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def begin(place, **options):
    """The members of a request that name a new multipart upload."""
    return {**place, "UploadId": s3.create_multipart_upload(**place, **options)["UploadId"]}


def part(upload, number, content, **options):
    """Uploads a part and returns its entry for `complete`."""
    answer = s3.upload_part(**upload, PartNumber=number, Body=content, **options)
    return {"PartNumber": number, "ETag": answer["ETag"]}


def complete(upload, parts, **options):
    completed = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **options)
    assert re.match("https?://[^/]+/.", completed["Location"]), completed
    return completed


def under(key, **options):
    """The members of a request that ask for SSE-KMS."""
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key, **options}


@dataclasses.dataclass
class Kind:
    """A kind of encryption, as members of the requests that write an object."""

    write: dict

    @property
    def read(self):
        """The members that reads and parts need."""
        return {name: value for name, value in self.write.items() if name in CUSTOMER}

    @property
    def source(self):
        """The members that a copy needs to read its source."""
        return {f"CopySource{name}": value for name, value in self.read.items()}

    def check(self, answer):
        """The answer must name this encryption and no other."""
        key = self.write.get("SSECustomerKey")
        has(
            answer,
            ServerSideEncryption=self.write.get("ServerSideEncryption", None if key else "AES256"),
            SSEKMSKeyId=self.write.get("SSEKMSKeyId"),
            SSECustomerAlgorithm=key and "AES256", SSECustomerKeyMD5=key and b64(md5(key)),
        )
        expect(answer.get("BucketKeyEnabled", False), "BucketKeyEnabled" in self.write)
        return answer

    def check_stored(self, place, content):
        """The object must have this encryption and this content."""
        answer = self.check(s3.get_object(**place, **self.read))
        expect(answer["Body"].read(), content)
        return answer


@functools.cache
def shared_key():
    """The ARN of the key that `kinds` uses."""
    return create_key()[1]


def kinds():
    """Every kind of encryption, by name."""
    return {
        "default": Kind({}),
        "s3": Kind({"ServerSideEncryption": "AES256"}),
        "kms": Kind(under(shared_key())),
        "context": Kind(under(shared_key(), SSEKMSEncryptionContext=b64(b'{"tenant":"a"}'))),
        "bucket-key": Kind(under(shared_key(), BucketKeyEnabled=True)),
        "dsse": Kind(under(shared_key(), ServerSideEncryption="aws:kms:dsse")),
        "customer": Kind(CUSTOMER),
    }
