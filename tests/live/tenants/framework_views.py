"""Checks that a namespace's framework is visible like a service, to its team only."""

import json

from daemons import wait

from tenants.framework import Framework, task
from tenants.site import Caller, Site

WORKLOAD = "/zebra/framework:batch"
# Only the output and the labels of zebra's tasks contain these words.
OUTPUT, LABEL = "spoken-aloud", "kept-quiet"


def listed(caller: Caller, *words: str) -> list[dict[str, object]]:
    rows: list[dict[str, object]] = json.loads(caller.run(*words, "--json").stdout)
    return rows


def start(zebra: Framework, blog: Framework) -> None:
    """Starts a task `talker` in both teams, and one of zebra that fails."""
    labels = {"labels": [{"key": "word", "value": LABEL}]}
    zebra.launch(task("talker", f"echo {OUTPUT}; exec sleep 1000", labels=labels), task("crasher", "echo last-words >&2; exit 3"))
    blog.launch(task("talker", "echo of-blog; exec sleep 1000"))
    zebra.reach("crasher", "TASK_FAILED")
    for framework in zebra, blog:
        framework.reach("talker", "TASK_RUNNING")


def check_members(site: Site, zebra: Framework) -> None:
    ann, vic, own = site.ann, site.vic, zebra.id["value"]
    wait("the stored line", lambda: OUTPUT in vic.run("logs", "zebra/batch").stdout)
    for name in ("zebra", "batch", "talker"):
        printed = vic.run("logs", name).stdout
        assert OUTPUT in printed and "of-blog" not in printed and ("last-words" in printed) == (name != "talker"), printed
    assert OUTPUT in vic.run("task", "log", "talker").stdout
    assert [it["framework_id"] for it in listed(vic, "framework", "list") if it["name"] == "batch"] == [own]
    assert {it["workload"] for it in listed(vic, "ps", "zebra/batch")} == {WORKLOAD}
    assert [LABEL in it.send("GET", "/frameworks")[1] for it in (ann, vic)] == [True, False]
    report = vic.run("why", "zebra/batch").stdout
    assert WORKLOAD.lstrip("/") in report and "last-words" in report, report
    assert "crasher" in vic.send("GET", f"/ui/api/log?framework={own}&event=TaskUpdated")[1]
    assert vic.send("GET", f"/ui/api/why?framework_id={own}&task_id=crasher")[0] == 200
    assert ann.run("task", "exec", "talker", "echo", "inside").stdout == "inside\n"
    assert vic.send("GET", f"/api/tasks/{own}/talker?access=exec")[0] == 403


def check_strangers(site: Site, zebra: Framework) -> None:
    bob, own = site.bob, zebra.id["value"]
    paths = ["/state", "/ui/api/tasks", "/ui/api/log?limit=1000", "/ui/api/state", "/ui/api/incidents", "/api/usage", "/api/conditions"]
    texts = [json.dumps(bob.call("GET", path)) for path in paths]
    texts += [bob.run("logs", "talker").stdout, json.dumps(bob.call("POST", "/api/logs", {"workloads": ["/"]}))]
    for text in texts:
        assert not [it for it in (OUTPUT, LABEL, "crasher", WORKLOAD, own) if it in text], text
    assert bob.send("POST", "/api/logs", {"workloads": [WORKLOAD]})[0] == 403
    assert bob.send("GET", f"/api/tasks/{own}/talker")[0] == 404
    assert bob.send("GET", f"/ui/api/why?framework_id={own}&task_id=crasher")[0] == 404
    for caller in bob, site.vic:
        assert caller.send("POST", "/kill-task", f"frameworkId={own}&taskId=talker")[0] == 403
        assert caller.send("POST", "/api/v1", {"type": "TEARDOWN", "teardown": {"framework_id": zebra.id}})[0] == 403


def check_end(site: Site, zebra: Framework, blog: Framework) -> None:
    """Checks the usage, which takes some seconds. Then operators kill a task and tear down `blog`, whose log stays."""
    wait("a sample", lambda: WORKLOAD in json.dumps(site.vic.call("GET", "/api/usage?name=zebra/batch")))
    assert WORKLOAD not in json.dumps(site.bob.call("GET", "/api/usage"))
    site.ann.run("task", "kill", "talker")
    zebra.reach("talker", "TASK_KILLED")
    site.bob.run("framework", "teardown", "blog/batch")
    wait("the teardown", lambda: blog.has_ended)
    assert "of-blog" in site.bob.run("logs", "blog/batch").stdout


def check_credential(caller: Caller, name: str, output: str) -> None:
    """Checks that the principal of `framework create` lists its one task, and reads its output."""
    assert [it["task_id"] for it in listed(caller, "task", "list", "--all")] == [name]
    for words in ("logs", name), ("logs", caller.name), ("task", "log", name):
        assert output in caller.run(*words).stdout, words
