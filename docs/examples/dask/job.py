"""Sums the squares below ten million, in 100 parts."""

from distributed import Client

PART = 100_000

with Client("scheduler:8786") as client:
    parts = client.map(lambda start: sum(it * it for it in range(start, start + PART)), range(0, 100 * PART, PART))
    print(client.submit(sum, parts).result())
