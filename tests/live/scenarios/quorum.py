"""The quorum under latency, slow and full disks and pauses, and its recovery from a backup or a survivor."""

import json
import os
import re
import signal
import time
from pathlib import Path

from cluster import wait
from conditions import ConditionedCluster

TERM_EPOCH = 1_577_836_800
SMALL_FILES = ["--journal-segment-bytes", "200000", "--journal-snapshot-bytes", "200000"]


def put(cluster, path, method, body):
    """Retries a write until a leader acknowledges it."""
    wait(f"a write to {path}", lambda: any(cluster.request(name, path, method, body)[0] == 200 for name in cluster.running_masters()))


def write(cluster, role):
    put(cluster, "/weights", "PUT", [{"role": role, "weight": 2}])


def roles(cluster):
    return {weight["role"] for weight in json.loads(cluster.request(cluster.wait_leader(), "/weights")[1])}


def latency(mesolith, _dice):
    """Default flags throughout."""
    with ConditionedCluster(mesolith, 3, 0) as cluster:
        leader, term = cluster.wait_leader(), cluster.quorum("show")["term"]
        for _ in range(3):
            os.kill(cluster.masters[leader]["pid"], signal.SIGSTOP)
            time.sleep(0.5)
            os.kill(cluster.masters[leader]["pid"], signal.SIGCONT)
            assert cluster.request(leader, "/state")[0] == 200
        assert cluster.quorum("show")["term"] == term, "a pause caused an election"
        for round_trip, fsync in [(300, 0), (0, 500), (300, 500)]:
            serve_and_fail_over(cluster, round_trip, fsync)
        assert len(roles(cluster)) == 9
        silent_leader(cluster)
        logs = "".join(map(cluster.log, cluster.masters))
        for line in ["slow fsync", "the leader has exited", "no heartbeat arrived", "lost leadership"]:
            assert line in logs, line


def serve_and_fail_over(cluster, round_trip, fsync):
    leader = cluster.wait_leader()
    losses = cluster.log(leader).count("lost leadership")
    cluster.set_round_trip(round_trip)
    cluster.set_fsync_delay(fsync)
    for number in range(2):
        response = cluster.request(leader, "/weights", "PUT", [{"role": f"r{round_trip}-{fsync}-{number}", "weight": 2}])
        assert response[0] == 200, response
    assert cluster.log(leader).count("lost leadership") == losses
    cluster.kill(leader)
    killed = time.monotonic()
    write(cluster, f"r{round_trip}-{fsync}")
    print(f"  round trip {round_trip} ms, fsync {fsync} ms: first write {time.monotonic() - killed:.1f} s after the kill", flush=True)
    cluster.set_round_trip(0)
    cluster.set_fsync_delay(0)
    cluster.start(leader)
    cluster.wait_ready()


def silent_leader(cluster):
    """A leader that is paused for long is replaced, and serves no stale read when it resumes."""
    leader = cluster.wait_leader()
    pid, cluster.masters[leader]["pid"] = cluster.masters[leader]["pid"], None
    os.kill(pid, signal.SIGSTOP)
    write(cluster, "meanwhile")
    os.kill(pid, signal.SIGCONT)
    status, body = cluster.request(leader, "/weights")
    assert status in (307, 503) or "meanwhile" in body, (status, body)
    cluster.masters[leader]["pid"] = pid
    cluster.wait_ready()


def recovery(mesolith, _dice):
    with ConditionedCluster(mesolith, 3, 0) as cluster:
        write(cluster, "before")
        backup = cluster.backup()
        cluster.cli("replay", "verify", backup)
        cluster.cli("replay", "verify", cluster.backup("--without-history"))
        assert all(file.stat().st_mode & 0o077 == 0 for file in Path(backup).iterdir())
        assert "not empty" in cluster.cli("backup", "create", backup, check=False).stderr
        write(cluster, "after")
        survivor = lose_majority(cluster)
        cluster.backup("--any-master")
        cluster.recover(survivor)
        assert roles(cluster) == {"before", "after"}
        lost = cluster.quorum("show")
        # The term of a recovery comes from the clock, in seconds, and the first recovery was only a moment ago.
        wait("the clock to pass the term", lambda: time.time() - TERM_EPOCH > lost["term"])
        cluster.restore(backup, first=min(cluster.masters.keys() - {survivor}))
        restored = cluster.quorum("show")
        assert restored["cluster_id"] == lost["cluster_id"]
        assert restored["term"] > lost["term"]
        assert [member["voter"] for member in restored["members"]] == [True] * 3
        cluster.kill(cluster.wait_leader())
        write(cluster, "restored")
        assert roles(cluster) == {"before", "restored"}
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)


