"""An HTTP proxy on loopback that loses the first responses of each call, so that a real SDK retries."""

from __future__ import annotations

import http.client
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit


class LossyProxy:
    """Sends attempt N of a call to the Nth of `upstreams`, and passes on only the response of the last one.

    `before_loss` runs when an upstream has responded, before the client sees its connection close.
    """

    def __init__(self, *upstreams: str, before_loss: Callable[[], object] = lambda: None):
        #: The bodies of the lost responses.
        self.lost: list[bytes] = []
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                pairs = dict(pair.strip().split("=") for pair in self.headers["amz-sdk-request"].split(";"))
                attempt = min(int(pairs["attempt"]), len(upstreams))
                upstream = http.client.HTTPConnection(urlsplit(upstreams[attempt - 1]).netloc, timeout=30)
                try:
                    upstream.request("POST", self.path, body, dict(self.headers))
                    response = upstream.getresponse()
                    content = response.read()
                finally:
                    upstream.close()
                if attempt < len(upstreams):
                    proxy.lost.append(content)
                    before_loss()
                    return
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(content)

            def log_message(self, *_: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self) -> LossyProxy:
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
