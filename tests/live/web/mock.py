"""An HTTP server whose responses come from a function."""

import contextlib
import http.server
import ssl
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

Request = http.server.BaseHTTPRequestHandler
Response = tuple[int, dict[str, str], bytes]


@contextlib.contextmanager
def mock(address: tuple[str, int], respond: Callable[[Request, bytes], Response], identity: tuple[Path, Path] | None = None) -> Iterator:
    """Serves `respond(request, body)`, with TLS if there is a certificate and key."""

    class Handler(Request):
        def do_GET(self) -> None:
            status, headers, body = respond(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            self.send_response(status)
            for name, value in (headers | {"Content-Length": str(len(body))}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        do_HEAD = do_POST = do_GET

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(address, Handler) as server:
        if identity:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*identity)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
