"""A page that shows what is in the table `clicks`, and follows it: `python dashboard.py POSTGRESQL_URL`."""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg  # type: ignore

QUERIES = {
    "clicks": "SELECT count(*) FROM clicks",
    # How many visits came at least as far as each step.
    "steps": """
        SELECT step, count(furthest)
        FROM generate_series(0, 4) AS step
        LEFT JOIN (SELECT max(step) AS furthest FROM clicks GROUP BY session_id) AS visits ON furthest >= step
        GROUP BY step ORDER BY step""",
    "weeks": """
        SELECT date_trunc('week', timestamp)::date::text AS week, count(DISTINCT session_id), count(*) FILTER (WHERE step = 4)
        FROM clicks GROUP BY week ORDER BY week""",
}


def dashboard(database: str, port: int = 8000) -> ThreadingHTTPServer:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path == "/data":
                with psycopg.connect(database) as connection:
                    found = {name: connection.execute(text).fetchall() for name, text in QUERIES.items()}
                kind, body = "application/json", json.dumps(found).encode()
            else:
                kind, body = "text/html; charset=utf-8", Path(__file__).with_name("page.html").read_bytes()
            self.send_response(200)
            self.send_header("content-type", kind)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *arguments: object) -> None:
            """The page asks every second."""

    return ThreadingHTTPServer(("127.0.0.1", port), Handler)


if __name__ == "__main__":
    print("Open http://127.0.0.1:8000")
    dashboard(sys.argv[1]).serve_forever()
