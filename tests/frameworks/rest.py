"""A JSON client for the HTTP APIs of Mesolith and the frameworks."""

import json
import urllib.error
import urllib.request
from typing import Any

TIMEOUT_SECONDS = 120


def request(method: str, url: str, body: object = None, content_type: str = "application/json") -> Any:
    """Returns the decoded response, or None if it is empty. Raises OSError with the response body for an error status."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"Accept": "application/json"} | ({} if data is None else {"Content-Type": content_type})
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=TIMEOUT_SECONDS) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        raise OSError(f"{method} {url}: {error.code} {error.read(2000)!r}") from None


def get(url: str) -> Any:
    return request("GET", url)
