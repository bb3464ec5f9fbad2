"""boto3: multipart uploads, and the checksums of objects and parts."""

import functools
import hashlib
import zlib

from s3_common import (
    CUSTOMER, METADATA, OTHER_CUSTOMER, PART_BYTES_MIN, WRONG_ETAG, at, b64, begin, body, complete,
    error_of, expect, has, keys, kinds, md5, new_bucket, part, put, read, refused, run, s3,
)

# The odd size puts the boundary between the parts inside a block of any cipher.
FIRST, LAST = body(PART_BYTES_MIN + 1), body(1000)


def encoded(customer):
    """boto3 does not encode the customer's key for ListParts and GetObjectAttributes."""
    key = customer["SSECustomerKey"]
    return customer | {"SSECustomerKey": b64(key), "SSECustomerKeyMD5": b64(md5(key))}


def crc(polynomial, size):
    """A reflected CRC of `size` bytes. boto3 has CRC32C and CRC64NVME only with a C library."""
    ones, table = (1 << 8 * size) - 1, list(range(256))
    for _ in range(8):
        table = [entry >> 1 ^ (polynomial if entry & 1 else 0) for entry in table]

    @functools.cache
    def update(state, data):
        for byte in data:
            state = table[state & 255 ^ byte] ^ state >> 8
        return state

    return lambda *pieces: (functools.reduce(update, pieces, ones) ^ ones).to_bytes(size, "big")


# Each function digests the concatenation of its arguments.
DIGESTS = {
    "CRC32": lambda *pieces: zlib.crc32(b"".join(pieces)).to_bytes(4, "big"),
    "CRC32C": crc(0x82F63B78, 4),
    "CRC64NVME": crc(0x9A6C9329AC4BC9B5, 8),
    "SHA1": lambda *pieces: hashlib.sha1(b"".join(pieces)).digest(),
    "SHA256": lambda *pieces: hashlib.sha256(b"".join(pieces)).digest(),
}
assert DIGESTS["CRC32C"](b"123456789").hex() == "e3069283"
assert DIGESTS["CRC64NVME"](b"1234", b"56789").hex() == "ae8b14860a799888"


def checksum(algorithm, *pieces, suffix=""):
    return {f"Checksum{algorithm}": b64(DIGESTS[algorithm](*pieces)) + suffix}


def each_kind():
    bucket, border = new_bucket(), f"bytes={len(FIRST) - 100}-{len(FIRST) + 99}"
    for name, kind in kinds().items():
        place = at(bucket, name)
        upload = begin(place, Metadata=METADATA, Tagging="a=b", **kind.write)
        kind.check(s3.upload_part(**upload, PartNumber=2, Body=body(), **kind.read))  # Replaced.
        part(upload, 3, body(), **kind.read)  # Left out.
        last, first = part(upload, 2, LAST, **kind.read), part(upload, 1, FIRST, **kind.read)
        refused("404 NoSuchKey", read, place, **kind.read)
        etag = complete(upload, [first, last], **kind.read)["ETag"]
        expect(etag == f'"{md5(md5(FIRST) + md5(LAST)).hex()}-2"', name in ("default", "s3"))
        has(kind.check_stored(place, FIRST + LAST), ETag=etag, Metadata=METADATA, TagCount=1)
        expect(read(place, Range=border, **kind.read), FIRST[-100:] + LAST[:100])
        expect(read(place, PartNumber=2, **kind.read), LAST)
        refused("400 InvalidPart", read, place, PartNumber=3)
        head = s3.head_object(**place, PartNumber=1, **kind.read)
        has(head, PartsCount=2, ContentLength=len(FIRST))

        target = at(bucket, f"{name}-copy")
        upload = begin(target, **kind.write)
        source = {"CopySource": place, "CopySourceRange": border, **kind.source}
        answer = kind.check(s3.upload_part_copy(**upload, PartNumber=7, **source, **kind.read))
        complete(upload, [{"PartNumber": 7, "ETag": answer["CopyPartResult"]["ETag"]}], **kind.read)
        kind.check_stored(target, FIRST[-100:] + LAST[:100])
        # An unfinished upload stays behind for the search of the store.
        part(begin(target, Metadata=METADATA, **kind.write), 1, LAST, **kind.read)


