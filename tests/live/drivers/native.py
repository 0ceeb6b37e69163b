"""A scheduler on Apache's native driver (Python 2), with the commands and events of go/main.go.

Usage: native.py EXECUTOR_COMMAND MASTER PRINCIPAL SECRET
"""

import json
import os
import sys

from mesos.interface import Scheduler, mesos_pb2
from mesos.scheduler import MesosSchedulerDriver


def emit(**event):
    os.write(1, json.dumps(event) + "\n")


def add_resources(target, mem):
    for name, value in (("cpus", 0.01), ("mem", mem)):
        target.resources.add(name=name, type=mesos_pb2.Value.SCALAR).scalar.value = value


class NativeScheduler(Scheduler):
    def __init__(self, executor_command):
        self.executor = mesos_pb2.ExecutorInfo(executor_id={"value": "echo"}, command={"value": executor_command})
        add_resources(self.executor, 64)
        self.pending = []

    def registered(self, driver, framework_id, master):
        self.framework_id = framework_id.value
        self.reregistered(driver, master)

    def reregistered(self, driver, master):
        emit(event="registered", id=self.framework_id, port=master.port)

    def resourceOffers(self, driver, offers):
        for offer in offers:
            self.agent = offer.slave_id
            fits = any(resource.name == "mem" and resource.scalar.value > 100 for resource in offer.resources)
            tasks = [self.task(self.pending.pop(0))] if self.pending and fits else []
            driver.launchTasks(offer.id, tasks, mesos_pb2.Filters(refuse_seconds=0.2))

    def task(self, launch):
        task = mesos_pb2.TaskInfo(name=launch["id"], task_id={"value": launch["id"]}, slave_id=self.agent)
        add_resources(task, 1)
        if "shell" in launch:
            task.command.value = launch["shell"]
        else:
            task.executor.CopyFrom(self.executor)
            task.data = str(launch["data"])
        return task

    def statusUpdate(self, driver, status):
        driver.acknowledgeStatusUpdate(status)
        emit(
            event="update", id=status.task_id.value, state=mesos_pb2.TaskState.Name(status.state), reason=status.Reason.Name(status.reason)
        )

    def frameworkMessage(self, driver, executor_id, agent_id, data):
        emit(event="message", data=data)

    def executorLost(self, driver, executor_id, agent_id, status):
        emit(event="executor lost", status=status)

    def error(self, driver, message):
        emit(event="error", message=message)


def main(executor_command, master, principal, secret):
    scheduler = NativeScheduler(executor_command)
    framework = mesos_pb2.FrameworkInfo(user="", name="native", checkpoint=True, failover_timeout=600)
    implicit_acknowledgements = 0
    credential = mesos_pb2.Credential(principal=principal, secret=secret)
    driver = MesosSchedulerDriver(scheduler, framework, master, implicit_acknowledgements, credential)
    driver.start()
    handlers = {
        "launch": scheduler.pending.append,
        "kill": lambda command: driver.killTask(mesos_pb2.TaskID(value=command["id"])),
        "message": lambda command: driver.sendFrameworkMessage(scheduler.executor.executor_id, scheduler.agent, str(command["data"])),
        "reconcile": lambda _: driver.reconcileTasks([]),
        "teardown": lambda _: driver.stop(False),
    }
    for line in iter(sys.stdin.readline, ""):
        command = json.loads(line)
        handlers[command["op"]](command)


if __name__ == "__main__":
    main(*sys.argv[1:])
