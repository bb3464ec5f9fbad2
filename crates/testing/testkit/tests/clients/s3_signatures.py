"""Every way to sign a request to S3: headers, chunks, URLs and forms, each also done wrongly."""

import datetime
import hashlib
import hmac
import unittest.mock

import boto3
import botocore

from s3_common import (
    ACCESS_KEY, CANARY, CUSTOMER_KEY, ENDPOINT, METADATA, REGION, SECRET_KEY, SSE, at, b64, body,
    client, expect, has, http, keys, kinds, md5, new_bucket, outcome, put, read, refused, run,
    shared_key,
)

DENIED = "403 AccessDenied"
MISMATCH = "403 SignatureDoesNotMatch"
SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
SIGNED_TRAILER = f"{SIGNED}-TRAILER"
UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
# What botocore calls Signature Versions 4 and 2.
VERSIONS = ("s3v4", "s3")


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def hours_ago(hours):
    return datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(hours=hours)


class Put:
    """A PutObject that is signed without an SDK, because boto3 never signs chunks."""

    def __init__(self, place, payload, headers=None, age_hours=0):
        self.path = f"/{place['Bucket']}/{place['Key']}"
        self.time = hours_ago(age_hours).strftime("%Y%m%dT%H%M%SZ")
        self.scope = f"{self.time[:8]}/{REGION}/s3/aws4_request"
        self.headers = {
            "host": ENDPOINT.removeprefix("https://"), "x-amz-date": self.time,
            "x-amz-content-sha256": payload, **(headers or {}),
        }
        names = ";".join(sorted(self.headers))
        lines = [f"{name}:{value}" for name, value in sorted(self.headers.items())]
        canonical = "\n".join(["PUT", self.path, "", *lines, "", names, payload])
        self.headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{self.scope},SignedHeaders={names},"
            f"Signature={self.sign('', sha256(canonical.encode()))}"
        )

    def sign(self, suffix, *lines):
        """The next signature. It is kept in `previous`, because the one after it covers it."""
        text = "\n".join([f"AWS4-HMAC-SHA256{suffix}", self.time, self.scope, *lines])
        value = f"AWS4{SECRET_KEY}".encode()
        for step in (*self.scope.split("/"), text):
            value = hmac.digest(value, step.encode(), "sha256")
        self.previous = value.hex()
        return self.previous

    def send(self, data):
        return outcome(http.request("PUT", ENDPOINT + self.path, body=data, headers=self.headers))


def chunked(place, mode, content, length=None):
    """A request with the encoding aws-chunked, and the frames of its body."""
    headers = {
        "content-encoding": "aws-chunked",
        "x-amz-decoded-content-length": str(length or len(content)),
    }
    if mode != SIGNED:
        headers["x-amz-trailer"] = "x-amz-checksum-sha256"
    request, frames = Put(place, mode, headers), []
    for chunk in [content[start : start + 9000] for start in range(0, len(content), 9000)] + [b""]:
        head = f"{len(chunk):x}"
        if mode != UNSIGNED_TRAILER:
            signature = request.sign("-PAYLOAD", request.previous, sha256(b""), sha256(chunk))
            head += f";chunk-signature={signature}"
        frames.append(f"{head}\r\n".encode() + (chunk and chunk + b"\r\n"))
    trailer = f"x-amz-checksum-sha256:{b64(hashlib.sha256(content).digest())}"
    if mode == SIGNED_TRAILER:
        signature = request.sign("-TRAILER", request.previous, sha256(f"{trailer}\n".encode()))
        trailer += f"\r\nx-amz-trailer-signature:{signature}"
    frames[-1] += b"\r\n" if mode == SIGNED else f"{trailer}\r\n\r\n".encode()
    return request, frames