def refusals_leave_the_upload_usable():
    place = at(new_bucket())
    old, upload = put(place), begin(place)
    one, two, last = part(upload, 1, FIRST), part(upload, 2, FIRST[2:]), part(upload, 10_000, LAST)
    refused("400 InvalidArgument", part, upload, 0, LAST)
    refused("400 InvalidArgument", part, upload, 10_001, LAST)
    refused("400 BadDigest", part, upload, 1, LAST, ContentMD5=b64(md5(b"")))
    refused("404 NoSuchUpload", part, upload | {"Key": "other"}, 1, LAST)
    refused("404 NoSuchUpload", part, upload | {"UploadId": "../unknown"}, 1, LAST)
    beyond = {"CopySource": place, "CopySourceRange": "bytes=0-200"}
    refused("400", s3.upload_part_copy, **upload, PartNumber=3, **beyond)
    refused("400", complete, upload, [])
    refused("400 EntityTooSmall", complete, upload, [two, last])
    refused("400 InvalidPartOrder", complete, upload, [one, one])
    refused("400 InvalidPartOrder", complete, upload, [last, one])
    refused("400 InvalidPart", complete, upload, [one | {"ETag": WRONG_ETAG}])
    refused("400 InvalidPart", complete, upload, [one | {"PartNumber": 4}])
    refused("412 PreconditionFailed", complete, upload, [one, last], IfNoneMatch="*")
    refused("412 PreconditionFailed", complete, upload, [one, last], IfMatch=WRONG_ETAG)
    expect(read(place), old)
    complete(upload, [one, last], IfMatch=f'"{md5(old).hex()}"')
    refused("404 NoSuchUpload", part, upload, 1, LAST)
    expect(read(place), FIRST + LAST)


def errors_name_the_upload_and_the_part():
    upload = begin(at(new_bucket()))
    one, two = part(upload, 1, LAST), part(upload, 2, LAST)
    sizes = {"ProposedSize": str(len(LAST)), "MinSizeAllowed": str(PART_BYTES_MIN)}
    has(error_of(complete, upload, [one, two]), **sizes, PartNumber="1", ETag=md5(LAST).hex())
    has(error_of(complete, upload, [two, one]), UploadId=upload["UploadId"])
    wrong = error_of(complete, upload, [two | {"ETag": WRONG_ETAG}])
    has(wrong, UploadId=upload["UploadId"], PartNumber="2", ETag=WRONG_ETAG.strip('"'))
    has(error_of(s3.list_parts, **upload | {"UploadId": "<a>"}), UploadId="<a>")


def listings_have_markers_and_kinds_of_checksum():
    bucket, kind = new_bucket(), {"ChecksumAlgorithm": "SHA1", "ChecksumType": "COMPOSITE"}
    empty = s3.list_multipart_uploads(Bucket=bucket)
    has(empty, UploadIdMarker="", NextKeyMarker=None, IsTruncated=False)
    upload = begin(at(bucket, "parts"), **kind)
    page = s3.list_multipart_uploads(Bucket=bucket)
    has(page, NextKeyMarker=None, IsTruncated=False)
    has(page["Uploads"][0], **kind, Initiator=page["Uploads"][0]["Owner"])
    parts = s3.list_parts(**upload)
    has(parts, **kind, Initiator=parts["Owner"])

    value = checksum("SHA1", LAST)
    complete(upload, [part(upload, 1, LAST, **value) | value])
    s3.put_object(**at(bucket, "whole"), Body=LAST, **value)
    for entries in (
        s3.list_objects(Bucket=bucket)["Contents"],
        s3.list_objects_v2(Bucket=bucket)["Contents"],
        s3.list_object_versions(Bucket=bucket)["Versions"],
    ):
        for entry, scope in zip(entries, ("COMPOSITE", "FULL_OBJECT"), strict=True):
            has(entry, ChecksumAlgorithm=["SHA1"], ChecksumType=scope)


def a_completion_with_an_unsupported_checksum_is_refused():
    upload = begin(at(new_bucket()))
    entry = part(upload, 1, LAST)
    for algorithm in ("MD5", "SHA512", "XXHASH3", "XXHASH64", "XXHASH128"):
        refused("400 MalformedXML", complete, upload, [entry | {f"Checksum{algorithm}": "AAAA"}])
    complete(upload, [entry])


