"""An executor whose tasks run until it is shut down, and that echoes framework messages."""

import time

from pymesos import Executor, MesosExecutorDriver


class MessageExecutor(Executor):
    def launchTask(self, driver, task):
        driver.sendStatusUpdate({"task_id": task["task_id"], "state": "TASK_RUNNING", "timestamp": time.time()})

    def frameworkMessage(self, driver, data):
        driver.sendFrameworkMessage(data)


if __name__ == "__main__":
    MesosExecutorDriver(MessageExecutor()).run()
