"""The shop's web server, worker and migration. An order goes from the server through Redis to the worker, which stores it."""

import contextlib
import http.server
import json
import os
import signal
import socket
import sys
import threading
import time
from pathlib import Path

import psycopg2

RELEASE = 1


def connect(user: str, secret: str) -> psycopg2.extensions.cursor:
    connection = psycopg2.connect(host="db", dbname="postgres", user=user, password=Path("/run/secrets", secret).read_text())
    connection.autocommit = True
    return connection.cursor()


def redis(command: str) -> list[str]:
    with socket.create_connection(("redis", 6379), 10) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        return connection.makefile().read().split()


def report_start() -> None:
    ticks = int(Path("/proc/self/stat").read_text().split()[21])
    print("own start", time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK"))


def migrate() -> None:
    cursor = connect("postgres", "admin_password")
    with contextlib.suppress(psycopg2.errors.DuplicateObject):
        cursor.execute("CREATE ROLE shop LOGIN")
    cursor.execute("CREATE TABLE IF NOT EXISTS orders (item text); GRANT ALL ON orders TO shop")
    cursor.execute("ALTER ROLE shop PASSWORD %s", [Path("/run/secrets/password").read_text()])
    report_start()


def worker() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    cursor = connect("shop", "password")
    while True:
        try:
            reply = redis("BLPOP orders 1")
        except OSError:
            reply = []
            time.sleep(0.1)
        if "orders" in reply:
            cursor.execute("INSERT INTO orders VALUES (%s)", [reply[-2]])


def web() -> None:
    cursor, lock = connect("shop", "password"), threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with lock:
                cursor.execute("SELECT item FROM orders ORDER BY item")
                body = json.dumps({"release": RELEASE, "orders": [item for item, in cursor]}).encode()
            self.send_response(200 if self.path in ("/", "/health") or self.path.startswith("/order/") else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            redis(f"RPUSH orders {self.path.removeprefix('/order/')}" if self.path.startswith("/order/") else "INCR visits")
            self.do_GET()

        def log_message(self, *_: object) -> None:
            pass

    class Server(http.server.ThreadingHTTPServer):
        daemon_threads = False

        def server_bind(self) -> None:
            # The base class would look up the host's name.
            self.socket.bind(self.server_address)

    with Server(("", 8000), Handler) as server:
        signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
        report_start()
        server.serve_forever(0.05)


{"web": web, "worker": worker, "migrate": migrate}[sys.argv[1]]()
