"""Keeps the example's Dask cluster busy until the event `stop` is set. Prints the result, and the parts that started twice."""

import collections
import json
import time

from distributed import Client, Event, get_worker

BACKLOG = 100


def square(number):
    get_worker().log_event("starts", number)
    time.sleep(2)
    return number * number


with Client("scheduler:8786", timeout=120) as client:
    starts, parts = collections.Counter(), []
    client.subscribe_topic("starts", lambda event: starts.update([event[1]]))
    while not Event("stop").is_set():
        pending = sum(not it.done() for it in parts)
        parts += client.map(square, range(len(parts), len(parts) + BACKLOG - pending))
        time.sleep(2)
    total = client.submit(sum, parts).result()
    repeated = [number for number, it in starts.items() if it > 1]
    print(json.dumps({"parts": len(parts), "total": total, "started": len(starts), "repeated": repeated}))
