"""The faults. Each is a context manager that lasts as long as its effect, and yields the cause that `why` should name."""

import contextlib
import shutil
import ssl
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

from daemons import wait
from managed import Host, ip
from soak import machines

from .application import CULPRIT, DATABASE_HOST, OWNER, Application
from .users import Users

HOST_DOWN = ("disconnected", "unreachable", "agent-disconnected", "agent-unreachable")
CERTIFICATE_SECONDS = 15


@dataclass
class Cause:
    """What the first lines of a report must show. Empty fields accept anything."""

    name: str = ""
    kinds: tuple[str, ...] = ()
    # The only person who may be named.
    principal: str | None = None
    # A part of its cause or evidence.
    text: str = ""
    # What to ask about, if the site is not affected.
    question: str = ""

    def is_among(self, lines: list[str], first: dict) -> bool:
        """Returns whether the first lines of a report show it. `first` is the item that they belong to."""
        facts = [first, *first.get("concurrent", []), *first.get("timeline", [])]
        has_kind = not self.kinds or any(each["kind"] in self.kinds and each["name"] == self.name for each in facts)
        has_author = any(self.name in line and (not self.principal or f"by {self.principal}" in line) for line in lines)
        return has_kind and has_author and any(self.text in line for line in lines)


def dependency(application: Application, rng: Random) -> str:
    return rng.choice([name for name in application.needs if name != "web"])


def database_host(application: Application) -> Host:
    return next(host for host in application.hosts if host.name == DATABASE_HOST)


@contextlib.contextmanager
def stop(application: Application, rng: Random, _: Users) -> Iterator[Cause]:
    application.compose(CULPRIT, "stop", target := dependency(application, rng))
    yield Cause(application.id(target), ("stopped",), CULPRIT)
    application.compose(OWNER, "start", target)


@contextlib.contextmanager
def scale_to_zero(application: Application, rng: Random, _: Users) -> Iterator[Cause]:
    target = application.id(rng.choice(list(application.needs)))
    application.run(CULPRIT, "service", "scale", target, "0")
    yield Cause(target, ("scaled",), CULPRIT)
    application.run(OWNER, "service", "scale", target, "1", "--force", "--detach")


@contextlib.contextmanager
def interrupt(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    application.compose(CULPRIT, "kill", "-s", "INT", "db")
    yield Cause(application.id("db"), ("signal",), CULPRIT)
    application.unmark("recovering")


@contextlib.contextmanager
def marked(application: Application, marker: str, cause: Cause) -> Iterator[Cause]:
    application.mark("db", marker)
    yield cause
    application.unmark(marker)


def corrupt_data(application: Application, _: Random, __: Users) -> contextlib.AbstractContextManager[Cause]:
    return marked(application, "corrupt", Cause(application.id("db"), ("exited",), text="invalid checksum"))


def out_of_memory(application: Application, _: Random, __: Users) -> contextlib.AbstractContextManager[Cause]:
    return marked(application, "huge", Cause(application.id("db"), ("out-of-memory",)))


def slow_query(application: Application, _: Random, __: Users) -> contextlib.AbstractContextManager[Cause]:
    return marked(application, "unindexed", Cause(application.id("db"), text="limit"))


def exhausted_connections(application: Application, _: Random, __: Users) -> contextlib.AbstractContextManager[Cause]:
    return marked(application, "exhausted", Cause(text="too many clients"))


def locked_table(application: Application, _: Random, __: Users) -> contextlib.AbstractContextManager[Cause]:
    """The database logs nothing. Only its own check, or a client's timeout, can point to it."""
    cause = Cause(application.id("db")) if application.check == "deep" else Cause(text="cannot query db")
    return marked(application, "locked", cause)


@contextlib.contextmanager
def bad_release(application: Application, rng: Random, variable: str, value: str, question: str = "") -> Iterator[Cause]:
    target = rng.choice([name for name in application.needs if name != "db"])
    variables = application.services[target]["environment"]
    good, variables[variable] = variables[variable], value
    # A release whose check fails waits for its deadline.
    with contextlib.suppress(subprocess.TimeoutExpired):
        application.release(CULPRIT, "--no-deps", target, check=False, timeout=45)
    yield Cause(application.id(target), principal=CULPRIT, text="was updated", question=question)
    variables[variable] = good
    application.release(OWNER, "--interrupt", "--no-deps", target, check=False)


def crashing_release(application: Application, rng: Random, _: Users) -> contextlib.AbstractContextManager[Cause]:
    """The old version keeps serving, so the other services have nothing to explain."""
    return bad_release(application, rng, *rng.choice([("MODE", "fast"), ("PASSWORD", "mistyped")]), f"{application.namespace}/shop")


def missing_table(application: Application, rng: Random, _: Users) -> contextlib.AbstractContextManager[Cause]:
    return bad_release(application, rng, "TABLE", "invoices")


@contextlib.contextmanager
def expired_certificate(application: Application, _: Random, users: Users) -> Iterator[Cause]:
    directory, domain = application.file.parent, application.domain
    (directory / "index").touch()
    settings = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\ncopy_extensions=copy\n"
    (directory / "ca.cnf").write_text(f"{settings}policy=any\n[any]\ncommonName=supplied\n")
    request = f"req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out csr -subj /CN={domain}"
    request += f" -addext subjectAltName=DNS:{domain}"
    end = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + CERTIFICATE_SECONDS))
    for command in request, f"ca -batch -notext -config ca.cnf -selfsign -keyfile key -in csr -out chain -enddate {end}":
        subprocess.run(["openssl", *command.split()], cwd=directory, check=True, capture_output=True)
    application.run(OWNER, "ingress", "certificate", "upload", domain, f"--chain={directory}/chain", f"--key={directory}/key")
    time.sleep(CERTIFICATE_SECONDS / 3)
    users.context = ssl.create_default_context(cafile=directory / "chain")
    time.sleep(CERTIFICATE_SECONDS * 2 / 3)
    yield Cause(domain, ("certificate-expired",))
    application.run(OWNER, "ingress", "certificate", "remove", domain)
    users.context = None


