"""A managed cluster works with Prometheus, an OIDC provider, a registry whose logins expire, and an ACME server that has errors."""

import base64
import contextlib
import hmac
import http.client
import json
import random
import signal
import ssl
import subprocess
import time

from daemons import TIMEOUT, cli, get, require, wait
from managed import GATEWAY
from tenants.site import Caller, Site, site_of, template
from web import clients
from web.mock import Request, Response, mock
from web.pebble import ACME_PORT, Pebble, self_signed

JSON = {"Content-Type": "application/json"}
NAME = "shop.example.org"


def check_prometheus(site: Site) -> None:
    certificate, key = map(str, site.host.administrator)
    access = {"scheme": "https", "tls_config": {"ca_file": str(site.ca), "cert_file": certificate, "key_file": key}}
    targets = [{"targets": [f"{site.host.ip}:{port}" for port in (5050, 5051)]}]
    jobs = [{"job_name": "default"}, {"job_name": "documented", "metrics_path": "/metrics/prometheus"}]
    config = {"global": {"scrape_interval": "2s"}, "scrape_configs": [it | access | {"static_configs": targets} for it in jobs]}
    (site.directory / "prometheus.yml").write_text(json.dumps(config))
    command = ["prometheus", "--config.file=prometheus.yml", "--web.listen-address=127.0.0.1:9090", "--storage.tsdb.path=tsdb"]
    process = subprocess.Popen(command, cwd=site.directory, stderr=subprocess.DEVNULL)
    states = {}

    def are_up() -> bool:
        active = json.loads(get(9090, "/api/v1/targets"))["data"]["activeTargets"]
        states.update({it["scrapeUrl"]: (it["health"], it["lastError"]) for it in active})
        return list(states.values()) == [("up", "")] * 4

    try:
        wait("four targets", are_up)
    except AssertionError as error:
        raise AssertionError(states) from error
    process.terminate()


