"""An admission webhook on loopback that never responds. Arguments: port, certificate, key."""

import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

#: Longer than the API server waits for any webhook.
HANG_SECONDS = 60


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        print("hanging", flush=True)
        time.sleep(HANG_SECONDS)


if __name__ == "__main__":
    port, certificate, key = sys.argv[1:]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server = ThreadingHTTPServer(("127.0.0.1", int(port)), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    print("listening", flush=True)
    server.serve_forever()
