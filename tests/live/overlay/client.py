"""Runs in a container: keeps one PostgreSQL session busy, and sends requests to `web` by name and by its first address."""

import http.client
import json
import os
import socket
import subprocess
import sys
import time

TIMEOUT = 30


def main(psql: str) -> None:
    command = [psql, "-XAtq", "-h", "db", "-U", "test", "postgres"]
    session = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    address = socket.gethostbyname("web")
    report: dict = {"rounds": 0, "backends": [], "pages": [], "failures": [], "slowest": 0}
    while True:
        began = time.monotonic()
        try:
            print("select pg_backend_pid();", file=session.stdin, flush=True)
            report["backends"] = sorted({*report["backends"], session.stdout.readline().strip()})
            for host in (address, "web"):
                connection = http.client.HTTPConnection(host, 8080, timeout=TIMEOUT)
                connection.request("GET", "/")
                report["pages"] = sorted({*report["pages"], connection.getresponse().read().decode().strip()})
                connection.close()
        except (OSError, http.client.HTTPException) as error:
            report["failures"] = [*report["failures"][:20], f"{time.strftime('%T')} {error!r}"]
        report |= {"rounds": report["rounds"] + 1, "slowest": max(report["slowest"], time.monotonic() - began)}
        with open("/shared/client.draft", "w") as file:
            json.dump(report, file)
        os.replace("/shared/client.draft", "/shared/client.json")
        time.sleep(0.03)


if __name__ == "__main__":
    main(sys.argv[1])