def chunks():
    content = body(20_000)
    for mode in (SIGNED, SIGNED_TRAILER, UNSIGNED_TRAILER):
        place = at(new_bucket())
        request, (one, two, three, end) = chunked(place, mode, content)
        changed = "400 BadDigest" if mode == UNSIGNED_TRAILER else MISMATCH
        expect(request.send(one + two.replace(b"CANARY", b"canary", 1) + three + end), changed)
        expect(request.send(two + one + three + end), changed)
        expect(request.send(one + two), "400 IncompleteBody")
        expect(request.send(one + two + three), "400 IncompleteBody")
        if mode != UNSIGNED_TRAILER:
            forged = end.replace(request.previous.encode(), b"0" * 64)
            expect(request.send(one + two + three + forged), MISMATCH)
        for length in (len(content) - 1, len(content) + 1):
            wrong, frames = chunked(place, mode, content, length)
            expect(wrong.send(b"".join(frames))[:3], "400")
        expect(keys(place["Bucket"]), [])
        expect(request.send(one + two + three + end), "200")
        has(kinds()["default"].check_stored(place, content), ContentEncoding=None)


def signed_headers():
    place, content = at(new_bucket()), body()
    expect(Put(place, sha256(content)).send(body()), "400 XAmzContentSHA256Mismatch")
    for hours in (-2, 2):
        request = Put(place, sha256(content), age_hours=hours)
        expect(request.send(content), "403 RequestTimeTooSkewed")
    for name, wanted in (("x-amz-meta-signed", MISMATCH), ("x-amz-meta-added", DENIED)):
        request = Put(place, sha256(content), {"x-amz-meta-signed": CANARY * 2})
        request.headers[name] = CANARY * 3
        expect(request.send(content), wanted)
    expect(keys(place["Bucket"]), [])
    for payload in (sha256(content), "UNSIGNED-PAYLOAD"):
        expect(Put(place, payload).send(content), "200")
        expect(read(place), content)


def credentials():
    place = at(new_bucket())
    content = put(place)
    anonymous = client({"signature_version": botocore.UNSIGNED})
    refused(DENIED, anonymous.list_buckets)
    for wanted, caller in (
        (DENIED, anonymous),
        (MISMATCH, client(aws_access_key_id=ACCESS_KEY, aws_secret_access_key="wrong")),
        ("403 InvalidAccessKeyId", client(aws_access_key_id="A" * 20, aws_secret_access_key="a")),
        ("400", client({"signature_version": "s3"})),
    ):
        refused(wanted, caller.get_object, **place)
        refused(wanted, caller.delete_object, **place)
    expect(client(region_name="ap-south-2").get_object(**place)["Body"].read(), content)


def sessions():
    place, content = at(new_bucket()), body()
    session = boto3.client("sts").get_session_token()["Credentials"]
    pair = {
        "aws_access_key_id": session["AccessKeyId"],
        "aws_secret_access_key": session["SecretAccessKey"],
    }
    refused("403 InvalidAccessKeyId", client(**pair).list_buckets)
    refused("400 InvalidToken", client(**pair, aws_session_token="wrong").list_buckets)
    valid = {**pair, "aws_session_token": session["SessionToken"]}
    client(**valid).put_object(**place, Body=content, **kinds()["kms"].write)
    for version in VERSIONS:
        signer = client({"signature_version": version}, **valid)
        url = signer.generate_presigned_url("get_object", place)
        expect(http.request("GET", url).data, content)
        expect(submit(signer.generate_presigned_post(**place), content), "204")