@contextlib.contextmanager
def exceeded_quota(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    hosts, web = application.hosts, application.id("web")
    hosts.cli("role", "set", application.namespace, "--limit=cpus:0.01", "--force")
    application.run(OWNER, "service", "scale", web, "4", "--detach")
    yield Cause(web, text="quota")
    hosts.cli("role", "set", application.namespace, "--no-quota")


@contextlib.contextmanager
def failed_parent(application: Application, rng: Random, _: Users) -> Iterator[Cause]:
    jobs = [f"{application.namespace}.{name}" for name in ["extract", "clean", "report"][:rng.choice([2, 3])]]
    for parent, job in zip([None, *jobs], jobs, strict=False):
        flags, command = ([f"--after={parent}"], "true") if parent else (["--no-start", "--retries=0"], "echo 'Error: no rows'; exit 9")
        application.run(OWNER, "job", "run", job, "--image=plain", "--cpus=0.1", "--mem=32", *flags, "--", command)
    application.run(OWNER, "job", "start", jobs[0], check=False)
    yield Cause(jobs[0], ("exited",), text="no rows", question=jobs[-1])


@contextlib.contextmanager
def power_failure(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    machines.power_off(host := database_host(application))
    yield Cause(host.name, HOST_DOWN)
    machines.power_on(host)


@contextlib.contextmanager
def partition(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    ip(f"link set {DATABASE_HOST} nomaster")
    yield Cause(DATABASE_HOST, HOST_DOWN)
    ip(f"link set {DATABASE_HOST} master lan")


@contextlib.contextmanager
def blocked_tunnel(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    host, rule = database_host(application), "udp dport { 8473, 51873 } drop"
    host.run("nft", f"table ip firewall {{ chain input {{ type filter hook input priority -10; {rule}; }}; }}")
    yield Cause(host.name, ("link-failing", "network-failing"))
    host.run("nft", "delete table ip firewall")


@contextlib.contextmanager
def full_disk(application: Application, _: Random, __: Users) -> Iterator[Cause]:
    host = database_host(application)
    wait("a full disk", lambda: machines.resize_disk(host, shutil.disk_usage(host.work_dir).used))
    yield Cause(host.name, ("disk-full", "agent-unhealthy"))
    assert machines.resize_disk(host, machines.DISK_BYTES)


# These affect every application, so nothing else runs meanwhile.
OF_HOSTS = [power_failure, partition, blocked_tunnel, full_disk]
FAULTS = [stop, scale_to_zero, interrupt, corrupt_data, out_of_memory, slow_query, exhausted_connections, locked_table]
# These leave nothing behind, so another fault can follow them.
REPEATABLE = [*FAULTS]
FAULTS += [crashing_release, missing_table, expired_certificate, exceeded_quota, failed_parent, *OF_HOSTS]
