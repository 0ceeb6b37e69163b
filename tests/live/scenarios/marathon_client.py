"""The PyPI `marathon` client manages apps and groups, and follows the events, through a follower."""

import collections.abc
import importlib
import random
import sys
import threading
from contextlib import suppress

from builtin import user_of
from daemons import wait
from jvm import python_package


def run(mesolith: str, rng: random.Random) -> None:
    sys.path.append(str(python_package("marathon==0.13.0")))
    # The client encodes nested objects with an alias that Python 3.10 removed.
    collections.Iterable = collections.abc.Iterable
    marathon = importlib.import_module("marathon")
    models = importlib.import_module("marathon.models")
    with user_of(mesolith, 3, 1) as user:
        client = marathon.MarathonClient(f"http://{user.follower()}", timeout=60)
        events, errors = [], []

        def listen() -> None:
            try:
                events.extend(client.event_stream())
            except Exception as error:  # noqa: BLE001 - an unknown field or event type raises various types
                errors.append(error)

        def settle() -> None:
            wait("the deployments", lambda: not client.list_deployments())

        def create() -> object:
            with suppress(marathon.MarathonError):
                return client.create_app("/probe", marathon.MarathonApp(cmd="true", instances=0))

        threading.Thread(target=listen, daemon=True).start()
        wait("the event stream", lambda: events or errors)
        wait("the feature level", create)
        assert client.ping() == b'"pong"' and client.get_info().leader == client.get_leader()["leader"]
        user.apply(user.web("v1", mesolith={"withdrawalSeconds": 0}))
        first = client.get_app("/web").version
        client.scale_app("/web", delta=1)
        settle()
        assert client.get_app("/web", embed_counts=True).tasks_healthy == 2
        client.update_app("/web", marathon.MarathonApp(cmd=user.web("v2")["cmd"]))
        assert client.list_deployments()[0].affected_apps == ["/web"]
        settle()
        client.rollback_app("/web", first)
        settle()
        (task,) = client.list_tasks("/web")
        assert client.get_app("/web").cmd == user.web("v1")["cmd"] == client.get_version("/web", first).cmd
        assert len(client.list_versions("/web")) == 4
        assert task.health_check_results[0].alive and client.kill_task("/web", task.id).id == task.id

        container = {"type": "MESOS", "volumes": [{"containerPath": "key", "secret": "key"}]}
        user.apply({"id": "secret", "cmd": "true", "instances": 0, "secrets": {"key": {"source": "tls/key"}}, "container": container})
        client.update_app("/secret", client.get_app("/secret"), minimal=False)
        assert len(client.list_versions("/secret")) == 1, "sending an app back changed it"
        with suppress(marathon.MarathonError):
            client.create_app("/secret", marathon.MarathonApp(cmd="true"))

        apps = [marathon.MarathonApp(id="huge", cmd="true", cpus=4000)]
        deployment = client.create_group(models.MarathonGroup(id="/group", apps=apps))["deploymentId"]
        wait("the queue", lambda: "/group/huge" in [it.app.id for it in client.list_queue(embed_last_unused_offers=True)])
        client.delete_deployment(deployment, force=True)
        assert [it.id for it in client.get_group("/group").apps] == ["/group/huge"]
        client.delete_group("/group")
        for app in client.list_apps(embed_tasks=True, embed_failures=True, embed_task_stats=True):
            client.delete_app(app.id, force=True)
        settle()
        expected = {"api_post_event", "status_update_event", "health_status_changed_event", "deployment_success", "app_terminated_event"}
        expected.add("group_change_failed")
        wait("all kinds of events", lambda: errors or expected <= {it.event_type for it in events})
        assert not errors and not client.list_apps(), errors
