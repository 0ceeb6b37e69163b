"""The master responds as release 0.5.0 (522260f4) did: the same statuses, content types, keys, types and errors.

Each line of the fixture has a request, its callers and their response. To record another release, run
`python -m scenarios.released_api BINARY FILE` in tests/live at that release's commit.
"""

import contextlib
import itertools
import json
import re
import string
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

from daemons import wait
from released.requests import chosen
from released.shapes import differences, masked, shape_of
from tenants.site import Caller, site_of
from web import clients

from .routes import populate

FIXTURE = Path(__file__).parent.parent / "fixtures/api-0.5.0.jsonl"
HEADERS = ("Content-Type", "WWW-Authenticate")
# For all reads together. Some show what the agent reports periodically.
READ_RETRIES = 30
# The changelog lists these changes since the recording.
MALFORMED_BODY = re.compile(r"^(cannot parse the request|invalid body|Invalid settings):")
WRONG_METHOD = ("PATCH /api/auth/", "PATCH /api/tasks/", "PATCH /api/volumes/", "PATCH /nodes/")
UNKNOWN_ROUTE = "GET /api/auth/unknown"
MEMBERS_CALL = "POST /ui/api/call "
INFERRED_CAUSES = "GET /ui/api/incidents"


def describe(caller: Caller, request: str) -> dict:
    """Sends a request. Returns the status, the headers, and the body of an error or the shape of any other JSON body."""
    with caller.open(*request.split(maxsplit=2)) as response:
        text = response.read().decode(errors="replace")
    described = {"status": response.status} | {name: response.getheader(name) for name in HEADERS if response.getheader(name)}
    is_json = text and "json" in described.get("Content-Type", "")
    if response.status >= 400:
        return described | {"error": json.loads(masked(text)) if is_json else masked(text)}
    return described | ({"shape": shape_of([json.loads(text)])} if is_json else {})


@contextlib.contextmanager
def populated(mesolith: str) -> Iterator[Callable[[str, str], dict]]:
    """Yields a function that sends a caller's request to a cluster with one object of every kind."""
    with site_of(mesolith, hosts=1) as site:
        values = populate(site)
        wait("the ingress", clients.Site("zebra.test", site.host.ip).certificate)
        callers = {"anonymous": site.anonymous, "outsider": site.bob, "member": site.ann, "admin": site.admin}
        yield lambda caller, request: describe(callers[caller], string.Template(request).substitute(values))


def with_changes(request: str, recorded: dict) -> dict:
    """Returns the response that this version must give instead of the recorded one."""
    if request.startswith(WRONG_METHOD):
        return recorded | {"status": 405, "error": "any"}
    if request == UNKNOWN_ROUTE:
        return recorded | {"error": "404 Not Found."}
    if request.startswith(MEMBERS_CALL) and recorded["status"] == 403:
        return {"status": 200}
    if request == INFERRED_CAUSES:
        return json.loads(json.dumps(recorded).replace('"consequences":', '"concurrent":'))
    if isinstance(recorded.get("error"), str):
        return recorded | {"error": MALFORMED_BODY.sub("invalid request body:", recorded["error"])}
    return recorded


def run(mesolith: str, _: Random) -> None:
    breaks, retries = [], READ_RETRIES
    with populated(mesolith) as send:
        for line in map(json.loads, FIXTURE.read_text().splitlines()):
            request = line["request"]
            expected = with_changes(request, line["response"])
            for caller in line["callers"]:
                while (found := list(differences(send(caller, request), expected))) and request.startswith("GET") and retries:
                    retries -= 1
                    time.sleep(1)
                breaks += [f"{request} as {caller}: {difference}" for difference in found]
    assert not breaks, "\n".join(breaks)


def record(mesolith: str, file: str) -> None:
    with populated(mesolith) as send:
        exchanges = [(caller, request, send(caller, request)) for caller, request in chosen()]
    with open(file, "w") as output:
        for (request, response), group in itertools.groupby(exchanges, lambda exchange: exchange[1:]):
            line = {"request": request, "callers": [caller for caller, *_ in group], "response": response}
            print(json.dumps(line, separators=(",", ":")), file=output)


if __name__ == "__main__":
    record(*sys.argv[1:])
