"""A web server that names its version. It exits at once on SIGTERM, so a request that it still has then fails."""

import base64
import hashlib
import http.server
import os
import sys
import time

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        if self.headers.get("Upgrade") == "websocket":
            self.echo()
            return
        while self.headers.get("Transfer-Encoding") and (size := int(self.rfile.readline(), 16) + 2):
            if len(self.rfile.read(size)) == 2:
                break
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        time.sleep(float(self.headers.get("Delay", 0)))
        body = f"{os.environ.get('VERSION')} {self.headers.get('X-Forwarded-For')} {self.path}".encode()
        # Like Django with `ALLOWED_HOSTS`.
        self.send_response(400 if self.path.startswith("/only/") and self.path != f"/only/{self.headers['Host']}" else 200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_POST = do_HEAD = do_GET

    def echo(self) -> None:
        """Returns each short, masked frame."""
        digest = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
        self.send_response(101)
        for name, value in ("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Accept", base64.b64encode(digest).decode()):
            self.send_header(name, value)
        self.end_headers()
        self.close_connection = True
        while head := self.rfile.read(6):
            payload = bytes(byte ^ head[2 + index % 4] for index, byte in enumerate(self.rfile.read(head[1] & 127)))
            self.wfile.write(bytes([head[0], len(payload)]) + payload)

    def log_message(self, *_: object) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def server_bind(self) -> None:
        """Skips the reverse lookup of the base class."""
        self.socket.bind(self.server_address)


if __name__ == "__main__":
    Server(("", int(sys.argv[1])), Handler).serve_forever()
