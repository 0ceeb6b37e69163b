"""The rows of the qualification. Each part is a shell script, with the variables that `Candidate` sets."""

import subprocess
from dataclasses import dataclass

# With less other work, more faults hit the same service, in a third of the time.
SMALL = "--agents=3 --schedulers=2 --tasks=2"
# The flags of each mode, and the number of seeds in each of its parts. Slow modes have fewer.
MODES = {
    "cluster-3": (SMALL, [50] * 5),
    "cluster-5": (f"--masters=5 {SMALL}", [50] * 5),
    "services-3": (f"--services {SMALL}", [50] * 3),
    "services-5": (f"--services --masters=5 {SMALL}", [50] * 3),
    "large-3": ("", [25]),
    "large-5": ("--masters=5", [25]),
    "large-services-3": ("--services", [25]),
    "large-services-5": ("--services --masters=5", [25]),
    "sharing": (f"--services --sharing {SMALL}", [25] * 4),
    "volumes": ("--volumes", [50] * 6),
    "operations": ("--operations", [50] * 3),
    "failover": ("--failover", [50] * 3),
    # A part fails unless its own seeds detect every planted bug.
    "spread": ("--spread", [150]),
    "shares": ("--shares", [50]),
    "lending": ("--lending", [50] * 2),
    "tenants": ("--tenants", [50] * 2),
}


@dataclass
class Row:
    name: str
    parts: dict[str, str]
    # Whether its parts have no timeouts, and may therefore share the machine.
    is_parallel: bool = False
    # The only built file that it runs. Its results hold for every commit that builds the same bytes.
    program: str | None = None


# `bench` selects the features of the benchmarks, so that they can use the same build.
BUILD_SCRIPT = """
cargo build --locked --release -p cli -p libmesos -p proptests -p bench --bin mesolith --bin proptests --lib
cp "$CARGO_TARGET_DIR"/release/{mesolith,proptests,libmesos.so} "$BUILT"
cp "$(tests/fuzz/run --build)" "$BUILT"
"""
BUILD = Row("build", {"build": BUILD_SCRIPT})
# The scenarios that run the binary of the previous release.
UPGRADES = ["upgrade-masters-first", "upgrade-agents-first", "upgrade-managed", "upgrade", "upgrade-workloads"]
UPGRADES += ["channel-mixed", "node-upgrade", "logs-upgrade"]
GUESTS = {"package": "--short limits shutdown", "managed": "managed", "shared-host": "shared-host"}
# What a live scenario needs first, with the functions of tests/qualify/tools.
SETUP = {
    "backups-append-only": "conda_package rclone",
    "backups-proof": "conda_package seaweedfs",
    "backups-storage": "conda_package rclone; conda_package minio-server; conda_package minio-client",
    "compose-benchmark": "docker_compose",
    "compose-proof": "docker_compose",
    "grpc": "python_packages grpcio",
    "ingress-sites": '"$(tests/live/setup)" -m pip install -q django gunicorn uvicorn websockets requests python-socketio aiohttp',
    "rollouts-applications": "conda_package gitea; python_packages django gunicorn; "
    'export GITEA="$TOOLS/gitea/bin/gitea" DJANGO_PATH="$TOOLS/django"',
    "volume-failover-partitions": "conda_package seaweedfs",
    "upgrade-older": "release MESOLITH_OLDER 1b0bbde3",
    **dict.fromkeys(UPGRADES, "release MESOLITH_PREVIOUS 522260f4"),
}


def seeds(first: int) -> Row:
    """Alternates between the modes, so that an interrupted run has covered all of them. No two parts share a seed."""
    parts = {}
    for number in range(max(len(counts) for _, counts in MODES.values())):
        for mode, (flags, counts) in MODES.items():
            if number < len(counts):
                parts[f"seeds-{mode}-{number + 1}"] = f'cd "$BUILT"; ./proptests --seed={first} --seeds={counts[number]} --shrink=0 {flags}'
                first += counts[number]
    return Row("seeds", parts, is_parallel=True, program="proptests")