def encryption_headers():
    """The headers or form fields that ask for an encryption, by the name of its kind."""
    return {
        "default": {},
        "s3": {SSE: "AES256"},
        "kms": {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": shared_key()},
        "dsse": {SSE: "aws:kms:dsse", f"{SSE}-aws-kms-key-id": shared_key()},
        "customer": {
            f"{SSE}-customer-algorithm": "AES256", f"{SSE}-customer-key": b64(CUSTOMER_KEY),
            f"{SSE}-customer-key-md5": b64(md5(CUSTOMER_KEY)),
        },
    }


def presigned_urls():
    for version in VERSIONS:
        presign = client({"signature_version": version}).generate_presigned_url
        place, content = at(new_bucket(), "one two+ä/three"), body()
        expect(outcome(http.request("PUT", presign("put_object", place), body=content)), "200")
        url = presign("get_object", place | {"ResponseContentType": "text/css"})
        expect(outcome(http.request("DELETE", url)), MISMATCH)
        for old, new in (("/three", "/four"), ("%2Fcss", "%2Fhtml"), ("Expires=", "Expires=1")):
            expect(outcome(http.request("GET", url.replace(old, new))), MISMATCH)
        response = http.request("GET", url)
        expect((response.data, response.headers["content-type"]), (content, "text/css"))


def expired_urls():
    place, presign = at(new_bucket()), client().generate_presigned_url
    put(place)
    with unittest.mock.patch("botocore.auth.get_current_datetime", lambda: hours_ago(2)):
        expired, valid = presign("get_object", place, 60), presign("get_object", place, 86_400)
    expect(outcome(http.request("GET", expired)), DENIED)
    expect(outcome(http.request("GET", valid)), "200")
    too_long = presign("get_object", place, 7 * 86_400 + 1)
    expect(outcome(http.request("GET", too_long)), "400 AuthorizationQueryParametersError")
    expired = client({"signature_version": "s3"}).generate_presigned_url("get_object", place, -7200)
    expect(outcome(http.request("GET", expired)), DENIED)


def presigned_urls_with_encryption():
    bucket, presign = new_bucket(), client().generate_presigned_url
    for name, headers in encryption_headers().items():
        kind, place, content = kinds()[name], at(bucket, name), body()
        url = presign("put_object", place | kind.write)
        expect(outcome(http.request("PUT", url, body=content, headers=headers)), "200")
        kind.check_stored(place, content)
        url = presign("get_object", place | kind.read)
        expect(http.request("GET", url, headers=headers if kind.read else {}).data, content)


def submit(form, content, changes=None):
    fields = {**form["fields"], **(changes or {}), "file": ("name.txt", content)}
    return outcome(http.request("POST", form["url"], fields=fields))


def a_form_redirects_to_any_address():
    bucket, fields = new_bucket(), {"success_action_redirect": "https://example.com/grüße"}
    form = client().generate_presigned_post(bucket, "a", fields, [fields])
    response = http.request("POST", form["url"], fields={**form["fields"], "file": ("a", b"b")})
    # Python reads the bytes of a header as Latin-1.
    location = response.headers.get("location", "").encode("latin-1").decode()
    expect((response.status, location.split("?")[0]), (303, fields["success_action_redirect"]))


def forms():
    for version, signature in zip(VERSIONS, ("x-amz-signature", "signature")):
        bucket = new_bucket()
        presign = client({"signature_version": version}).generate_presigned_post
        form = presign(bucket, "in/${filename}", Conditions=[["content-length-range", 100, 200]])
        expect(submit(form, body(99)), "400 EntityTooSmall")
        expect(submit(form, body(201)), "400 EntityTooLarge")
        expect(submit(form, body(), {"key": "out/a"}), DENIED)
        expect(submit(form, body(), {"x-amz-meta-added": CANARY * 2}), DENIED)
        expect(submit(form | {"url": f"{ENDPOINT}/{new_bucket()}"}, body()), DENIED)
        expect(submit(form | {"fields": {"key": "in/a"}}, body()), DENIED)
        expired = presign(bucket, "in/a", ExpiresIn=-7200)
        expect(submit(expired, body()), DENIED)
        expect(submit(form, body(), {signature: expired["fields"][signature]}), MISMATCH)
        expect(keys(bucket), [])
        expect(submit(form, body()), "204")
        expect(keys(bucket), ["in/name.txt"])
        for name, fields in encryption_headers().items():
            fields |= {"x-amz-meta-note": METADATA["note"], "success_action_status": "201"}
            conditions = [{field: value} for field, value in fields.items()]
            content = body(100_000) + b"\r\n--\r\n"
            expect(submit(presign(bucket, name, fields, conditions), content), "201")
            has(kinds()[name].check_stored(at(bucket, name), content), Metadata=METADATA)


if __name__ == "__main__":
    run(
        chunks, signed_headers, credentials, sessions, presigned_urls, expired_urls,
        presigned_urls_with_encryption, forms, a_form_redirects_to_any_address,
    )
