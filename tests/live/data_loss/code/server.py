"""A bank in each database. `POST /NAME/N` commits transfer N, and `GET /NAME` returns the whole content.

A transfer follows from its number, so a client can compute the content after any number of them.
"""

import contextlib
import json
import signal
import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg2
import pymysql

ACCOUNTS = 997
CHECKPOINT_INTERVAL = 25
# A client whose host loses power would otherwise keep its locks until TCP's keepalive, for two hours.
IDLE_TIMEOUTS = {"postgres": "SET idle_in_transaction_session_timeout = '30s'", "mariadb": "SET idle_transaction_timeout = 30"}
CHECKPOINTS = {"postgres": "CHECKPOINT", "sqlite": "PRAGMA wal_checkpoint"}


def connect(name: str) -> Any:
    if name == "postgres":
        return psycopg2.connect(host=name, user="postgres", dbname="shop", connect_timeout=5)
    if name == "patroni":
        return psycopg2.connect("postgresql://postgres:secret@db1,db2,db3/postgres?target_session_attrs=read-write&connect_timeout=2")
    if name == "mariadb":
        return pymysql.connect(host=name, user="wordpress", password="secret", database="wordpress", read_timeout=60)
    connection = sqlite3.connect("/data/bank.db", timeout=60)
    connection.execute("PRAGMA journal_mode = WAL")
    return connection


def create(cursor: Any) -> None:
    cursor.execute("CREATE TABLE IF NOT EXISTS transfers (number INTEGER PRIMARY KEY)")
    cursor.execute("CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance BIGINT, padding CHAR(250))")
    cursor.execute("DELETE FROM accounts")
    cursor.execute("INSERT INTO accounts VALUES " + ",".join(f"({it}, 0, '{'x' * 250}')" for it in range(ACCOUNTS)))


def transfer(cursor: Any, number: int) -> int:
    """Returns the HTTP status, which is 409 if the previous transfer is missing."""
    cursor.execute("SELECT COALESCE(MAX(number), 0) FROM transfers")
    [last] = cursor.fetchone()
    if last == number - 1:
        cursor.execute(f"INSERT INTO transfers VALUES ({number})")
        cursor.execute(f"UPDATE accounts SET balance = balance - {number} WHERE id = {number * 31 % ACCOUNTS}")
        cursor.execute(f"UPDATE accounts SET balance = balance + {number} WHERE id = {number * 577 % ACCOUNTS}")
    return 200 if last in (number - 1, number) else 409


def read(cursor: Any, name: str) -> dict[str, list]:
    def column(query: str, index: int = 0) -> list:
        cursor.execute(query)
        return [it[index] for it in cursor.fetchall()]

    if name in ("postgres", "patroni"):
        cursor.execute("CREATE EXTENSION IF NOT EXISTS amcheck")
        cursor.execute("SELECT bt_index_check('accounts_pkey', true), bt_index_check('transfers_pkey', true)")
        verdicts = ["ok"]
    else:
        verdicts = column("CHECK TABLE accounts, transfers", 3) if name == "mariadb" else column("PRAGMA integrity_check")
    return {
        "faults": [it for it in verdicts if it.lower() != "ok"],
        "transfers": column("SELECT number FROM transfers ORDER BY number"),
        "balances": column("SELECT balance FROM accounts ORDER BY id"),
    }


class Handler(BaseHTTPRequestHandler):
    def respond(self, status: int, content: Any = None) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    def do_GET(self) -> None:
        with contextlib.closing(connect(self.path[1:])) as connection:
            self.respond(200, read(connection.cursor(), self.path[1:]))

    def do_POST(self) -> None:
        _, name, number = self.path.split("/")
        with contextlib.closing(connect(name)) as connection:
            cursor = connection.cursor()
            if name in IDLE_TIMEOUTS:
                cursor.execute(IDLE_TIMEOUTS[name])
            status = transfer(cursor, int(number)) if int(number) else create(cursor) or 200
            connection.commit()
            if name in CHECKPOINTS and int(number) % CHECKPOINT_INTERVAL == 0:
                cursor.execute(CHECKPOINTS[name])
            self.respond(status)

    def log_message(self, *_: Any) -> None:
        pass


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
# An open connection keeps SQLite's log, which the last one to close would merge.
with contextlib.closing(connect("sqlite")) as idle:
    idle.execute("SELECT * FROM sqlite_master")
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
