"""Six real applications keep their data on three hosts through a crash, restarts, an update, another checkout and a reboot.

`SECOND_DAY` selects applications, such as `etcd,postgres`. `SECOND_DAY_CACHE` names a directory that keeps packages and images.
"""

import os
import random
import tempfile
from pathlib import Path

from contained import run_package
from daemons import require
from second_day import images
from second_day.applications import APPLICATIONS


def run(mesolith: str, _: random.Random) -> None:
    require(apt="apt", busybox="busybox-static", ip="iproute2", nft="nftables")
    failed = {}
    with tempfile.TemporaryDirectory() as temporary:
        cache = Path(os.environ.get("SECOND_DAY_CACHE", temporary)).resolve()
        for name in os.environ.get("SECOND_DAY", ",".join(APPLICATIONS)).split(","):
            # The private network namespace reaches no mirror.
            for image in APPLICATIONS[name].images:
                images.build(image, cache)
            try:
                run_package("second_day", mesolith, str(cache), name)
            except AssertionError as error:
                failed[name] = str(error)
    assert not failed, failed
