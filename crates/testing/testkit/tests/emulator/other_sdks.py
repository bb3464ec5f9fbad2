"""The AWS CLI as docs/applications/emulator.md prints it, that page's table of differences, and the ways in which SDKs call S3."""

import base64
import hashlib
import itertools
import os
import re
import zlib
from pathlib import Path

import boto3
import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.exceptions import ClientError
from harness import emulator, fails, printed, run, sh

ENDPOINT = "http://localhost:4566"
S3_DOMAIN = "s3.localhost.localstack.cloud"
CHUNK_BYTES = 128 << 10


def raises(words):
    return pytest.raises(ClientError, match=words)


def callers():
    """Creates the bucket `files`. Returns a session with made-up credentials, and one with issued ones for that bucket."""
    stranger = boto3.Session()
    stranger.client("s3").create_bucket(Bucket="files")
    iam = stranger.client("iam")
    iam.create_user(UserName="writer")
    policy = '{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::files*"}}'
    iam.put_user_policy(UserName="writer", PolicyName="files", PolicyDocument=policy)
    key = iam.create_access_key(UserName="writer")["AccessKey"]
    return stranger, boto3.Session(key["AccessKeyId"], key["SecretAccessKey"])


def the_cli_encrypts_and_copies_files():
    with emulator():
        assert sh(printed("console", "alias/aws/ssm")) == "hello\n"
        sh("mkdir sent; touch sent/empty; echo small >'sent/a b+c'; head --bytes 9000000 /dev/urandom >sent/large")
        sh("aws s3 mb s3://files; aws s3 sync sent s3://files --sse aws:kms; aws s3 sync s3://files back; diff --recursive sent back")
        assert sh('curl --silent --fail "$(aws s3 presign "s3://files/a b+c")"') == "small\n"
        sh("aws s3 rb --force s3://files")