def check_single_sign_on(site: Site) -> None:
    issuer, claims = f"http://{GATEWAY}:9000", {}

    def encode(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    def respond(request: Request, _: bytes) -> Response:
        token = {"iss": issuer, "aud": "c", "exp": time.time() + 600, "groups": []} | claims
        signed = b".".join(encode(json.dumps(it).encode()) for it in ({"alg": "HS256"}, token))
        body = {it: f"{issuer}/{it}" for it in ("authorization_endpoint", "token_endpoint", "jwks_uri")}
        body |= {"issuer": issuer, "id_token_signing_alg_values_supported": ["HS256"]}
        if request.path == "/token_endpoint":
            body = {"access_token": "a", "id_token": (signed + b"." + encode(hmac.digest(b"secret", signed, "sha256"))).decode()}
        return 200, JSON, json.dumps(body).encode()

    def sign_in(subject: str, verified: bool | None = True) -> tuple[int, str]:
        claims.update(sub=subject, email="Zoe@example.org", email_verified=verified)
        return site.anonymous.send("POST", "/api/auth/sso/poll", {"deviceCode": "code"})

    def namespaces(response: tuple[int, str]) -> dict:
        assert response[0] == 200, response
        return Caller(site, "zoe", json.loads(response[1])["session"]["token"]).call("GET", "/api/auth/whoami")["namespaces"]

    with mock((GATEWAY, 9000), respond):
        configure = ["sso", "configure", f"--issuer={issuer}", "--client-id=c", "--client-secret-file=-", "--allow-http"]
        site.admin.run(*configure, input="secret")
        site.admin.run("namespace", "grant", "blog", "viewer", "sso:zoe@example.org")
        assert "--trust-unverified-email" in sign_in("2", verified=None)[1]
        assert namespaces(sign_in("1")) == {"blog": "viewer"}
        assert "belongs to another account" in sign_in("2")[1]
        site.bob.run("sso", "forget", "sso:zoe@example.org", status=1)
        site.admin.run("sso", "forget", "sso:zoe@example.org")
        site.admin.run(*configure, "--trust-unverified-email", input="secret")
        assert namespaces(sign_in("2", verified=False)) == {"blog": "viewer"}


def check_registry(site: Site) -> None:
    files, registry, valid = site.directory / "served", f"{GATEWAY}:80", []
    cli("skopeo", "copy", "--insecure-policy", f"docker-archive:{site.hosts.registry}/plain.tar", f"dir:{files}")

    def respond(request: Request, _: bytes) -> Response:
        if request.headers["Authorization"] not in valid:
            return 401, {"WWW-Authenticate": 'Basic realm="test"'}, b""
        return 200, {}, (files / (request.path.split(":")[-1] if "/blobs/" in request.path else "manifest.json")).read_bytes()

    def log_in(caller: Caller, namespace: str, password: bytes) -> str:
        pair = base64.b64encode(b"me:" + password).decode()
        caller.run("secret", "set", f"{namespace}/login", input=json.dumps({"auths": {registry: {"auth": pair}}}))
        return f"Basic {pair}"

    def deploy(caller: Caller, namespace: str) -> None:
        image = {"name": f"{registry}/team/app", "runtime": "docker", "pullSecret": f"{namespace}/login"}
        caller.workloads("PUT", "services", {"services": [{"id": f"{namespace}/app", "template": template("sleep 1000", image=image)}]})

    def check_denied(caller: Caller, namespace: str) -> None:
        log_in(caller, namespace, b"second")
        deploy(caller, namespace)
        failure = wait("the failed pull", lambda: caller.workloads("GET", f"services/{namespace}/app").get("lastFailure"))
        assert "401" in json.dumps(failure), failure
        caller.run("service", "remove", namespace)

    site.admin.run("namespace", "create", "lab", "--operator", "ann")
    with mock((GATEWAY, 80), respond):
        valid.append(log_in(site.ann, "lab", b"first"))
        deploy(site.ann, "lab")
        site.healthy("lab/app")
    log_in(site.ann, "lab", b"second")
    site.healthy("lab/app")
    site.ann.run("service", "restart", "lab/app")
    assert not site.healthy("lab/app").get("lastFailure")
    with mock((GATEWAY, 80), respond):
        check_denied(site.bob, "blog")
        site.ann.run("service", "remove", "lab")
        site.ann.run("secret", "remove", "lab/login")
        site.admin.run("namespace", "remove", "lab")
        site.admin.run("namespace", "create", "lab", "--operator", "bob")
        check_denied(site.bob, "lab")


def check_acme(site: Site, pebble: Pebble) -> None:
    """A gateway in front of Pebble fails the first downloads of a certificate, and adds renewal information."""
    base, context = f"https://{GATEWAY}:14443", ssl.create_default_context(cafile=pebble.certificate)
    state = {"is_failing": True, "is_urgent": False, "new_orders": []}

    def respond(request: Request, body: bytes) -> Response:
        if request.path.startswith("/certZ/") and state["is_failing"]:
            return 503, {"Retry-After": "2"}, b"<html>"
        if request.path.startswith("/ari/"):
            window = {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}
            return 200, JSON, json.dumps({"suggestedWindow": window}).encode()
        if request.path == "/order-plz":
            state["new_orders"].append(json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "==")))
        with contextlib.closing(http.client.HTTPSConnection(GATEWAY, ACME_PORT, timeout=TIMEOUT, context=context)) as connection:
            connection.request(request.command, request.path, body or None, dict(request.headers))
            response = connection.getresponse()
            body = response.read()
        if request.path == "/dir" and state["is_urgent"]:
            body = json.dumps(json.loads(body) | {"renewalInfo": f"{base}/ari"}).encode()
        headers = {it: response.headers[it] for it in ("Content-Type", "Location", "Replay-Nonce") if it in response.headers}
        return response.status, headers, body

    def served(ca: str) -> bytes:
        return clients.Site(NAME, site.host.ip, ca=ca).certificate()

    def restart() -> None:
        site.host.stop(signal.SIGKILL)
        site.host.start()

    chain, key = self_signed(site.directory / "own", f"DNS:{NAME}")
    site.admin.run("service", "run", "web", f"--host={NAME}", "--network=host", "--", f"{clients.application(site.directory)} $PORT")
    site.admin.run("ingress", "certificate", "upload", NAME, f"--chain={chain}", f"--key={key}")
    root = pebble.root()
    pebble.released.set()
    with mock((GATEWAY, 14443), respond, (pebble.certificate, pebble.certificate.with_suffix(".key"))):
        site.admin.run("ingress", "acme", "enable", "--accept-terms", f"--directory={base}/dir", f"--server-ca={pebble.certificate}")
        site.admin.run("ingress", "certificate", "remove", NAME)
        wait("the failed download", lambda: "returned 503" in site.admin.run("ingress", "show").stdout)
        served(chain.read_text())
        site.host.stop(signal.SIGKILL)
        state["is_failing"] = False
        site.host.start()
        first = wait("the certificate", lambda: served(root))
        assert (pebble.count("Added order"), pebble.count("Issued certificate")) == (1, 1)

        state["is_urgent"] = True
        restart()
        wait("an early renewal", lambda: served(root) != first)
        assert "replaces" in state["new_orders"][1], state
        assert "CertificateRenewalScheduled" in site.hosts.cli("replay", "log", "--json", site.host.work_dir / "master")
        site.admin.run("ingress", "acme", "disable")
    site.admin.run("service", "remove", "web")


def check_published_port(site: Site) -> None:
    """A service that was first keeps port 80 when the agent restarts."""

    def page() -> str:
        return site.host.run("busybox", "wget", "-qO-", f"http://{site.host.ip}/", check=False).stdout

    command = "mkdir /w; echo first > /w/index.html; exec busybox httpd -f -p 8080 -h /w"
    site.admin.run("service", "run", "first", "--image=plain", "--publish=80:8080", "--", command)
    wait("the published port", lambda: page() == "first\n")
    site.admin.run("service", "run", "routed", "--image=plain", "--port=http:8080", "--host=routed.test", "--", command)
    assert "the ingress uses port 443" in site.admin.run("service", "run", "late", "--image=plain", "--publish=443:8080", status=1).stderr
    for _ in range(2):
        site.host.stop()
        site.host.start()
        wait("the proxy's report", lambda: "cannot listen on port 80" in site.admin.run("ingress", "show").stdout)
        assert page() == "first\n"
    site.admin.run("service", "remove", "first")


def run(mesolith: str, rng: random.Random) -> None:
    require(prometheus="prometheus", pebble="pebble", skopeo="skopeo", openssl="openssl", nft="nftables")
    with site_of(mesolith, hosts=1) as site:
        check_prometheus(site)
        check_single_sign_on(site)
        check_registry(site)
        check_published_port(site)
        # Without renewal information, no certificate would be renewed within the timeout.
        with contextlib.closing(Pebble(site.directory, GATEWAY, [site.host.ip], lifetime_seconds=3 * TIMEOUT)) as pebble:
            check_acme(site, pebble)
