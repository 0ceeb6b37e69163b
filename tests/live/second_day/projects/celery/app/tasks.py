"""`tasks.py ITEM` queues a task for the worker, and one that stays queued. `tasks.py` prints the number of the latter."""

import sys

from celery import Celery

app = Celery("tasks", broker="amqp://broker", broker_transport_options={"confirm_publish": True})


@app.task(name="record")
def record(item: str) -> None:
    with open("/app/done", "a") as file:
        print(item, file=file)


if __name__ == "__main__":
    if sys.argv[1:]:
        for queue in ("celery", "backlog"):
            record.apply_async(sys.argv[1:], queue=queue)
    else:
        print(app.connection().channel().queue_declare("backlog", passive=True).message_count)
