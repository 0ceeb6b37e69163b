"""Writes a counter to three files in turn: through a lasting mapping, through a brief one, and with write(2).

At its start, it stores the time and the three values in /data/found.
"""

import itertools
import mmap
import os
import time
from pathlib import Path

SIZE = 8
files = [os.open(f"/data/{name}", os.O_RDWR | os.O_CREAT) for name in ("lasting", "brief", "plain")]
for file in files:
    os.ftruncate(file, SIZE)
found = [int.from_bytes(os.pread(file, SIZE, 0), "big") for file in files]
Path("/data/found").write_text(" ".join(map(str, [time.time_ns(), *found])))
lasting, counter = mmap.mmap(files[0], SIZE), itertools.count(found[0] + 1)
while True:
    with mmap.mmap(files[1], SIZE) as brief:
        for number in itertools.islice(counter, 50):
            lasting[:] = brief[:] = value = number.to_bytes(SIZE, "big")
            os.pwrite(files[2], value, 0)
            time.sleep(0.02)
