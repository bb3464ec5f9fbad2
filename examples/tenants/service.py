"""The key management of a service with a key for each tenant, and a command line to try it.

A real service creates one `Tenants` and one `Tokens`, and calls them from its request handlers.
"""

import argparse
import hashlib
import json
import logging
import re
import sys
import time
from base64 import b64decode, b64encode
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aws_encryption_sdk as sdk  # type: ignore[import-untyped]
import boto3
import jwt
from aws_encryption_sdk.exceptions import (  # type: ignore[import-untyped]
    AWSEncryptionSDKClientError,
)
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import load_der_public_key
from jwt.algorithms import ECAlgorithm
from jwt.utils import base64url_encode, der_to_raw_signature

if TYPE_CHECKING:
    from mypy_boto3_kms import KMSClient
    from mypy_boto3_kms.type_defs import TagTypeDef

# The policy lets the service create and use only keys with this tag.
APP_TAG: "TagTypeDef" = {"TagKey": "app", "TagValue": "saas"}
# A process can read a tenant's data for this long after its key was disabled.
CACHE_SECONDS = 60.0
DELETION_DAYS = 7
TOKEN_SECONDS = 900
TOKEN_AUDIENCE = "saas"
STAGES = ("next", "current", "previous")


class Tenants:
    """Gives each tenant a key, under the alias `tenants/NAME`."""

    def __init__(self, kms: "KMSClient") -> None:
        self.kms = kms
        self.client = sdk.EncryptionSDKClient()
        self.cache = sdk.LocalCryptoMaterialsCache(capacity=1000)
        self.managers: dict[str, tuple[float, Any]] = {}

    def sign_up(self, tenant: str, own_material: bytes | None = None) -> str:
        """Creates the tenant's key, and returns its id. Fails if the name is taken."""
        alias = tenant_alias(tenant)
        if own_material is not None and len(own_material) != 32:
            raise ValueError("a tenant's own key must have 32 bytes")
        key_id = self.kms.create_key(
            Origin="AWS_KMS" if own_material is None else "EXTERNAL",
            Tags=[APP_TAG, {"TagKey": "tenant", "TagValue": tenant}],
        )["KeyMetadata"]["KeyId"]
        if own_material is None:
            self.kms.enable_key_rotation(KeyId=key_id)
        else:
            self.import_material(key_id, own_material)
        # The alias comes last, so that it never names a key that is not ready.
        if not name_new_key(self.kms, alias, key_id):
            raise ValueError(f"the name {tenant} is taken")
        return key_id

    def import_material(self, key_id: str, material: bytes) -> None:
        parameters = self.kms.get_parameters_for_import(
            KeyId=key_id, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_3072"
        )
        wrapping_key = load_der_public_key(parameters["PublicKey"])
        assert isinstance(wrapping_key, rsa.RSAPublicKey)
        oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), label=None)
        self.kms.import_key_material(
            KeyId=key_id,
            ImportToken=parameters["ImportToken"],
            EncryptedKeyMaterial=wrapping_key.encrypt(material, oaep),
            ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
        )

    def encrypt(self, tenant: str, plaintext: bytes) -> bytes:
        message, _ = self.client.encrypt(
            source=plaintext,
            materials_manager=self.manager(tenant),
            encryption_context={"tenant": tenant},
        )
        return bytes(message)

    def decrypt(self, tenant: str, message: bytes) -> bytes:
        """Fails for a message of another tenant, because the manager knows only this one's key."""
        plaintext, _ = self.client.decrypt(source=message, materials_manager=self.manager(tenant))
        return bytes(plaintext)

    def leave(self, tenant: str) -> datetime:
        """Stops all use of the tenant's key, and returns when the cluster will delete it."""
        scheduled = self.kms.schedule_key_deletion(
            KeyId=self.key_arn(tenant), PendingWindowInDays=DELETION_DAYS
        )
        self.managers.pop(tenant, None)
        return scheduled["DeletionDate"]

    def key_arn(self, tenant: str) -> str:
        return self.kms.describe_key(KeyId=tenant_alias(tenant))["KeyMetadata"]["Arn"]

    def manager(self, tenant: str) -> Any:
        """Returns the tenant's source of data keys. Each has its own partition of the cache."""
        # Managers expire too, because a later tenant can have the same name and another key.
        expiry, manager = self.managers.get(tenant, (0.0, None))
        if manager is None or time.monotonic() >= expiry:
            provider = sdk.StrictAwsKmsMasterKeyProvider(key_ids=[self.key_arn(tenant)])
            manager = sdk.CachingCryptoMaterialsManager(
                master_key_provider=provider,
                cache=self.cache,
                max_age=CACHE_SECONDS,
                max_messages_encrypted=1000,
            )
            self.managers[tenant] = (time.monotonic() + CACHE_SECONDS, manager)
        return manager


def tenant_alias(tenant: str) -> str:
    if not re.fullmatch(r"[a-z0-9-]{1,63}", tenant):
        raise ValueError("a tenant's name has 1 to 63 lower-case letters, digits and hyphens")
    return f"alias/tenants/{tenant}"


def name_new_key(kms: "KMSClient", alias: str, key_id: str) -> bool:
    """Gives a new key its alias. If another key has it, discards the new one and returns False."""
    try:
        kms.create_alias(AliasName=alias, TargetKeyId=key_id)
    except kms.exceptions.AlreadyExistsException:
        # boto3 retries a call whose response was lost, so the alias can be this key's own.
        if kms.describe_key(KeyId=alias)["KeyMetadata"]["KeyId"] != key_id:
            kms.schedule_key_deletion(KeyId=key_id, PendingWindowInDays=DELETION_DAYS)
            return False
    return True


