"""Pebble, the test server of Let's Encrypt, whose validation requests the scenario can hold back and inspect."""

import http.client
import http.server
import json
import os
import ssl
import subprocess
import threading
import urllib.request
from pathlib import Path

from daemons import TIMEOUT, cli, wait

ACME_PORT, MANAGEMENT_PORT, DNS_PORT, VALIDATION_PORT = 14000, 15000, 8053, 5002


def self_signed(path: Path, name: str) -> tuple[Path, Path]:
    """Creates a certificate for a subject alternative name such as `DNS:localhost`, and returns its file and that of its key."""
    certificate, key = path.with_suffix(".pem"), path.with_suffix(".key")
    cli("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={path.name}",
        "-addext", f"subjectAltName={name}", "-addext", "basicConstraints=CA:FALSE", "-out", certificate, "-keyout", key)
    return certificate, key


class Pebble:
    """Runs in a network namespace of its own, at `ip`. A challenge passes only if all `proxies` give the same response."""

    def __init__(self, directory: Path, ip: str, proxies: list[str], lifetime_seconds: int) -> None:
        self.ip, self.log, self.directory = ip, directory / "pebble.log", f"https://{ip}:{ACME_PORT}/dir"
        self.certificate, key = self_signed(directory / "pebble", f"IP:{ip}")
        self.requested, self.released = threading.Event(), threading.Event()
        config = {"listenAddress": f"{ip}:{ACME_PORT}", "managementListenAddress": f"{ip}:{MANAGEMENT_PORT}", "httpPort": VALIDATION_PORT,
                  "certificate": str(self.certificate), "privateKey": str(key), "certificateValidityPeriod": lifetime_seconds}
        (directory / "pebble.json").write_text(json.dumps({"pebble": config}))
        self.environment = os.environ | {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
        only_dns = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=", f"-management={ip}:8055", f"-dns01={ip}:{DNS_PORT}"]
        with open(self.log, "wb") as log:
            subprocess.Popen(["pebble-challtestsrv", f"-defaultIPv4={ip}", *only_dns], stdout=subprocess.DEVNULL, stderr=log)
            command = ["pebble", "-strict", "-config", directory / "pebble.json", "-dnsserver", f"{ip}:{DNS_PORT}"]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)
        self.relay = self.start_relay(proxies)

    def restart(self) -> None:
        """Loses all accounts and orders, and creates another CA."""
        self.process.kill()
        self.process.wait()
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.process.args, stdout=log, stderr=log, env=self.environment)
        self.root()

    def start_relay(self, proxies: list[str]) -> http.server.HTTPServer:
        pebble = self

        class Relay(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                responses = set()
                for proxy in proxies:
                    connection = http.client.HTTPConnection(proxy, timeout=TIMEOUT)
                    connection.request("GET", self.path, headers={"Host": self.headers["Host"]})
                    responses.add(connection.getresponse().read())
                pebble.requested.set()
                pebble.released.wait(TIMEOUT)
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b" or ".join(responses))

            def log_message(self, *_: object) -> None:
                pass

        server = http.server.ThreadingHTTPServer((self.ip, VALIDATION_PORT), Relay)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server

    def root(self) -> str:
        """Returns the CA of the certificates that it issues."""
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        )
        return wait("Pebble", lambda: opener.open(f"https://{self.ip}:{MANAGEMENT_PORT}/roots/0", timeout=TIMEOUT).read().decode())

    def count(self, text: str) -> int:
        """Counts a text in its log."""
        return self.log.read_text().count(text)

    def close(self) -> None:
        self.relay.shutdown()
        self.relay.server_close()
