"""PostgreSQL with the `COPY` of Amazon Redshift, which runs on AWS only.

Everything else that a client sends goes to PostgreSQL as it is, so transactions and locks are real.
"""

from __future__ import annotations

import gzip
import re
import socket
import struct
import threading
from pathlib import Path

SSL_REQUEST = 80877103
COPY = re.compile(
    rb"COPY (?P<table>\S+) FROM 's3://(?P<path>[^']+)' IAM_ROLE 'arn:aws:iam::1:role/load' REGION 'us-east-1' "
    rb"FORMAT JSON 'auto ignorecase' GZIP DATEFORMAT 'auto' TIMEFORMAT 'auto'\0"
)


class Redshift:
    """Listens on a port of its own. `files` is the folder with the buckets."""

    def __init__(self, postgres_port: int, files: Path):
        self.postgres_port, self.files = postgres_port, files
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with client, socket.create_connection(("127.0.0.1", self.postgres_port)) as server:
            threading.Thread(target=copy_bytes, args=(server, client), daemon=True).start()
            stream = client.makefile("rb")
            # The first messages have no type.
            while length := stream.read(4):
                body = stream.read(struct.unpack("!I", length)[0] - 4)
                if struct.unpack("!I", body[:4])[0] != SSL_REQUEST:
                    server.sendall(length + body)
                    break
                client.sendall(b"N")
            while kind := stream.read(1):
                body = stream.read(struct.unpack("!I", stream.read(4))[0] - 4)
                if kind == b"Q" and (command := COPY.fullmatch(body)):
                    body = self.insert(command["table"].decode(), command["path"].decode())
                server.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def insert(self, table: str, path: str) -> bytes:
        lines = gzip.decompress((self.files / path).read_bytes()).decode().split("\n")[:-1]
        rows = f"[{','.join(lines)}]".replace("'", "''")
        return f"INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, '{rows}')\0".encode()


def copy_bytes(source: socket.socket, target: socket.socket) -> None:
    try:
        while data := source.recv(65536):
            target.sendall(data)
    except OSError:
        pass
