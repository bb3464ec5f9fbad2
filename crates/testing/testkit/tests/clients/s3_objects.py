"""boto3: buckets, objects, names, listings, tags, conditions, and what is not implemented."""

import concurrent.futures
import datetime

from botocore.exceptions import ClientError

from s3_common import (
    CANARY, METADATA, WRONG_ETAG, at, body, bucket_name, client, error_of, expect, has, keys,
    md5, new_bucket, put, read, refused, run, s3,
)

DAY = datetime.timedelta(days=1)
FAILED = "412 PreconditionFailed"
TAGS = [{"Key": "a", "Value": "1"}, {"Key": "b c", "Value": "ä+"}]
NAMES = [
    "a", "a/", "a/b", "a//b", "a/b/c", "a-b", "a0", "A", "/a", ".", "..", "../a", "a/./b", " ",
    "a b+c", "%2F", "?#&=", "<'\">", "back\\slash", "line\nbreak", "ä", "a\u0308", "日本/語",
    "\uff5e", "😀", "x" * 1024, "x" * 1023 + "y", "é" * 512, "d/" * 512,
]


def buckets():
    for name in ("ab", "Upper", "under_score", "-dash", "a..b", "192.168.0.1", "x" * 64):
        refused("400 InvalidBucketName", s3.create_bucket, Bucket=name)
    bucket = new_bucket()
    s3.head_bucket(Bucket=bucket)
    s3.get_bucket_location(Bucket=bucket)
    expect([entry["Name"] for entry in s3.list_buckets(Prefix=bucket)["Buckets"]], [bucket])
    put(at(bucket))
    refused("409 BucketAlreadyOwnedByYou", s3.create_bucket, Bucket=bucket)
    refused("409 BucketNotEmpty", s3.delete_bucket, Bucket=bucket)
    s3.delete_object(**at(bucket))
    s3.delete_bucket(Bucket=bucket)
    refused("404", s3.head_bucket, Bucket=bucket)
    refused("404 NoSuchBucket", s3.delete_bucket, Bucket=bucket)
    refused("404 NoSuchBucket", keys, bucket)
    refused("404 NoSuchBucket", put, at(bucket))
    refused("404 NoSuchBucket", read, at(bucket))
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    expect(keys(bucket), [])


def listings_name_the_region():
    bucket = new_bucket()
    head = s3.head_bucket(Bucket=bucket)
    has(head, AccessPointAlias=False)
    for call in (s3.list_objects, s3.list_objects_v2):
        headers = call(Bucket=bucket)["ResponseMetadata"]["HTTPHeaders"]
        expect(headers.get("x-amz-bucket-region"), head["BucketRegion"])


def errors_name_their_subject():
    bucket, missing = new_bucket(), bucket_name()
    for name in ("a/b", "/a", "<a&b> +%2F", "日本"):
        has(error_of(read, at(bucket, name)), Code="NoSuchKey", Key=name)
    # XML can't carry these names, and the error must stay readable.
    for name in ("a\x01", "a\uffff"):
        has(error_of(read, at(bucket, name)), Code="NoSuchKey", Key=None)
    has(error_of(s3.copy_object, **at(bucket), CopySource=at(bucket, "source")), Key="source")
    has(error_of(s3.copy_object, **at(bucket), CopySource=at(missing)), BucketName=missing)
    put(at(bucket))
    has(error_of(s3.copy_object, **at(missing), CopySource=at(bucket)), BucketName=missing)
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    for call in (
        s3.create_bucket, s3.delete_bucket, s3.get_bucket_policy, s3.get_bucket_tagging,
        s3.get_public_access_block, s3.get_bucket_ownership_controls,
    ):
        has(error_of(call, Bucket=bucket), BucketName=bucket)


