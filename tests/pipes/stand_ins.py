"""What the tests of connections share: HTTP servers on loopback, a private CA, moto, and manifests."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import http.client
import json
import ssl
import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.kinesis import eventually, read_stream
from harness.service import Service

HERE = Path(__file__).parent
Answer = tuple[int, dict[str, str], object]


def as_bytes(value: object) -> bytes:
    return value if isinstance(value, bytes) else (value if isinstance(value, str) else json.dumps(value)).encode()


def manifests(pipes: dict[str, dict], **secrets: dict[str, str]) -> str:
    """A pipe for each entry, which reads the stream with its name, and a Secret for each keyword."""
    objects = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": it} for name, it in secrets.items()
    ]
    for name, spec in pipes.items():
        whole = {"stream": name, **spec}
        objects.append({"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": name}, "spec": whole})
    return "\n---\n".join(map(json.dumps, objects))


def put(kinesis, stream: str, *records: object, key: str = "k") -> None:
    entries = [{"Data": as_bytes(it), "PartitionKey": key} for it in records]
    assert kinesis.put_records(StreamName=stream, Records=entries)["FailedRecordCount"] == 0


def dead_letters_to(stream: str) -> dict:
    return {"retry": {"attempts": 0}, "onFailure": {"stream": stream}}


def reasons(kinesis, stream: str, at_least: int = 0) -> list[str]:
    """Why each dead letter is in a stream. The target can have later records before `at_least` letters are there."""

    def read() -> list[dict]:
        return [json.loads(it["Data"]) for records in read_stream(kinesis, stream).values() for it in records]

    eventually(lambda: at_least == 0 or len(read()) >= at_least, what=f"{at_least} dead letters")
    letters = read()
    return [it["responseContext"]["errorMessage"] for it in letters]


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    body: bytes

    def json(self) -> dict:
        return json.loads(gzip.decompress(self.body) if self.headers["content-encoding"] == "gzip" else self.body)

    def signer(self, secret: str = "secret") -> tuple[str, str, str, str | None]:
        """Key, region, service and session token of a signature that botocore computes too."""
        fields = dict(it.strip().split("=") for it in self.headers["authorization"].partition(" ")[2].split(","))
        key, _, region, service, _ = fields["Credential"].split("/")
        headers = {name: self.headers[name] for name in fields["SignedHeaders"].split(";")}
        request = AWSRequest(self.method, f"http://{self.headers['host']}{self.path}", headers, self.body)
        request.context["timestamp"] = self.headers["x-amz-date"]
        assert self.headers["x-amz-content-sha256"] in (None, hashlib.sha256(self.body).hexdigest())
        auth = (S3SigV4Auth if service == "s3" else SigV4Auth)(Credentials(key, secret), service, region)
        assert auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request) == fields["Signature"]
        return key, region, service, self.headers["x-amz-security-token"]


class StandIn(ThreadingHTTPServer):
    """Keeps all requests, and responds with the status, headers and body from `answer`."""

    def __init__(self, answer: Callable[[Request], Answer], tls: ssl.SSLContext | None = None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.answer, self.requests = answer, []
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, *_) -> None:
        """Clients reject certificates, and are killed."""

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def __exit__(self, *_) -> None:
        """The inherited method only closes the socket, on which the thread would then spin."""
        self.close()


class Handler(BaseHTTPRequestHandler):
    server: StandIn

    def respond(self) -> None:
        request = Request(self.command, self.path, self.headers, self.rfile.read(int(self.headers.get("content-length", 0))))
        self.server.requests.append(request)
        status, headers, body = self.server.answer(request)
        self.send_response(status)
        for name, value in {"content-length": len(as_bytes(body)), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(as_bytes(body))

    do_GET = do_HEAD = do_PUT = do_POST = respond  # noqa: N815

    def log_message(self, *_) -> None:
        pass


def accept(request: Request) -> Answer:
    """Confirms a request as S3 or the Bulk API would, and any other with an empty body."""
    if request.path.endswith("_bulk"):
        return 200, {}, {"errors": False, "items": [{"create": {"status": 201}} for _ in request.body.splitlines()[::2]]}
    return 200, {"etag": '"1"'}, ""


def forward(request: Request, port: int) -> Answer:
    """Lets the S3 store at a port on loopback answer. The signature stays valid."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(request.method, request.path, request.body, dict(request.headers))
        response = connection.getresponse()
        headers = {name: response.headers[name] for name in ("etag", "last-modified") if name in response.headers}
        return response.status, headers, response.read()


class Authority:
    """A private CA, with a certificate for 127.0.0.1 and one for the client `postgres`."""

    def __init__(self, folder: Path):
        self.folder = folder
        self.issue("ca", "/CN=ca")
        signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        self.issue("server", "/CN=server", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
        self.issue("client", "/CN=postgres", *signed)

    def issue(self, name: str, subject: str, *arguments: str) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", *key, "-subj", subject, "-out", f"{name}.crt", *arguments]
        subprocess.run(command, cwd=self.folder, check=True, capture_output=True)

    def secret(self) -> dict[str, str]:
        """As cert-manager writes it."""
        files = {"ca.crt": "ca.crt", "tls.crt": "client.crt", "tls.key": "client.key"}
        return {entry: (self.folder / name).read_text() for entry, name in files.items()}

    def server_context(self) -> ssl.SSLContext:
        """Requires a client certificate."""
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=self.folder / "ca.crt")
        context.load_cert_chain(self.folder / "server.crt", self.folder / "server.key")
        context.verify_mode = ssl.CERT_REQUIRED
        return context


class Moto(Service):
    """moto's server for the APIs of AWS."""

    ready_path = "/moto-api/data.json"

    def __init__(self):
        super().__init__()
        self.url = self.endpoint

    def command(self) -> list[str]:
        setup = [HERE / "../../tools/setup/python.sh", HERE / "moto/requirements.txt"]
        environment = subprocess.run(setup, check=True, capture_output=True, text=True).stdout.strip()
        return [f"{environment}/bin/moto_server", "--host", "127.0.0.1", "--port", str(self.port)]

    def client(self, service: str):
        keys = {"aws_access_key_id": "access", "aws_secret_access_key": "secret"}
        return boto3.client(service, endpoint_url=self.url, region_name="eu-central-1", **keys)
