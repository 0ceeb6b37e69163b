"""A raw HTTP client that can send malformed requests."""

import socket

TIMEOUT_SECONDS = 20


class Response:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    def __repr__(self):
        return f"{self.status} {self.body[:300]!r}"


def request(method, path, headers, body, length=None):
    """Encodes a request. `length` overrides its Content-Length."""
    head = [f"{method} {path} HTTP/1.1", "Host: fuzz", "Connection: close"]
    head += [f"{name}: {value}" for name, value in headers.items()]
    head.append(f"Content-Length: {len(body) if length is None else length}")
    return "\r\n".join(head).encode("utf-8", "replace") + b"\r\n\r\n" + body


def exchange(address, sent, is_short=False):
    """Sends bytes and returns the response, or None if the connection closes first. Of a stream it reads only the head.

    `is_short` closes the sending side, for a request that is shorter than it declares.
    """
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
        try:
            connection.sendall(sent)
            if is_short:
                connection.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # the server rejected the request early; its response can still be read
        return read(connection)


def read(connection):
    received = b""
    while True:
        head, separator, body = received.partition(b"\r\n\r\n")
        if separator:
            lines = head.decode("latin-1").split("\r\n")
            headers = dict(line.lower().split(": ", 1) for line in lines[1:])
            status = int(lines[0].split()[1])
            length = int(headers.get("content-length", 0))
            is_stream = "transfer-encoding" in headers
            if is_stream or len(body) >= length:
                return Response(status, headers, body)
        try:
            more = connection.recv(1 << 16)
        except ConnectionResetError:
            more = b""
        if not more:
            return None
        received += more
