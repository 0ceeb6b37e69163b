"""Measures per-container rate limits with iperf3, in a private network namespace. Requires root, iperf3 and iptables."""

import argparse
import ctypes
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import remove_cgroups

CLONE_NEWNET = 0x40000000
HOST = "192.0.2.1"
MASTER = f"--master={HOST}:5050"
OPEN = "--allow-unauthenticated"
NETWORKS = {"bridge": [{"name": "bridge"}], "port_mapping": []}


def start(stack: ExitStack, command: list[str], stop: signal.Signals = signal.SIGTERM) -> None:
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(process.send_signal, stop)


def measure(mesolith: str, network: str, options: str) -> float:
    """Runs an iperf3 client as a task, and returns the received Mbit/s."""
    container = json.dumps({"type": "MESOS", "network_infos": NETWORKS[network]})
    command = [mesolith, "execute", MASTER, "--cpus=1", "--mem=128", "--container", container, f"iperf3 -J -c {HOST} {options}"]
    output = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    if output.returncode != 0:
        sys.exit(f"the task failed: {output.stdout}{output.stderr}")
    return json.loads(output.stdout)["end"]["sum_received"]["bits_per_second"] / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", help="path of the binary")
    parser.add_argument("--limit", type=int, default=100, help="limit of each container, in Mbit/s")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each measurement")
    arguments = parser.parse_args()
    mesolith = str(Path(arguments.mesolith).resolve())
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        sys.exit("cannot create a network namespace; run as root")
    subprocess.run(["ip", "-batch", "-"], input=f"link set lo up\naddress add {HOST}/32 dev lo\n", text=True, check=True)
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        work, cgroups = stack.enter_context(tempfile.TemporaryDirectory()), f"mesolith-bandwidth-{os.getpid()}"
        stack.callback(remove_cgroups, cgroups)
        start(stack, [mesolith, "master", OPEN, f"--ip={HOST}", f"--work-dir={work}/master"])
        agent = [mesolith, "agent", MASTER, OPEN, f"--ip={HOST}", f"--hostname={HOST}", f"--work-dir={work}/agent"]
        agent.append(f"--cgroups-root={cgroups}")
        agent += ["--resources=cpus:4", "--isolation=filesystem/linux,network/cni,network/port_mapping"]
        agent += [f"--{direction}-rate-limit-per-container={arguments.limit * 125_000}B" for direction in ("egress", "ingress")]
        start(stack, agent, signal.SIGUSR1)
        for port in ("5201", "5202"):
            start(stack, ["iperf3", "-s", "-p", port])
        time.sleep(2)
        print(f"TCP goodput in Mbit/s of two concurrent containers, each limited to {arguments.limit}")
        for network in NETWORKS:
            for direction, flag in (("egress", ""), ("ingress", "-R")):
                common = f"-O 1 -t {arguments.seconds} {flag}"
                greedy, neighbour = (pool.submit(measure, mesolith, network, f"{common} {own}") for own in ("-p 5201 -P 8", "-p 5202"))
                print(f"{network} {direction}: 8 streams {greedy.result():.1f}, neighbour with 1 stream {neighbour.result():.1f}")
        time.sleep(1)


if __name__ == "__main__":
    main()