def only_a_range_with_all_the_content_has_its_checksum():
    place, value = at(new_bucket()), checksum("SHA1", LAST)
    get = functools.partial(s3.get_object, **place, ChecksumMode="ENABLED")
    s3.put_object(**place, Body=LAST, **value)
    has(get(PartNumber=1), **value)
    has(get(Range="bytes=0-5000"), **value)
    has(get(Range="bytes=1-"), ChecksumSHA1=None)
    upload = begin(place, ChecksumAlgorithm="SHA1")
    complete(upload, [part(upload, 1, LAST, **value) | value])
    has(get(PartNumber=1), ChecksumSHA1=None)


def parts_need_the_customers_key():
    place = at(new_bucket())
    upload = begin(place, **CUSTOMER)
    refused("400", part, upload, 1, LAST)
    refused("400", part, upload, 1, LAST, **OTHER_CUSTOMER)
    refused("400", part, begin(place), 1, LAST, **CUSTOMER)


def a_part_that_is_sent_again_keeps_its_etag():
    bucket, etags = new_bucket(), set()
    for name in ("kms", "bucket-key", "bucket-key", "dsse", "customer", "customer"):
        kind, place = kinds()[name], at(bucket, name)
        upload = begin(place, **kind.write)
        other, first = part(upload, 1, body(1000), **kind.read), part(upload, 1, LAST, **kind.read)
        expect(part(upload, 1, LAST, **kind.read), first)
        etags |= {other["ETag"], first["ETag"], part(upload, 2, LAST, **kind.read)["ETag"]}
        refused("400 InvalidPart", complete, upload, [other])
        complete(upload, [first])
        kind.check_stored(place, LAST)
    # Equal content can't be recognised in another part or upload, even under the same data key.
    expect(len(etags), 18)


def paged(operation, member, **request):
    pages = s3.get_paginator(operation).paginate(**request, PaginationConfig={"PageSize": 1})
    return [entry for page in pages for entry in page.get(member, [])]


def listings_and_abort():
    bucket, names = new_bucket(), ["a", "a", "b/c", "b/d", "ä +"]
    uploads = [begin(at(bucket, name)) for name in names]
    found = paged("list_multipart_uploads", "Uploads", Bucket=bucket)
    expect([entry["Key"] for entry in found], names)
    expect({entry["UploadId"] for entry in found}, {upload["UploadId"] for upload in uploads})
    answer = s3.list_multipart_uploads(Bucket=bucket, Prefix="b", Delimiter="/")
    has(answer, CommonPrefixes=[{"Prefix": "b/"}], Uploads=None)
    parts = [part(uploads[0], number, body()) for number in (1, 2, 10)]
    for got, wanted in zip(paged("list_parts", "Parts", **uploads[0]), parts, strict=True):
        has(got, **wanted, Size=200)
    expect(keys(bucket), [])
    for upload in uploads:
        s3.abort_multipart_upload(**upload)
    refused("404 NoSuchUpload", s3.list_parts, **uploads[0])
    refused("404 NoSuchUpload", complete, uploads[0], parts[:1])
    has(s3.list_multipart_uploads(Bucket=bucket), Uploads=None)


def checksums_of_objects():
    bucket = new_bucket()
    for name in ("s3", "kms", "customer"):
        kind, place = kinds()[name], at(bucket, name)
        refused("400 InvalidDigest", put, place, ContentMD5="short", **kind.write)
        refused("400 BadDigest", put, place, ContentMD5=b64(md5(LAST)), **kind.write)
        s3.put_object(**place, Body=LAST, ContentMD5=b64(md5(LAST)), **kind.write)
        for algorithm in DIGESTS:
            value = checksum(algorithm, LAST)
            copy = {"CopySource": place, "ChecksumAlgorithm": algorithm, **kind.source}
            copied = s3.copy_object(**at(bucket), **copy)["CopyObjectResult"]
            has(copied, **value, ChecksumType="FULL_OBJECT")
            has(s3.put_object(**place, Body=LAST, **value, **kind.write), **value)
            refused("400 BadDigest", put, place, **value, **kind.write)
            head = s3.head_object(**place, ChecksumMode="ENABLED", **kind.read)
            has(head, **value, ChecksumType="FULL_OBJECT")


