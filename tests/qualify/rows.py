"""The rows of the qualification. Each part is a shell script, with the variables that `Candidate` sets."""

import itertools
import subprocess
from dataclasses import dataclass

SEEDS, SEEDS_PER_PART = 10_000, 125
# With less other work, more faults hit the same service, in a third of the time. One seed in ten has the default size.
SIZES = ["", *["--agents=3 --schedulers=2 --tasks=2"] * 9]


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
# The earlier releases are built without optimization, which takes a third of the time.
UPGRADE = """
for release in MESOLITH_0_3=4a2ffc08 MESOLITH_0_4=e660da7a; do
  variable=${release%=*} commit=${release#*=}
  source=$TOOLS/$commit
  [ -z "$(printenv "$variable")" ] || continue
  [ -d "$source" ] || git clone -q --no-checkout . "$source"
  (cd "$source" && git checkout -q "$commit" && CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked -p cli --target-dir target)
  export "$variable=$source/target/debug/mesolith"
done
tests/live/run upgrade-managed channel-mixed node-upgrade logs-upgrade
"""


def seeds(first: int) -> Row:
    shapes = itertools.cycle(itertools.product(SIZES, ["", "--services"], [3, 5]))
    parts = {}
    for offset, (size, services, masters) in zip(range(0, SEEDS, SEEDS_PER_PART), shapes, strict=False):
        flags = f"--seed={first + offset} --seeds={SEEDS_PER_PART} --masters={masters} --shrink=0 {services} {size}"
        parts[f"seeds-{offset}"] = f'cd "$BUILT"; ./proptests {flags}'
    parts |= {f"seeds-{it}": f'"$BUILT/proptests" --{it} --seed={first} --seeds=500' for it in ("volumes", "shares", "spread", "lending")}
    return Row("seeds", parts, is_parallel=True, program="proptests")


def live(name: str, *scenarios: str) -> Row:
    return Row(name, {it: f"tests/live/run {it}" for it in scenarios})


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
        live("rollouts", "rollouts-proof", "swarm-comparison"),
        live("spark", "spark-coarse", "spark-fine", "spark-managed"),
        live("lending", "lending-long"),
        live("projects", "compose-projects"),
        live("releases", "compose-releases", "compose-releases-long"),
        live("scaling", "autoscaling", "what-if"),
        live("placement", "placement"),
        live("protection", "protection-long", "colocation-latency", "colocation-experiment"),
        framework("flink"),
        framework("singularity"),
        Row("upgrade", {"upgrade": UPGRADE}),
        Row("systemd", {"package": "tests/host/run --short limits shutdown", "managed": "tests/host/run managed"}),
        fuzzing(),
    ]