def script(scenario: str) -> str:
    return f". tests/qualify/tools\n{SETUP.get(scenario, '')}\ntests/live/run {scenario}"


def live(name: str, *scenarios: str) -> Row:
    return Row(name, {it: script(it) for it in scenarios})


def framework(name: str) -> Row:
    flags = f'--java-home "$TOOLS/jdk8" --libmesos "$BUILT/libmesos.so" {name}="$TOOLS/{name}"'
    return Row(name, {name: f'tests/frameworks/install "$TOOLS" jdk8 {name}; tests/frameworks/run {flags}'})


def fuzzing() -> Row:
    parsers = subprocess.check_output(["tests/fuzz/run", "--list"], text=True).split()
    parts = {f"fuzz-{it}": f"tests/fuzz/run --seconds 600 {it}" for it in parsers}
    return Row("fuzzing", parts, is_parallel=True, program="fuzz")


def rows(seed: int) -> list[Row]:
    return [
        BUILD,
        seeds(seed),
        Row("soak", {"soak": "SOAK_MINUTES=60 tests/live/run soak"}),
        live("rollouts", "rollouts-proof", "rollouts-applications", "swarm-comparison"),
        live("spark", "spark-coarse", "spark-fine", "spark-managed", "spark-team", "spark-isolated", "spark-preempted"),
        live("libmesos-team", "libmesos-team"),
        live("lending", "lending-long"),
        live("projects", "compose-projects", "compose-viewers", "compose-postgres-tls", "team-data", "team-frameworks-long"),
        live("releases", "compose-releases", "compose-releases-long", "project-routes"),
        live("scaling", "autoscaling", "what-if"),
        live("placement", "placement"),
        live("moves", "moves", "retirement", "team-scheduler"),
        live("members", "members", "member-stops", "framework-stops"),
        live("stores", "kafka", "cassandra", "cassandra-scaling", "opensearch"),
        live("protection", "protection-long", "eviction-long", "idle-containers", "colocation-latency", "colocation-experiment"),
        live("job-systems", "hadoop", "spark-standalone", "storm"),
        live("manual", "tutorials", "guides"),
        live("python-schedulers", "python-library", "scheduler-api", "tutorial", "dask", "dask-teams"),
        live("applications", "compose-proof", "compose-lost-host", "second-day", "other-builders"),
        live("sequences", "operations-proof"),
        live("data", "backups-proof", "backups-faults", "backups-features", "backups-cost", "backups-mounts", "patroni"),
        live("repository", "backups-repository", "backups-owner", "backups-append-only", "backups-storage", "backups-files"),
        live("saved", "backups-saved"),
        live("revoked", "restore-revoked"),
        live("failover", "volume-failover", "volume-failover-spared", "lost-failover"),
        live("partitions", "volume-failover-leader", "volume-failover-partitions"),
        live("traffic", "network-long", "network-vxlan", "uninterrupted", "ingress-long", "ingress-sites", "grpc"),
        live("batch", "mpi", "snakemake", "shares-long"),
        live("operations", "nodes-recovery", "nodes-hour", "shared-hosts", "volume-disk", "why"),
        live("notifications", "outages", "alertmanager"),
        live("incidents", "incidents", "incidents-quiet"),
        live("benchmarks", "compose-benchmark", "nodes-benchmark", "usage-benchmark"),
        # The caller installs their software, as docs/internals/testing.md describes.
        live("provided", "takeover", "takeover-switch", "takeover-v0", "takeover-marathon", "native-v0", "compose-traefik", "h2spec"),
        framework("flink"),
        framework("singularity"),
        live("upgrade", *UPGRADES, "upgrade-older"),
        Row("install", {f"install-{it}": f"tests/qualify/install {it}" for it in ("deb", "git")}),
        Row("systemd", {name: f"tests/host/run {it}" for name, it in GUESTS.items()}),
        fuzzing(),
    ]