def a_replica_decrypts_in_another_region():
    with emulator("--regions"):
        replica = sh(printed("console", "replicate-key")).split()[-1]
        key = re.fullmatch(r"arn:aws:kms:eu-west-1:0{12}:key/(mrk-\w+)", replica)[1]
        stranger, user = callers()
        blob = stranger.client("kms").encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]
        assert stranger.client("kms", "eu-west-1").decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"
        stranger.client("s3", "eu-west-1").create_bucket(Bucket="european", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
        with raises("exist only in us-east-1"):
            user.client("kms", "eu-west-1").list_keys()
        fails("STRONGROOM_DEV_REGIONS=eu-north-1", sh, "aws kms list-keys --region eu-north-1")


def seeded_material_works_in_the_next_emulator():
    with emulator("--apply"):
        blob = boto3.Session().client("kms").encrypt(KeyId="alias/orders", Plaintext=b"hello")["CiphertextBlob"]
    with emulator("--apply"):
        assert boto3.Session().client("kms").decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def in_signed_chunks(session, url, content, has_trailer):
    """Headers and body of an upload, as the SDK for Java sends it by plain HTTP."""
    headers = {
        "content-encoding": "aws-chunked",
        "x-amz-decoded-content-length": str(len(content)),
        "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" + ("-TRAILER" if has_trailer else ""),
    }
    if has_trailer:
        headers["x-amz-trailer"] = "x-amz-checksum-crc32"
    request, signer = AWSRequest("PUT", url, headers), SigV4Auth(session.get_credentials(), "s3", "us-east-1")
    signer.add_auth(request)

    def sign(kind, previous, *parts):
        lines = [f"AWS4-HMAC-SHA256-{kind}", request.context["timestamp"], signer.credential_scope(request), previous]
        return signer.signature("\n".join(lines + [hashlib.sha256(it).hexdigest() for it in parts]), request)

    body, signature = b"", request.headers["Authorization"].rsplit("=", 1)[1]
    for chunk in [content[at : at + CHUNK_BYTES] for at in range(0, len(content), CHUNK_BYTES)] + [b""]:
        signature = sign("PAYLOAD", signature, b"", chunk)
        body += f"{len(chunk):x};chunk-signature={signature}\r\n".encode() + (chunk + b"\r\n" if chunk else b"")
    if has_trailer:
        trailer = b"x-amz-checksum-crc32:" + base64.b64encode(zlib.crc32(content).to_bytes(4))
        signature = sign("TRAILER", signature, trailer + b"\n")
        body += trailer + f"\r\nx-amz-trailer-signature:{signature}\r\n".encode()
    return dict(request.headers), body + b"\r\n"


def signed_chunks_arrive_and_damaged_ones_do_not():
    with emulator():
        (stranger, user), url = callers(), f"{ENDPOINT}/files/chunks"
        for session, has_trailer, error in [
            (stranger, False, None),
            (stranger, True, "BadDigest"),
            (user, False, "SignatureDoesNotMatch"),
            (user, True, "SignatureDoesNotMatch"),
        ]:
            content = b"original" + os.urandom(2 * CHUNK_BYTES)
            headers, body = in_signed_chunks(session, url, content, has_trailer)
            answer = requests.put(url, body, headers=headers)
            assert answer.ok, answer.text
            if error:
                answer = requests.put(url, body.replace(b"original", b"replaced"), headers=headers)
                assert error in answer.text, answer.text
            assert session.client("s3").get_object(Bucket="files", Key="chunks")["Body"].read() == content


def comes_back(s3, name):
    content, where = os.urandom(16), {"Bucket": "files", "Key": name}
    s3.put_object(Body=content, **where)
    assert s3.get_object(**where)["Body"].read() == content, name
    # Other clients would take the dots out of a path.
    sh(f"curl --silent --show-error --fail --path-as-is --output fetched '{s3.generate_presigned_url('get_object', where)}'")
    assert Path("fetched").read_bytes() == content, name


def a_bucket_can_be_in_the_host_name():
    Path("hosts").write_text(f"127.0.0.1 localhost files.localhost files.{S3_DOMAIN}\n")
    sh("mount --bind hosts /etc/hosts")
    with emulator():
        stranger, user = callers()
        for version in None, "s3v4":
            config = Config(signature_version=version, s3={"addressing_style": "virtual"})
            for session, host in (stranger, "localhost"), (stranger, S3_DOMAIN), (user, S3_DOMAIN):
                comes_back(session.client("s3", endpoint_url=f"http://{host}:4566", config=config), "_folder/letter")
        with raises("use path-style addressing"):
            comes_back(user.client("s3", endpoint_url=ENDPOINT, config=config), "letter")


def odd_names_stay_as_they_are():
    names = ["a b+c", "100%", "a%2Fb", "a//b", "/first", "folder/", "a/../b", "./a", "Zoë/日本", "a?b=c&d#e", "~*'()<>", "_strongroom/reset"]
    with emulator():
        for session, version in itertools.product(callers(), (None, "s3v4")):
            s3 = session.client("s3", config=Config(signature_version=version))
            for name in names:
                comes_back(s3, name)
            assert [it["Key"] for it in s3.list_objects_v2(Bucket="files")["Contents"]] == sorted(names)


def a_refused_large_upload_gets_its_error():
    content = bytes(32 << 20)
    with emulator():
        stranger, user = (it.client("s3") for it in callers())
        stranger.create_bucket(Bucket="closed")
        for s3, bucket, error in (stranger, "missing", "NoSuchBucket"), (user, "closed", "AccessDenied"):
            with raises(error):
                s3.put_object(Bucket=bucket, Key="large", Body=content)
            # Without `Expect: 100-continue`.
            answer = requests.put(s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "large"}), content)
            assert error in answer.text, answer.text
            comes_back(s3, "next")


def the_differences_are_as_the_page_says():
    with emulator():
        stranger, _ = callers()
        s3, kms = stranger.client("s3"), stranger.client("kms")
        comes_back(s3, "letter")
        link = s3.generate_presigned_url("get_object", {"Bucket": "files", "Key": "letter"})
        assert requests.get(f"{ENDPOINT}/files/letter").status_code == 403
        assert "web pages" in requests.get(link, headers={"Origin": "http://localhost:3000"}).text
        assert "--host" in requests.get(link, headers={"Host": "aws.example.org"}).text
        with raises("another endpoint"):
            stranger.client("sqs").list_queues()
        with raises("AccessDenied"):
            stranger.client("sts").assume_role(RoleArn="arn:aws:iam::000000000000:role/missing", RoleSessionName="test")
        policy = """{"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}, "Action": "kms:*", "Resource": "*"},
            {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"}]}"""
        wanted = "00000000-0000-0000-0000-000000000002"
        key = kms.create_key(Policy=policy, Tags=[{"TagKey": "_custom_id_", "TagValue": wanted}])["KeyMetadata"]["KeyId"]
        assert key == wanted
        with raises("AccessDenied"):
            kms.encrypt(KeyId=key, Plaintext=b"hello")


run(
    the_cli_encrypts_and_copies_files,
    a_replica_decrypts_in_another_region,
    seeded_material_works_in_the_next_emulator,
    signed_chunks_arrive_and_damaged_ones_do_not,
    a_bucket_can_be_in_the_host_name,
    odd_names_stay_as_they_are,
    a_refused_large_upload_gets_its_error,
    the_differences_are_as_the_page_says,
)
