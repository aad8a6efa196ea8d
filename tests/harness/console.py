"""A client of the console's API."""

from __future__ import annotations

import http.client
import json

from harness.server import Server


class Console:
    """A browser without pages."""

    def __init__(self, server: Server):
        self.server = server
        self.cookie = ""

    def request(self, method: str, path: str, body: dict | str | None = None, **headers: str) -> tuple[int, dict]:
        connection = http.client.HTTPConnection("127.0.0.1", self.server.admin_port, timeout=30)
        headers = {"x-console": "1", "content-type": "application/json", "cookie": self.cookie, **headers}
        connection.request(method, f"/console/api/{path}", json.dumps(body or {}), headers)
        response = connection.getresponse()
        if cookie := response.getheader("set-cookie"):
            self.cookie = cookie.split(";")[0]
        text = response.read()
        return response.status, json.loads(text) if text else {}

    def call(self, operation: str, **body) -> dict:
        status, output = self.request("POST", operation, body)
        assert status == 200, output
        return output