def errors_say_what_to_correct():
    bucket = new_bucket()
    blocked = {
        "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"},
        "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]},
    }
    rules = {"ServerSideEncryptionConfiguration": {"Rules": [blocked]}}
    versions = {"Objects": [{"Key": "a", "VersionId": "1"}]}
    undeleted = s3.delete_objects(Bucket=bucket, Delete=versions)["Errors"][0]
    for error, code, words in (
        (error_of(s3.create_bucket, Bucket="Upper"), "InvalidBucketName", "lower case"),
        (error_of(put, at(bucket, "x" * 1025)), "KeyTooLongError", "1,024 bytes"),
        (error_of(s3.put_bucket_encryption, Bucket=bucket, **rules), "MalformedXML", "Blocked"),
        (undeleted, "NoSuchVersion", "version"),
    ):
        expect((error["Code"], words in error["Message"]), (code, True))


def the_name_of_an_operation_in_the_url_decides_nothing():
    def claim_to_be_an_upload(request, **_):
        request.url += "&x-id=PutObject"

    place, other = at(new_bucket()), client()
    other.meta.events.register("before-sign.s3.PutObjectTagging", claim_to_be_an_upload)
    content = put(place)
    other.put_object_tagging(**place, Tagging={"TagSet": TAGS})
    has(s3.get_object_tagging(**place), TagSet=TAGS)
    expect(read(place), content)


def headers_and_metadata():
    place = at(new_bucket())
    refused("404 NoSuchKey", read, place)
    refused("400 MetadataTooLarge", put, place, Metadata={"note": CANARY * 520})
    headers = {
        "ContentType": "text/plain", "CacheControl": "no-cache", "ContentLanguage": "de",
        "ContentDisposition": 'attachment; filename="a"', "ContentEncoding": "gzip",
        "Metadata": {**METADATA, "spaces": f"{CANARY}   {CANARY}"},
    }
    content = put(place, **headers)
    for call in (s3.head_object, s3.get_object):
        has(call(**place), **headers, ContentLength=len(content), AcceptRanges="bytes")
    answer = s3.get_object(**place, ResponseContentType="a/b", ResponseCacheControl="private")
    has(answer, ContentType="a/b", CacheControl="private")
    content = put(place)
    has(s3.head_object(**place), Metadata={}, CacheControl=None, ContentEncoding=None)
    expect(read(place, VersionId="null"), content)


def ranges():
    place = at(new_bucket())
    content = put(place, 100)
    spans = {"0-0": (0, 0), "90-": (90, 99), "-5": (95, 99), "-500": (0, 99), "7-500": (7, 99)}
    for span, (first, last) in spans.items():
        answer = s3.get_object(**place, Range=f"bytes={span}")
        has(answer["ResponseMetadata"], HTTPStatusCode=206)
        has(answer, ContentRange=f"bytes {first}-{last}/100")
        expect(answer["Body"].read(), content[first : last + 1])
    for ignored in ("bytes=9-1", "lines=1-2", "bytes=0-1,5-6"):
        expect(read(place, Range=ignored), content)
    expect(read(place, PartNumber=1), content)
    refused("400 InvalidRequest", read, place, PartNumber=1, Range="bytes=0-1")
    refused("416 InvalidRange", read, place, Range="bytes=100-")
    put(place, 0)
    refused("416 InvalidRange", read, place, Range="bytes=0-")


def listed(operation, **request):
    """The names and common prefixes of all pages, in order."""
    found = []
    for page in s3.get_paginator(operation).paginate(**request, PaginationConfig={"PageSize": 3}):
        names = [entry["Key"] for entry in page.get("Contents", page.get("Versions", []))]
        expect(names, sorted(names))
        names += [entry["Prefix"] for entry in page.get("CommonPrefixes", [])]
        assert len(names) <= 3, page
        found += sorted(names)
    return found


