"""Where the records go, and how many are there."""

from __future__ import annotations

import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pipes.programs import Postgres, Store

from harness.server import free_port


class PostgresTarget:
    title = "PostgreSQL, a column for each field"
    name = "postgres"
    secret: dict[str, str] = {}
    batch = "{}"

    def __init__(self, postgres: Postgres):
        self.postgres = postgres
        self.manifest = f"{{postgresql: {{url: '{postgres.url}', table: rows}}}}"
        self.url = f"jdbc:postgresql://127.0.0.1:{postgres.port}/postgres?user=postgres"

    def clear(self) -> None:
        columns = 'id int, "user" text, country text, price real, at timestamptz, text text'
        self.postgres.query(f"CREATE TABLE IF NOT EXISTS rows ({columns})")
        self.postgres.query("TRUNCATE rows")

    def stored(self) -> int:
        return self.postgres.query("SELECT count(*) FROM rows")[0][0]


class ParquetTarget:
    title = "S3, Parquet files"
    name = "parquet"
    secret = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}
    # The last file is written when it is this old.
    batch = "{window: 10s}"

    def __init__(self, store: Store):
        self.store = store
        self.url = f"http://127.0.0.1:{store.port}"
        self.manifest = f"{{s3: {{bucket: records, endpoint: '{self.url}', credentials: target, format: Parquet}}}}"

    def clear(self) -> None:
        for path in (self.store.folder / "records").rglob("*.parquet"):
            path.unlink()

    def stored(self) -> int:
        counts = self.store.query("SELECT count(*) FROM read_parquet(FILES)")
        return counts[0][0] if counts else 0


class FunctionTarget:
    """Does nothing with its events but count the records."""

    title = "Function over HTTP, 100 records per call"
    name = "function"
    secret: dict[str, str] = {}
    batch = "{records: 100}"

    def __init__(self):
        port = free_port()
        self.manifest = f"{{function: {{port: {port}}}}}"
        self.url = f"http://127.0.0.1:{port}/"
        self.lock = threading.Lock()
        self.called = threading.Event()
        self.clear()
        target = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self) -> None:
                self.send_response_only(target.take(self.rfile.read(int(self.headers["content-length"]))))
                self.send_header("content-length", "0")
                self.end_headers()

            def log_message(self, *arguments) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", port), Handler)

    def take(self, event: bytes) -> int:
        """Returns the status of the response."""
        now = time.monotonic()
        with self.lock:
            self.count += event.count(b'"eventID"')
            self.called_at = now
        self.called.set()
        return 200

    def clear(self) -> None:
        self.count = 0

    def stored(self) -> int:
        return self.count

    def __enter__(self) -> FunctionTarget:
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.server.shutdown()
        self.server.server_close()


class WebhookTarget(FunctionTarget):
    """Counts its requests, and rejects those that contain `rejected`."""

    def __init__(self, rejected: bytes):
        super().__init__()
        self.rejected = rejected
        # The benchmark kills the pipe in the middle of a request.
        self.server.handle_error = lambda *_: None

    def take(self, event: bytes) -> int:
        if self.rejected in event:
            return 400
        self.count += 1
        return 200
