"""Version 2 of the AWS CLI: docs/applications/aws-clients/awscli.md as printed, and S3 with the first commands and the rights of docs/integrations/s3-gateway.md."""

import json
import os
import re
from pathlib import Path

from sandbox import blocks, fails, run, sh, strongroom

EXAMPLE, PROFILE = blocks("applications/aws-clients/awscli.md", "sh")
# A call that is repeated would hide that it failed.
os.environ["AWS_MAX_ATTEMPTS"] = "1"


def it_is_version_2():
    version = sh("aws --version")
    print(version, end="")
    assert version.startswith("aws-cli/2."), version


def the_example_encrypts_and_decrypts():
    fails("SSL validation failed", sh, "unset AWS_CA_BUNDLE; aws kms list-keys")
    key = sh("aws kms create-key --query KeyMetadata.KeyId --output text").strip()
    sh(f"aws kms create-alias --alias-name alias/orders --target-key-id {key}")
    letter, identity = sh(EXAMPLE).split("\n", 1)
    assert letter == "hello", letter
    identity, printed = json.loads(identity), json.loads(blocks("applications/aws-clients/awscli.md", "text")[0])
    assert identity == printed | {"UserId": identity["UserId"]}, identity


def plaintext_in_an_argument_is_base64():
    encrypt = "aws kms encrypt --key-id alias/orders --plaintext hello --query CiphertextBlob --output text"
    fails("Invalid base64", sh, encrypt)
    blob = sh(f"{encrypt} --cli-binary-format raw-in-base64-out").strip()
    assert sh(f"aws kms decrypt --ciphertext-blob {blob} --query Plaintext --output text | base64 --decode") == "hello"


def a_profile_replaces_the_variables():
    # The example unsets all variables of AWS, but no test may ask a metadata service.
    keep = 'aws() { AWS_EC2_METADATA_DISABLED=true command aws "$@"; }\n'
    answers = sh(f"{keep}{PROFILE}aws --profile strongroom iam list-users")
    assert '"alias/orders"' in answers and '"UserName": "aws"' in answers, answers


def the_gateway_stores_a_stream():
    example = next(it for it in blocks("integrations/s3-gateway.md", "console") if "aws s3 mb s3://first" in it)
    said = sh("\n".join(re.findall(r"^\$ (.*aws s3 .*)", example, re.M)))
    assert said == "make_bucket: first\nhello\n", said


def as_shop(script):
    return sh(f". ./shop.env; {script}")


def files_go_through_the_gateway_with_the_printed_rights():
    Path("policy.json").write_text(next(it for it in blocks("integrations/s3-gateway.md", "json") if "kms:ViaService" in it))
    sh("aws s3 mb s3://invoices; aws iam create-user --user-name shop; strongroom access-key create shop --env-out shop.env")
    fails("AccessDenied", as_shop, "aws s3 ls s3://invoices")
    sh("aws iam put-user-policy --user-name shop --policy-name invoices --policy-document file://policy.json")
    # The CLI transfers a file of 8 MiB or more in parts.
    sh("mkdir sent; touch sent/empty; echo small >'sent/a b+c'; head --bytes 9000000 /dev/urandom >sent/large")
    # Version 2 has a second engine for transfers, written in C.
    for engine in "crt", "classic":
        sh(f"aws configure set s3.preferred_transfer_client {engine}")
        as_shop(f"aws s3 sync sent s3://invoices/{engine} --sse aws:kms --sse-kms-key-id $KEY")
        as_shop(f"aws s3 sync s3://invoices/{engine} {engine}; diff --recursive sent {engine}")
        head = json.loads(as_shop(f"aws s3api head-object --bucket invoices --key {engine}/large --checksum-mode ENABLED"))
        assert head["ServerSideEncryption"] == "aws:kms" and head["SSEKMSKeyId"].endswith(os.environ["KEY"]), head
        assert head["ETag"].endswith('-2"') and "ChecksumCRC64NVME" in head, head
    assert as_shop('curl --silent --fail --cacert $AWS_CA_BUNDLE "$(aws s3 presign "s3://invoices/classic/a b+c")"') == "small\n"


def a_copy_in_parts_keeps_the_tags():
    sh("aws s3api put-object-tagging --bucket invoices --key classic/large --tagging 'TagSet=[{Key=year,Value=first}]'")
    sh("aws s3 cp s3://invoices/classic/large s3://first/copy; aws s3 cp s3://first/copy - | cmp sent/large")
    tags = json.loads(sh("aws s3api get-object-tagging --bucket first --key copy"))
    assert tags["TagSet"] == [{"Key": "year", "Value": "first"}], tags


def a_disabled_key_ends_access_until_it_is_enabled():
    read = "aws s3 cp s3://invoices/classic/large - | cmp sent/large"
    strongroom("key rotate $KEY")
    sh("aws kms disable-key --key-id $KEY")
    fails("(DisabledException)", sh, "aws kms generate-data-key --key-id $KEY --key-spec AES_256")
    fails("KMS.DisabledException", as_shop, read)
    sh("aws kms enable-key --key-id $KEY")
    as_shop(read)


run(
    it_is_version_2,
    the_example_encrypts_and_decrypts,
    plaintext_in_an_argument_is_base64,
    a_profile_replaces_the_variables,
    the_gateway_stores_a_stream,
    files_go_through_the_gateway_with_the_printed_rights,
    a_copy_in_parts_keeps_the_tags,
    a_disabled_key_ends_access_until_it_is_enabled,
    tools=["awscli-2/bin/aws"],
)
