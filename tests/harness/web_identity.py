"""An issuer of ServiceAccount tokens, as a Kubernetes API server is one, and a server that trusts it."""

from __future__ import annotations

import base64
import json
import subprocess
import time
from pathlib import Path

from harness import credentials
from harness.server import ACCOUNT_ID, Server

ROLE = f"arn:aws:iam::{ACCOUNT_ID}:role/producer"
SUBJECT = "system:serviceaccount:shop:checkout"
ROLES = """
- roleName: producer
  serviceAccounts: [shop/checkout, batch/*]
  allow: [{actions: ["kinesis:*"], streams: ["orders-*"]}]
"""
#: The name for OpenSSL, the name in a key set, and the bytes of a coordinate.
CURVES = {"ES256": ("prime256v1", "P-256", 32), "ES384": ("secp384r1", "P-384", 48)}


def encode(value: bytes | dict) -> str:
    raw = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def openssl(*arguments: object, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *map(str, arguments)], input=stdin, capture_output=True, check=True).stdout


class Issuer:
    def __init__(self, key_file: Path, algorithm: str = "RS256"):
        self.key_file, self.algorithm = key_file, algorithm
        if algorithm in CURVES:
            curve, name, size = CURVES[algorithm]
            openssl("ecparam", "-genkey", "-noout", "-name", curve, "-out", key_file)
            point = openssl("pkey", "-in", key_file, "-pubout", "-outform", "DER")[-2 * size :]
            public = {"kty": "EC", "crv": name, "x": encode(point[:size]), "y": encode(point[size:])}
        else:
            openssl("genrsa", "-out", key_file, 2048)
            modulus = openssl("rsa", "-in", key_file, "-noout", "-modulus").decode().strip().removeprefix("Modulus=")
            public = {"kty": "RSA", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}
        self.public_key = {"kid": key_file.name, "use": "sig", "alg": algorithm, **public}

    def token(self, **claims: object) -> str:
        """A claim that is None is left out."""
        now = int(time.time())
        every = {"sub": SUBJECT, "aud": ["anabranch"], "nbf": now, "exp": now + 3600, **claims}
        header = {"alg": self.algorithm, "kid": self.key_file.name}
        signed = f"{encode(header)}.{encode({name: value for name, value in every.items() if value is not None})}"
        signature = openssl("dgst", f"-sha{self.algorithm[2:]}", "-sign", self.key_file, stdin=signed.encode())
        if self.algorithm in CURVES:
            # From DER: a sequence of two integers.
            end = 4 + signature[3]
            numbers = (signature[4:end], signature[end + 2 :])
            signature = b"".join(int.from_bytes(it).to_bytes(CURVES[self.algorithm][2]) for it in numbers)
        return f"{signed}.{encode(signature)}"


def trust(server: Server, *issuers: Issuer) -> Server:
    """Gives a server that has not started yet the role, the tests' access keys, and the keys of the issuers."""
    keys, entries = server.scratch / "jwks.json", credentials.write(server.scratch / "credentials.yaml")
    keys.write_text(json.dumps({"keys": [issuer.public_key for issuer in issuers]}))
    entries.write_text(entries.read_text() + ROLES)
    server.anonymous = False
    server.extra_args += [f"--credentials={entries}", f"--web-identity-keys={keys}"]
    return server


def pod_environment(endpoint: str, token_file: Path, role: str = ROLE) -> dict[str, str]:
    """What a pod sets, and what keeps an SDK from looking for credentials anywhere else."""
    return {
        "AWS_ROLE_ARN": role,
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file),
        "AWS_ENDPOINT_URL_STS": endpoint,
        "AWS_ENDPOINT_URL_KINESIS": endpoint,
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": "/dev/null",
        "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
    }
