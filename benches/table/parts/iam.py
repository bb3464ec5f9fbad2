"""The APIs of IAM and STS, one call at a time, beside moto."""

import base64
import json
import time
from collections.abc import Callable

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from .. import cluster as clusters
from .. import peers, timing
from ..cluster import Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup
from ..web import Aws, policy, text_of

# The cluster gets this provider's keys from a file, and never calls it.
PROVIDER = "id.example.com"


def measure(setup: Setup, section: Section) -> None:
    with clusters.running(setup) as cluster, peers.moto(setup) as moto:
        web_token = add_provider(cluster)
        previous = 0
        for size in setup.sizes(100):
            sides = [cluster.aws(), moto]
            record, numbers = section.at(size, "users"), range(previous, size)
            ours, theirs = [
                timing.for_each(numbers, lambda number: add_user(side, number)) for side in sides
            ]
            feature = "create a user with a policy and an access key"
            record.time(feature, "IAM", ours, Work.SAME, Beside("moto", theirs))
            read(record, sides, web_token)
            previous = size


def add_user(aws: Aws, number: int) -> None:
    name = f"user-{number}"
    document = policy("kms:Decrypt", Condition={"StringEquals": {"aws:ResourceTag/app": name}})
    aws.query("iam", "CreateUser", UserName=name)
    arn = text_of(aws.query("iam", "CreatePolicy", PolicyName=name, PolicyDocument=document), "Arn")
    aws.query("iam", "AttachUserPolicy", UserName=name, PolicyArn=arn)
    text_of(aws.query("iam", "CreateAccessKey", UserName=name), "SecretAccessKey")


def add_provider(cluster: Cluster) -> str:
    """Returns an OIDC token of the provider."""

    def encode(content: bytes) -> str:
        return base64.urlsafe_b64encode(content).decode().rstrip("=")

    key, now = Ed25519PrivateKey.generate(), int(time.time())
    public = {"kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key().public_bytes_raw())}
    provider = {"audiences": ["strongroom"], "keys": {"keys": [public]}}
    cluster.write("provider.json", json.dumps({"providers": {f"https://{PROVIDER}": provider}}))
    cluster.run("apply provider.json")
    claims = {"iss": f"https://{PROVIDER}", "aud": "strongroom", "sub": "job"}
    parts = [{"alg": "EdDSA", "typ": "JWT"}, {**claims, "iat": now, "exp": now + 3600}]
    signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
    return f"{signed}.{encode(key.sign(signed.encode()))}"


def create_role(aws: Aws, name: str) -> str:
    account = text_of(aws.query("sts", "GetCallerIdentity"), "Account")
    by_user = {"Action": "sts:AssumeRole", "Principal": {"AWS": f"arn:aws:iam::{account}:root"}}
    by_provider = {
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": f"arn:aws:iam::{account}:oidc-provider/{PROVIDER}"},
        "Condition": {"StringEquals": {f"{PROVIDER}:sub": "job"}},
    }
    statements = [{"Effect": "Allow", **statement} for statement in (by_user, by_provider)]
    trust = json.dumps({"Version": "2012-10-17", "Statement": statements})
    role = aws.query("iam", "CreateRole", RoleName=name, AssumeRolePolicyDocument=trust)
    return text_of(role, "Arn")


def read(record: Recorder, sides: list[Aws], web_token: str) -> None:
    def compare(feature: str, interface: str, work: Work, call: Callable[[Aws], object]) -> None:
        ours, theirs = timing.in_turns(lambda: call(sides[0]), lambda: call(sides[1]))
        record.time(feature, interface, ours, work, Beside("moto", theirs))

    def list_users(aws: Aws, action: str) -> None:
        assert len(aws.iam_list(action, "UserName")) >= record.size

    def credential_report(aws: Aws) -> None:
        while text_of(aws.query("iam", "GenerateCredentialReport"), "State") != "COMPLETE":
            pass
        report = base64.b64decode(text_of(aws.query("iam", "GetCredentialReport"), "Content"))
        assert report.count(b"\nuser-") == record.size

    for action in "ListUsers", "GetAccountAuthorizationDetails":
        compare(f"{action}, all pages", "IAM", Work.LINEAR, lambda aws: list_users(aws, action))
    compare("credential report", "IAM", Work.LINEAR, credential_report)

    roles = {aws.endpoint.url: create_role(aws, f"role-{record.size}") for aws in sides}

    def assume(aws: Aws, action: str, **parameters: str) -> None:
        role = roles[aws.endpoint.url]
        session = aws.query("sts", action, RoleArn=role, RoleSessionName="job", **parameters)
        text_of(session, "SessionToken")

    compare("AssumeRole", "STS", Work.SAME, lambda aws: assume(aws, "AssumeRole"))
    action = "AssumeRoleWithWebIdentity"
    compare(action, "STS", Work.SAME, lambda aws: assume(aws, action, WebIdentityToken=web_token))