def checksums_of_uploads():
    bucket = new_bucket()
    refused("400", begin, at(bucket), ChecksumAlgorithm="SHA256", ChecksumType="FULL_OBJECT")
    refused("400", begin, at(bucket), ChecksumAlgorithm="CRC64NVME", ChecksumType="COMPOSITE")
    cases = [(algorithm, "COMPOSITE") for algorithm in DIGESTS if algorithm != "CRC64NVME"]
    cases += [(algorithm, "FULL_OBJECT") for algorithm in DIGESTS if "CRC" in algorithm]
    for (algorithm, scope), kind in zip(cases, kinds().values(), strict=True):
        place = at(bucket, f"{algorithm}-{scope}")
        upload = begin(place, ChecksumAlgorithm=algorithm, ChecksumType=scope, **kind.write)
        parts, wrong = [], checksum(algorithm, b"wrong")
        for number, content in enumerate((FIRST, LAST), 1):
            value = checksum(algorithm, content)
            parts.append(part(upload, number, content, **value, **kind.read) | value)
        key = encoded(CUSTOMER) if kind.read else {}
        # A listing uses no KMS key, so it must not reveal a digest of what such a key protects.
        under_kms = kind.write.get("ServerSideEncryption", "").startswith("aws:kms")
        shown = parts[1] | (dict.fromkeys(value) if under_kms else {})
        has(s3.list_parts(**upload, **key)["Parts"][1], **shown)
        if kind.read:
            listed = {"MultipartUpload": {"Parts": parts}}
            refused("400 InvalidRequest", s3.complete_multipart_upload, **upload, **listed)
        options = {"ChecksumType": scope, **kind.read}
        if scope == "COMPOSITE":
            whole = checksum(algorithm, *map(DIGESTS[algorithm], (FIRST, LAST)), suffix="-2")
            refused("400 InvalidPart", complete, upload, [parts[0], parts[1] | wrong], **options)
        else:
            whole = checksum(algorithm, FIRST, LAST)
            refused("400 BadDigest", complete, upload, parts, **wrong, **options)
        has(complete(upload, parts, **whole, **options), **whole, ChecksumType=scope)
        head = s3.head_object(**place, ChecksumMode="ENABLED", **kind.read)
        has(head, **whole, ChecksumType=scope)
        expect(read(place, PartNumber=2, **kind.read), LAST)


def a_completion_without_the_key_confirms_no_checksum():
    for name in ("kms", "customer"):
        kind = kinds()[name]
        upload = begin(at(new_bucket()), **kind.write)
        first = part(upload, 1, LAST, **checksum("SHA256", LAST), **kind.read)
        second = part(upload, 2, LAST, **kind.read)
        for guess in (LAST, b"wrong"):
            refused("400 EntityTooSmall", complete, upload, [first | checksum("SHA256", guess), second])


def attributes():
    everything = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"]
    ask = functools.partial(s3.get_object_attributes, ObjectAttributes=everything)
    place, value = at(new_bucket()), checksum("SHA1", LAST)
    refused("404 NoSuchKey", ask, **place)
    etag = s3.put_object(**place, Body=LAST, **value, **CUSTOMER)["ETag"]
    key = encoded(CUSTOMER)
    refused("400 InvalidRequest", ask, **place)
    refused("400 InvalidArgument", ask, **place, **encoded(OTHER_CUSTOMER))
    refused("400 InvalidArgument", ask, **place, **key, ObjectAttributes=["Colour"])
    whole = value | {"ChecksumType": "FULL_OBJECT"}
    answer = ask(**place, **key)
    has(answer, ETag=etag.strip('"'), Checksum=whole, ObjectSize=len(LAST), ObjectParts=None)
    has(ask(**place, **key, ObjectAttributes=["StorageClass"]), StorageClass="STANDARD", ETag=None)

    upload = begin(place)
    complete(upload, [part(upload, 1, FIRST), part(upload, 2, LAST)])
    first = ask(**place, MaxParts=1)["ObjectParts"]
    has(first, TotalPartsCount=2, IsTruncated=True, Parts=[{"PartNumber": 1, "Size": len(FIRST)}])
    rest = ask(**place, PartNumberMarker=first["NextPartNumberMarker"])["ObjectParts"]
    has(rest, IsTruncated=False, Parts=[{"PartNumber": 2, "Size": len(LAST)}])


if __name__ == "__main__":
    run(
        each_kind, refusals_leave_the_upload_usable, parts_need_the_customers_key,
        a_part_that_is_sent_again_keeps_its_etag, listings_and_abort, checksums_of_objects,
        checksums_of_uploads, a_completion_without_the_key_confirms_no_checksum, attributes,
        errors_name_the_upload_and_the_part, listings_have_markers_and_kinds_of_checksum,
        only_a_range_with_all_the_content_has_its_checksum,
        a_completion_with_an_unsupported_checksum_is_refused,
    )
