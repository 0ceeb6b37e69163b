"""Runs sequences as a member of a namespace, and compares each step with Docker's observations."""

import json
import time

from managed import Hosts
from tenants.team import start_team

from comparison.generate import Step, restarts
from comparison.intended import Difference, subject_of
from comparison.observe import Observation
from comparison.play import Player, Side, allow_time, is_crash_without_policy
from comparison.probes import Server

START_SECONDS = 45
# Names and routes reach the other hosts asynchronously. These are the delays before connections are tried again.
RETRY_SECONDS = (0.5, 1, 2, 4)


def start_cluster(hosts: Hosts, server: Server) -> Side:
    command = [hosts.mesolith, "compose", "--namespace=team"]
    return Side(command, start_team(hosts), hosts.directory / "projects", hosts.all[0].ip, server)


def differences(steps: list[Step], docker: Observation, mesolith: Observation) -> list[Difference]:
    return [Difference(steps, key, docker.get(key), mesolith.get(key)) for key in sorted(docker | mesolith)
            if docker.get(key) != mesolith.get(key)]


def compare_step(player: Player, steps: list[Step], expected: Observation) -> list[Difference]:
    """Performs the last of the steps. If its status or the number of containers differs, returns only that."""
    step, number = steps[-1], len(steps) - 1

    def part(*kinds: str) -> Observation:
        return {key: value for key, value in expected.items() if key.split()[1] in kinds}

    def running() -> list[Difference]:
        return differences(steps, part("running"), {f"{name} running": count for name, count in player.running().items()})

    crashed = player.listed(step) if step.action == "crash" else set()
    found = player.act(step, number)
    if found.get("command status") != expected.get("command status"):
        return [Difference(steps, "command status", expected["command status"], found["command status"], player.stderr)]
    if step.action == "crash" and not restarts(step):
        # Like Docker's side, this continues once the exit is known.
        allow_time(lambda: not crashed & player.listed(step), START_SECONDS)
    if not is_crash_without_policy(step):
        allow_time(lambda: not running(), START_SECONDS)
        if wrong := running():
            return wrong
    reached = player.reach(step)
    for seconds in RETRY_SECONDS:
        if all(map(subject_of, differences(steps, part("reach", "published"), reached))):
            break
        time.sleep(seconds)
        reached = player.reach(step)
    return differences(steps, expected, found | reached | player.inspect(step, number))


def compare(side: Side, steps: list[Step], expected: list[Observation]) -> tuple[list[str], set[str]]:
    """Returns a report, which is empty unless a difference is unlisted, and the subjects of the intended differences."""
    player = Player(side, steps[0].project["name"])
    report, reported, subjects = [json.dumps(steps[0].project["services"])], set(), set()
    for number, step in enumerate(steps):
        found = compare_step(player, steps[: number + 1], expected[number])
        subjects.update(filter(None, map(subject_of, found)))
        unlisted = [it for it in found if not subject_of(it) and it.key not in reported]
        reported.update(it.key for it in unlisted)
        report += [f"{number} {step}", *(f"    {it}" for it in unlisted)]
        if any(it.kind == "status" for it in found) or any(it.kind == "running" for it in unlisted):
            report += [f"    | {it}" for it in player.stderr.splitlines()[-6:]]
            player.act(steps[-1], len(steps))
            break
    return report if reported else [], subjects