def backup_access(mesolith, _dice):
    """Any authentication flag protects backups, which need both change_quorum and an unrestricted view."""
    with ConditionedCluster(mesolith, 1, 0) as cluster:
        known = [{"principal": name, "secret": "s"} for name in ("admin", "viewer", "restricted")]
        files = {it["principal"]: it for it in known} | {"all": {"credentials": known}, "guess": {"principal": "admin", "secret": "x"}}
        for name, content in files.items():
            Path(cluster.path(name)).write_text(json.dumps(content))
        acls = {
            "change_quorum": [{"principals": {"values": ["viewer"]}, "masters": {"type": "NONE"}}],
            "view_tasks": [{"principals": {"values": ["restricted"]}, "users": {"type": "NONE"}}],
        }
        for flags, anonymous, rejected, allowed in [
            (
                ["--authenticate-agents", "--credentials", cluster.path("all"), "--acls", json.dumps(acls)],
                401,
                {"guess": 401, "viewer": 403, "restricted": 403},
                "admin",
            ),
            (["--credential", cluster.path("viewer")], 403, {"admin": 403}, "viewer"),
        ]:
            cluster.kill("master-1")
            cluster.masters["master-1"]["command"] += flags
            cluster.start("master-1")
            cluster.wait_ready()
            assert cluster.request("master-1", "/backup")[0] == anonymous
            for name, status in rejected.items():
                result = cluster.cli("backup", "create", cluster.path("denied"), "--credential", cluster.path(name), check=False)
                assert f"returned {status}" in result.stderr, result.stderr
            cluster.backup("--credential", cluster.path(allowed))


def lose_majority(cluster):
    """Kills both followers, checks what an operator sees, and returns the survivor."""
    survivor = cluster.wait_leader()
    first, second = cluster.masters.keys() - {survivor}
    cluster.kill(first)

    def unreachable():
        return [member["address"] for member in cluster.quorum("show")["members"] if member["reachable"] is False]

    wait("an unreachable member", lambda: unreachable() == [cluster.masters[first]["address"]])
    assert "unreachable for" in cluster.cli("quorum", "show").stdout
    cluster.wait_ready()
    cluster.kill(second)
    wait("readiness to fail", lambda: cluster.request(survivor, "/ready")[0] == 503)
    assert cluster.request(survivor, "/health")[0] == 200
    return survivor


def bulk(rng):
    """Returns a maintenance schedule with 50 kB of incompressible data. It replaces the last one, so only history grows."""
    machines = [{"hostname": rng.randbytes(100).hex()} for _ in range(500)]
    return {"windows": [{"machine_ids": machines, "unavailability": {"start": {"nanoseconds": 1 << 62}}}]}


def write_bulk(cluster, rng, count):
    for _ in range(count):
        put(cluster, "/maintenance/schedule", "POST", bulk(rng))
        time.sleep(0.05)


def disk(mesolith, rng):
    with ConditionedCluster(mesolith, 1, 0, SMALL_FILES, disk_bytes=8 << 20) as cluster:
        name = "master-1"
        write(cluster, "first")
        write_bulk(cluster, rng, 180)
        log = cluster.log(name)
        assert log.index("disk is filling up") < log.index("pruning the oldest history")
        assert cluster.quorum("show")["first_index"] > 0
        # Another program takes all remaining space at once.
        cluster.fill_disk(name)
        write_bulk(cluster, rng, 10)
        cluster.free_disk(name)
        write_bulk(cluster, rng, 30)
        # Without the marker this is a cluster of an earlier release: it keeps its history until the operator opts in.
        cluster.kill(name)
        # A prune that was decided before the kill may finish after the restart.
        pruned = max(int(index) for index in re.findall(r"up_to=(\d+)", cluster.log(name)))
        Path(cluster.path(name), "auto-prune").unlink()
        cluster.start(name)
        write(cluster, "second")
        wait("the reserve", Path(cluster.path(name), "reserve").exists)
        segments = {it for it in Path(cluster.path(name)).glob("history-*.redb") if int(it.name.split("-")[1]) > pruned}
        cluster.fill_disk(name)
        wait("writes to fail", lambda: cluster.request(name, "/maintenance/schedule", "POST", bulk(rng))[0] == 503)
        wait("readiness to fail", lambda: cluster.request(name, "/ready")[0] == 503)
        assert cluster.request(name, "/health")[0] == 200
        cluster.backup("--any-master")
        cluster.kill(name)
        cluster.fill_disk(name)
        assert segments and all(segment.exists() for segment in segments)
        cluster.masters[name]["command"].append("--journal-max-bytes=1")
        cluster.start(name)
        write(cluster, "third")
        assert roles(cluster) == {"first", "second", "third"}
        cluster.wait_ready()
        cluster.stop()
        cluster.verify(name)
