"""Requests by HTTP/1.1: AWS's protocols, the transit API and the console."""

import base64
import http.client
import json
import ssl
import urllib.parse
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from .machine import PATIENCE_SECONDS

REGION = "us-east-1"
QUERY_VERSIONS = {"iam": "2010-05-08", "sts": "2011-06-15"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@dataclass(frozen=True)
class Request:
    path: str
    headers: dict[str, str]
    body: str = ""
    method: str = "POST"


class Endpoint:
    """One connection to a port of this machine, with TLS if there is a CA."""

    def __init__(self, port: int, ca: Path | None) -> None:
        self.url = f"{'https' if ca else 'http'}://127.0.0.1:{port}"
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
        if ca:
            tls = ssl.create_default_context(cafile=ca)
            self.connection = http.client.HTTPSConnection(
                "127.0.0.1", port, timeout=PATIENCE_SECONDS, context=tls
            )

    def respond(self, request: Request) -> tuple[http.client.HTTPResponse, str]:
        try:
            self.connection.request(request.method, request.path, request.body, request.headers)
            response = self.connection.getresponse()
        except OSError:
            # The next request then opens a new connection.
            self.connection.close()
            raise
        return response, response.read().decode()

    def send(self, request: Request, expect: str = "") -> str:
        response, body = self.respond(request)
        assert response.status in (200, 204), (request.path, response.status, body[:2000])
        assert expect in body, (request.path, expect, body[:2000])
        return body


@dataclass(frozen=True)
class Aws:
    endpoint: Endpoint
    credentials: Credentials
    region: str = REGION

    def signed(self, service: str, path: str, headers: dict[str, str], body: str) -> Request:
        """The signature is valid for five minutes."""
        request = AWSRequest("POST", self.endpoint.url + path, headers, body.encode())
        SigV4Auth(self.credentials, service, self.region).add_auth(request)
        return Request(path, dict(request.headers.items()), body)

    def kms_request(self, operation: str, **parameters: object) -> Request:
        headers = {
            "X-Amz-Target": f"TrentService.{operation}",
            "Content-Type": "application/x-amz-json-1.1",
        }
        return self.signed("kms", "/", headers, json.dumps(parameters))

    def kms(self, operation: str, **parameters: object) -> Any:
        return json.loads(self.endpoint.send(self.kms_request(operation, **parameters)) or "{}")

    def create_key(self, spec: str = "SYMMETRIC_DEFAULT", usage: str = "ENCRYPT_DECRYPT") -> str:
        return str(self.kms("CreateKey", KeySpec=spec, KeyUsage=usage)["KeyMetadata"]["KeyId"])

    def kms_list(self, operation: str, field: str, **parameters: object) -> list[Any]:
        """Reads all pages."""
        items: list[Any] = []
        while True:
            page = self.kms(operation, **parameters)
            items += page[field]
            if not page.get("Truncated"):
                return items
            parameters["Marker"] = page["NextMarker"]

    def query(self, service: str, action: str, **parameters: str) -> ElementTree.Element:
        """Calls IAM or STS."""
        form = {"Action": action, "Version": QUERY_VERSIONS[service], **parameters}
        request = self.signed(service, "/", FORM, urllib.parse.urlencode(form))
        return ElementTree.fromstring(self.endpoint.send(request, f"{action}Response"))

    def iam_list(self, action: str, element: str) -> list[str]:
        """The text of each `element` on all pages."""
        texts: list[str] = []
        parameters: dict[str, str] = {}
        while True:
            page = self.query("iam", action, **parameters)
            texts += [found.text or "" for found in page.iterfind(f".//{{*}}{element}")]
            if page.findtext(".//{*}IsTruncated") != "true":
                return texts
            parameters["Marker"] = text_of(page, "Marker")


@dataclass(frozen=True)
class Vault:
    """The API of OpenBao, of which Strongroom has the paths under `transit`."""

    endpoint: Endpoint
    token: str

    def request(self, path: str, method: str = "POST", **fields: object) -> Request:
        body = json.dumps(fields) if method == "POST" else ""
        return Request(f"/v1/{path}", {"X-Vault-Token": self.token}, body, method)

    def call(self, path: str, method: str = "POST", **fields: object) -> Any:
        return json.loads(self.endpoint.send(self.request(path, method, **fields)) or "{}")

    def transit(self, path: str, method: str = "POST", **fields: object) -> Any:
        return self.call(f"transit/{path}", method, **fields).get("data")


class Console:
    """A browser that has signed in, and loads only the pages themselves."""

    def __init__(self, endpoint: Endpoint, token: str) -> None:
        self.endpoint = endpoint
        response, body = endpoint.respond(Request("/console/sign-in", FORM, f"token={token}"))
        cookie = response.getheader("Set-Cookie")
        assert cookie, (response.status, body)
        self.headers = {"Cookie": cookie.partition(";")[0]}

    def page(self, path: str, expect: str) -> str:
        return self.endpoint.send(Request(f"/console/{path}", self.headers, method="GET"), expect)


def text_of(response: ElementTree.Element, element: str) -> str:
    text = response.findtext(f".//{{*}}{element}")
    assert text, (element, ElementTree.tostring(response))
    return text


def b64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def policy(actions: str | list[str], **more: object) -> str:
    """A policy with one statement, which allows the actions on every resource by default."""
    statement = {"Effect": "Allow", "Action": actions, "Resource": "*", **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})