class Tokens:
    """Signs JSON Web Tokens. A signing key has no versions, so a rotation moves aliases.

    A key is `next`, then `current`, then `previous`. All three are published, so verifiers know a
    key before its first token, and until its last one has expired.
    """

    def __init__(self, kms: "KMSClient") -> None:
        self.kms = kms

    def install(self) -> None:
        """Creates the first keys. Repeating this keeps those that exist."""
        for stage in STAGES:
            name_new_key(self.kms, f"alias/tokens/{stage}", self.create_key())

    def rotate(self) -> None:
        """Run this from one place, less often than tokens expire and verifiers reload the keys."""
        following, current, previous = map(self.key_id, STAGES)
        # If two aliases name one key, a rotation was interrupted, and only its rest is done.
        if following != current:
            self.point("previous", current)
            self.point("current", following)
            if previous != current:
                self.kms.schedule_key_deletion(KeyId=previous, PendingWindowInDays=DELETION_DAYS)
        self.point("next", self.create_key())

    def sign(self, tenant: str) -> str:
        # Sign by the id, so that `kid` is right even if the alias moves meanwhile.
        key_id = self.key_id("current")
        header = {"alg": "ES256", "typ": "JWT", "kid": key_id}
        claims = {"sub": tenant, "aud": TOKEN_AUDIENCE, "exp": int(time.time()) + TOKEN_SECONDS}
        signed = b".".join(base64url_encode(json.dumps(part).encode()) for part in (header, claims))
        der = self.kms.sign(
            KeyId=key_id,
            Message=hashlib.sha256(signed).digest(),
            MessageType="DIGEST",
            SigningAlgorithm="ECDSA_SHA_256",
        )["Signature"]
        signature = base64url_encode(der_to_raw_signature(der, ec.SECP256R1()))
        return (signed + b"." + signature).decode()

    def jwks(self) -> dict[str, Any]:
        """Returns the document to serve as `/.well-known/jwks.json`."""
        keys = {}
        # Keys move through the aliases in this order, so a rotation meanwhile hides none.
        for key_id in map(self.key_id, STAGES):
            public_key = load_der_public_key(self.kms.get_public_key(KeyId=key_id)["PublicKey"])
            assert isinstance(public_key, ec.EllipticCurvePublicKey)
            jwk = ECAlgorithm.to_jwk(public_key, as_dict=True)
            keys[key_id] = {**jwk, "kid": key_id, "alg": "ES256", "use": "sig"}
        return {"keys": list(keys.values())}

    def create_key(self) -> str:
        created = self.kms.create_key(
            KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY", Tags=[APP_TAG]
        )
        return created["KeyMetadata"]["KeyId"]

    def key_id(self, stage: str) -> str:
        return self.kms.describe_key(KeyId=f"alias/tokens/{stage}")["KeyMetadata"]["KeyId"]

    def point(self, stage: str, key_id: str) -> None:
        self.kms.update_alias(AliasName=f"alias/tokens/{stage}", TargetKeyId=key_id)


def verify(token: str, jwks: str) -> str:
    """Returns the tenant of a valid token. This needs no call to the cluster."""
    try:
        key = jwt.PyJWKSet.from_json(jwks)[jwt.get_unverified_header(token)["kid"]]
    except KeyError:
        raise jwt.InvalidTokenError("no published key has signed this token") from None
    return str(jwt.decode(token, key, algorithms=["ES256"], audience=TOKEN_AUDIENCE)["sub"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    for name in ("sign-up", "encrypt", "decrypt", "sign", "leave"):
        commands.add_parser(name).add_argument("tenant")
    commands.choices["sign-up"].add_argument("--own-key", type=Path)
    for name in ("install", "rotate", "jwks"):
        commands.add_parser(name)
    commands.add_parser("verify").add_argument("jwks", type=Path)
    arguments = parser.parse_args()
    if arguments.command == "verify":
        print(verify(sys.stdin.read().strip(), arguments.jwks.read_text()))
        return

    # The SDK logs a traceback for each message that it refuses, and also raises the error.
    logging.getLogger("aws_encryption_sdk").addHandler(logging.NullHandler())
    kms = boto3.client("kms")
    tenants, tokens = Tenants(kms), Tokens(kms)
    match arguments.command:
        case "sign-up":
            material = arguments.own_key.read_bytes() if arguments.own_key else None
            print(tenants.sign_up(arguments.tenant, material))
        case "encrypt":
            for line in sys.stdin.buffer:
                print(b64encode(tenants.encrypt(arguments.tenant, line)).decode())
        case "decrypt":
            for line in sys.stdin.buffer:
                sys.stdout.buffer.write(tenants.decrypt(arguments.tenant, b64decode(line)))
        case "sign":
            print(tokens.sign(arguments.tenant))
        case "leave":
            print(f"The key will be deleted on {tenants.leave(arguments.tenant):%Y-%m-%d}.")
        case "install":
            tokens.install()
        case "rotate":
            tokens.rotate()
        case "jwks":
            print(json.dumps(tokens.jwks(), indent=2))


if __name__ == "__main__":
    try:
        main()
    except (AWSEncryptionSDKClientError, ClientError, jwt.PyJWTError, OSError, ValueError) as error:
        sys.exit(f"error: {error}")
