"""The suite of `application` against moto, the emulator, and its least policy; the recipes for pytest in docs/applications/emulator.md.

LocalStack is not run. That the suite passes against moto shows that it is not tailored to the emulator.
"""

import os
import re
import shutil
from pathlib import Path

import boto3
import pytest
from botocore.exceptions import ClientError
from harness import emulator, fails, printed, run, server, sh

TESTS = 20
COUNTS_KEYS = """
@pytest.mark.parametrize("turn", range(2))
def test_each_test_begins_with_the_seed(turn):
    kms = boto3.client("kms")
    assert len(kms.list_keys()["Keys"]) == 2
    kms.create_key()
    kms.schedule_key_deletion(KeyId=kms.encrypt(KeyId="alias/orders", Plaintext=b"hello")["KeyId"])
"""
os.environ["PYTEST_ADDOPTS"] = "--quiet --tb=short"


def suite_passes(script, tests=TESTS):
    """Requires that the script runs pytest on the application, and that no test is skipped."""
    shutil.copytree(Path(__file__).with_name("application"), ".", dirs_exist_ok=True)
    said = sh(script)
    assert re.search(rf"^{tests} passed", said, re.M), said


def the_suite_passes_against_moto():
    with server("env MOTO_ACCOUNT_ID=000000000000 moto_server --host 127.0.0.1 --port 4566", "Running on"):
        suite_passes("pytest")


def moto_serves_the_rest():
    with emulator(), server("moto_server --host 127.0.0.1 --port 5000", "Running on"):
        said = sh(printed("console", "AWS_ENDPOINT_URL_KMS="))
        assert "TopicArn" in said, said
        assert len(boto3.Session().client("kms").list_keys()["Keys"]) == 1


def it_passes_against_the_emulator_without_any_setting():
    with server("env STRONGROOM_DEV_EMULATOR=1 strongroom", "# Ready."):
        suite_passes("pytest")


def the_fixture_runs_beside_another_emulator_and_resets_its_own():
    Path("conftest.py").write_text(printed("python", "subprocess"))
    Path("test_page.py").write_text(printed("python", "create_access_key") + COUNTS_KEYS)
    with emulator():
        # As in a terminal that was used for another server before.
        left_over = "AWS_ENDPOINT_URL_KMS=https://127.0.0.1:1"
        suite_passes(f"{left_over} STRONGROOM_DEV_APPLY=seed.toml pytest", TESTS + 3)
        assert boto3.Session().client("kms").list_keys()["Keys"] == []
    assert "strongroom" not in sh("cat /proc/[0-9]*/comm", check=False)
    fails("the emulator did not start", sh, "STRONGROOM_DEV_APPLY=missing.toml pytest --exitfirst")


def the_least_policy_lets_it_pass_again_and_denies_the_rest():
    with emulator("--apply"):
        suite_passes(printed("console", "$ strongroom policy generate"))
        # The page names this exception: no policy can foresee a random id.
        exception = "test_paperwork.py::test_a_random_key_id_is_not_found"
        again = printed("console", "policy attach")
        suite_passes(f"PYTEST_ADDOPTS+=' --deselect {exception}'\n{again}echo $id $secret >credentials", TESTS - 1)
        key_id, secret = Path("credentials").read_text().split()
        fails("AccessDeniedException", sh, f"AWS_ACCESS_KEY_ID={key_id} AWS_SECRET_ACCESS_KEY={secret} pytest {exception}")
        # The second run was really that user's.
        assert "kms:Sign" in sh("strongroom policy generate app")
        untouched_things_are_denied(boto3.Session(), boto3.Session(key_id, secret))


def untouched_things_are_denied(administrator, application):
    kms = administrator.client("kms")
    orders, payroll = (kms.encrypt(KeyId=f"alias/{it}", Plaintext=b"hello") for it in ("orders", "payroll"))
    later = kms.create_key()["KeyMetadata"]["KeyId"]
    own = application.client("kms").create_key(Tags=[{"TagKey": "application", "TagValue": "paperwork"}])["KeyMetadata"]["KeyId"]
    administrator.client("s3").create_bucket(Bucket="salaries")
    for service, operation, parameters in [
        ("kms", "decrypt", {"CiphertextBlob": payroll["CiphertextBlob"]}),
        ("kms", "describe_key", {"KeyId": "alias/payroll"}),
        ("kms", "generate_data_key", {"KeyId": later, "KeySpec": "AES_256"}),
        ("kms", "tag_resource", {"KeyId": later, "Tags": [{"TagKey": "application", "TagValue": "paperwork"}]}),
        ("kms", "encrypt", {"KeyId": "alias/orders", "Plaintext": b"hello"}),
        ("kms", "disable_key", {"KeyId": own}),
        ("kms", "delete_alias", {"AliasName": "alias/orders"}),
        ("kms", "schedule_key_deletion", {"KeyId": orders["KeyId"]}),
        ("kms", "schedule_key_deletion", {"KeyId": payroll["KeyId"]}),
        ("s3", "put_object", {"Bucket": "salaries", "Key": "may"}),
        ("s3", "get_object", {"Bucket": "salaries", "Key": "may"}),
        ("s3", "delete_object", {"Bucket": "exports", "Key": "today.csv"}),
        ("s3", "create_bucket", {"Bucket": "another"}),
        ("iam", "create_user", {"UserName": "another"}),
        ("iam", "create_access_key", {"UserName": "shop"}),
    ]:
        print("denies", operation)
        with pytest.raises(ClientError, match="AccessDenied"):
            getattr(application.client(service), operation)(**parameters)
        # Only the right was missing.
        getattr(administrator.client(service), operation)(**parameters)


run(
    the_suite_passes_against_moto,
    moto_serves_the_rest,
    it_passes_against_the_emulator_without_any_setting,
    the_fixture_runs_beside_another_emulator_and_resets_its_own,
    the_least_policy_lets_it_pass_again_and_denies_the_rest,
)