def names_and_listings():
    bucket, other = new_bucket(), at(new_bucket())
    refused("400 KeyTooLongError", put, at(bucket, "é" * 512 + "x"))
    contents = {name: put(at(bucket, name)) for name in NAMES}
    for name, content in contents.items():
        s3.copy_object(**other, CopySource=at(bucket, name))
        expect((name, read(at(bucket, name)), read(other)), (name, content, content))
    for prefix, delimiter in (("", ""), ("", "/"), ("a", "/"), ("a/", "/"), ("a", "/b"), ("z", "")):
        rests = [name.removeprefix(prefix) for name in NAMES if name.startswith(prefix)]
        if delimiter:
            rests = {"".join(rest.partition(delimiter)[:2]) for rest in rests}
        for operation in ("list_objects", "list_objects_v2", "list_object_versions"):
            found = listed(operation, Bucket=bucket, Prefix=prefix, Delimiter=delimiter)
            expect((operation, found), (operation, sorted(prefix + rest for rest in rests)))
    page = s3.list_objects_v2(Bucket=bucket, StartAfter="a/b", MaxKeys=1)
    has(page, KeyCount=1, IsTruncated=True, StartAfter="a/b")
    has(page["Contents"][0], Key="a/b/c", Size=200, ETag=f'"{md5(contents["a/b/c"]).hex()}"')
    has(s3.list_objects_v2(Bucket=bucket, MaxKeys=0), KeyCount=0, IsTruncated=False)
    has(s3.list_object_versions(Bucket=bucket)["Versions"][0], VersionId="null", IsLatest=True)
    markers = {"KeyMarker": "a", "VersionIdMarker": "null"}
    has(s3.list_object_versions(Bucket=bucket, **markers), **markers)

    names = sorted([*NAMES, "missing"])
    answer = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in names]})
    expect(sorted(entry["Key"] for entry in answer["Deleted"]), names)
    expect(listed("list_objects_v2", Bucket=bucket, Delimiter="/"), [])


def tags():
    place = at(new_bucket())
    refused("404 NoSuchKey", s3.put_object_tagging, **place, Tagging={"TagSet": TAGS})
    content = put(place, Tagging="a=1&b%20c=%C3%A4%2B")
    has(s3.get_object(**place), TagCount=2)
    for wrong in (TAGS * 2, [{"Key": str(number), "Value": ""} for number in range(11)]):
        refused("400", s3.put_object_tagging, **place, Tagging={"TagSet": wrong})
    has(s3.get_object_tagging(**place), TagSet=TAGS)
    s3.put_object_tagging(**place, Tagging={"TagSet": TAGS[1:]})
    has(s3.get_object_tagging(**place), TagSet=TAGS[1:])
    s3.delete_object_tagging(**place)
    has(s3.get_object_tagging(**place), TagSet=[])
    expect(read(place), content)


def copies():
    source, target = at(new_bucket()), at(new_bucket())
    refused("404 NoSuchKey", s3.copy_object, **target, CopySource=source)
    refused("404 NoSuchBucket", s3.copy_object, **target, CopySource=at(bucket_name()))
    content = put(source, Metadata=METADATA, ContentType="a/b", Tagging="a=1")
    s3.copy_object(**source, CopySource=source)
    expect(read(source), content)
    new = {"Metadata": {"other": CANARY * 2}, "ContentType": "c/d"}
    owner = s3.list_buckets()["Owner"]["ID"]
    for name in ("ExpectedBucketOwner", "ExpectedSourceBucketOwner"):
        refused("403 AccessDenied", s3.copy_object, **target, CopySource=source, **{name: "9" * 12})
        s3.copy_object(**target, CopySource=source, **{name: owner})
    s3.copy_object(**target, CopySource=source, **new)
    s3.delete_object(**source)
    has(s3.get_object(**target), Metadata=METADATA, ContentType="a/b", TagCount=1)
    replace = {"MetadataDirective": "REPLACE", "TaggingDirective": "REPLACE", "Tagging": "x=&y="}
    s3.copy_object(**target, CopySource=target, **new, **replace)
    has(s3.get_object(**target), **new, TagCount=2)
    expect(read(target), content)


