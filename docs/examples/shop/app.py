"""Counts visitors in PostgreSQL. It calls libpq, which the image `python` contains, so that no image has to be built."""

import ctypes
import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

libpq = ctypes.CDLL("libpq.so.5")
libpq.PQconnectdb.restype = libpq.PQexec.restype = ctypes.c_void_p
libpq.PQerrorMessage.restype = libpq.PQgetvalue.restype = ctypes.c_char_p
os.environ["PGPASSWORD"] = Path("/run/secrets/password").read_text().strip()


def query(sql: str) -> str:
    """Returns the first value of the result. Raises OSError if the connection or the query fails."""
    connection = ctypes.c_void_p(libpq.PQconnectdb(f"host={os.environ['DATABASE_HOST']} user=postgres".encode()))
    result = ctypes.c_void_p(libpq.PQexec(connection, sql.encode()) if libpq.PQstatus(connection) == 0 else None)
    try:
        if libpq.PQntuples(result) == 0:
            raise OSError(libpq.PQerrorMessage(connection).decode().strip())
        return libpq.PQgetvalue(result, 0, 0).decode()
    finally:
        libpq.PQclear(result)
        libpq.PQfinish(connection)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/":
            self.send_error(404)
            return
        number = query("INSERT INTO visits DEFAULT VALUES RETURNING id")
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(f"{os.environ['GREETING']}, visitor {number}!\n".encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
try:
    # The lock serializes the instances that start at the same time.
    query("SET client_min_messages = error; SELECT pg_advisory_lock(1); CREATE TABLE IF NOT EXISTS visits (id serial); SELECT 1")
except OSError as error:
    sys.exit(f"error: {error}")
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
