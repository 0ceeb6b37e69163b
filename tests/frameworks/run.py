"""Runs installed Mesos frameworks on Mesolith, each through a leader kill and an agent restart."""

import argparse
import os
import signal
import socket
import sys
import time
import traceback
from pathlib import Path

from scenarios import SCENARIOS
from testbed import Programs, start_testbed

BUILD = Path(__file__).resolve().parents[2] / "target" / "debug"


def existing_path(text: str) -> Path:
    if not text or not Path(text).exists():
        raise argparse.ArgumentTypeError(f"'{text}' does not exist")
    return Path(text).resolve()


def installation(text: str) -> tuple[str, Path]:
    name, separator, location = text.partition("=")
    if not separator or name not in SCENARIOS:
        raise argparse.ArgumentTypeError(f"'{text}' is not NAME=LOCATION with one of the names {', '.join(SCENARIOS)}")
    return name, existing_path(location)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/frameworks/run", description=__doc__)
    parser.add_argument("frameworks", nargs="+", type=installation, metavar="NAME=LOCATION", help=f"names: {', '.join(SCENARIOS)}")
    parser.add_argument("--java-home", type=existing_path, required=True, help="a JDK 8")
    binary = os.environ.get("MESOLITH", str(BUILD / "mesolith"))
    parser.add_argument("--mesolith", type=existing_path, default=binary, help="the binary (default: $MESOLITH, or the debug build)")
    parser.add_argument("--libmesos", type=existing_path, default=str(BUILD / "libmesos.so"), help="our library (default: the debug build)")
    parser.add_argument("--apache-libmesos", type=existing_path, help="Apache's library, to connect schedulers over the v0 protocol")
    arguments = parser.parse_args()
    if socket.if_nameindex() != [(1, "lo")]:
        parser.error("the network namespace is not private; use tests/frameworks/run")
    if "aurora" in dict(arguments.frameworks) and not arguments.apache_libmesos:
        parser.error("aurora requires --apache-libmesos for its replicated log")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    programs = Programs(arguments.mesolith, arguments.java_home, arguments.libmesos, arguments.apache_libmesos)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    failed = 0
    for name, location in arguments.frameworks:
        started = time.monotonic()
        try:
            with start_testbed(programs) as testbed:
                SCENARIOS[name](testbed, location)
            outcome = "ok"
        except Exception:  # noqa: BLE001 - the remaining frameworks still run.
            traceback.print_exc()
            outcome, failed = "FAILED", failed + 1
        print(f"framework {name} ... {outcome} ({time.monotonic() - started:.0f} s)", flush=True)
    print(f"{len(arguments.frameworks) - failed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