def conditional_reads():
    place = at(new_bucket())
    content = put(place)
    head = s3.head_object(**place)
    etag, time = head["ETag"], head["LastModified"]
    copy = {**place, "Key": "copy", "CopySource": place}
    for name, holds, fails, status in (
        ("IfMatch", etag, WRONG_ETAG, "412"), ("IfUnmodifiedSince", time, time - DAY, "412"),
        ("IfNoneMatch", WRONG_ETAG, etag, "304"), ("IfModifiedSince", time - DAY, time, "304"),
    ):
        refused(status, read, place, **{name: fails})
        refused(status, s3.head_object, **place, **{name: fails})
        refused(FAILED, s3.copy_object, **copy, **{f"CopySource{name}": fails})
        expect(read(place, **{name: holds}), content)
        s3.copy_object(**copy, **{f"CopySource{name}": holds})
    # A condition on the ETag overrides one on the time (RFC 9110, section 13.2.2).
    expect(read(place, IfMatch=etag, IfUnmodifiedSince=time - DAY), content)
    refused("304", read, place, IfNoneMatch=etag, IfModifiedSince=time - DAY)


def conditional_writes():
    bucket = new_bucket()
    place, source = at(bucket), at(bucket, "source")
    refused("404 NoSuchKey", put, place, IfMatch=WRONG_ETAG)
    content = put(place, IfNoneMatch="*")
    put(source)
    for condition in ({"IfNoneMatch": "*"}, {"IfMatch": WRONG_ETAG}):
        refused(FAILED, put, place, **condition)
        refused(FAILED, s3.copy_object, **place, CopySource=source, **condition)
    refused(FAILED, s3.delete_object, **place, IfMatch=WRONG_ETAG)
    objects = [{"Key": "object", "ETag": WRONG_ETAG}, {"Key": "source"}]
    answer = s3.delete_objects(Bucket=bucket, Delete={"Objects": objects, "Quiet": True})
    has(answer, Deleted=None)
    has(answer["Errors"][0], Key="object", Code="PreconditionFailed")
    content = put(place, IfMatch=f'"{md5(content).hex()}"')
    s3.delete_object(**place, IfMatch=f'"{md5(content).hex()}"')
    s3.delete_object(**place)
    expect(keys(bucket), [])


def only_one_of_concurrent_creations_succeeds():
    place = at(new_bucket())

    def create(content):
        try:
            s3.put_object(**place, Body=content, IfNoneMatch="*")
            return content
        except ClientError as refusal:
            assert refusal.response["ResponseMetadata"]["HTTPStatusCode"] in (409, 412), refusal
            return None

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        stored = list(filter(None, pool.map(create, [body(100_000) for _ in range(8)])))
    expect(stored, [read(place)])


def missing_features():
    bucket, missing = new_bucket(), "501 NotImplemented"
    content = put(at(bucket), ACL="private")
    refused(missing, put, at(bucket), ACL="public-read")
    refused(missing, put, at(bucket), ObjectLockLegalHoldStatus="ON")
    refused(missing, s3.put_object_acl, **at(bucket), ACL="public-read")
    refused(missing, s3.put_object_legal_hold, **at(bucket), LegalHold={"Status": "ON"})
    refused(missing, s3.create_bucket, Bucket=bucket_name(), ObjectLockEnabledForBucket=True)
    enabled = {"Status": "Enabled"}
    refused(missing, s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=enabled)
    cors = {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}
    refused(missing, s3.put_bucket_cors, Bucket=bucket, CORSConfiguration=cors)
    has(s3.get_bucket_versioning(Bucket=bucket), Status=None)
    refused(missing, s3.get_bucket_cors, Bucket=bucket)
    refused(missing, s3.get_bucket_lifecycle_configuration, Bucket=bucket)
    refused(missing, s3.get_object_lock_configuration, Bucket=bucket)
    expect(read(at(bucket)), content)


if __name__ == "__main__":
    run(
        buckets, headers_and_metadata, ranges, names_and_listings, tags, copies, conditional_reads,
        conditional_writes, only_one_of_concurrent_creations_succeeds, missing_features,
        listings_name_the_region, errors_name_their_subject, errors_say_what_to_correct,
        the_name_of_an_operation_in_the_url_decides_nothing,
    )
