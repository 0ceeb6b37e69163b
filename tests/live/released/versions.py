"""The feature levels, and the binaries of earlier releases."""

import os
from unittest import SkipTest

# The level of the previous release, which is the lowest that a leader decides at.
PREVIOUS_LEVEL = 7
LATEST_LEVEL = 8
# The path of the previous release's binary, and of any earlier one.
PREVIOUS = os.environ.get("MESOLITH_PREVIOUS")
OLDER = os.environ.get("MESOLITH_OLDER")


def require_previous() -> str:
    if not PREVIOUS:
        raise SkipTest("needs MESOLITH_PREVIOUS, the path of the previous release's binary")
    return PREVIOUS


def require_older() -> str:
    if not OLDER:
        raise SkipTest("needs MESOLITH_OLDER, the path of a binary from before the previous release")
    return OLDER
