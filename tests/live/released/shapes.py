"""The keys and types of JSON documents, without their values."""

import re
from collections.abc import Iterator
from typing import Any

TYPES = {str: "string", int: "number", float: "number", bool: "boolean", type(None): "any"}
# A task's `info` is a message of Mesos, whose optional fields are data.
OPAQUE = ("info",)
VARIABLE = re.compile(
    r"\d{4}-\d\d-\d\dT[\d:.]+Z"  # a time
    r"|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(-\w+)*|\b[0-9a-f]{12,}\b"  # an id
    r'|(?<=index )\d+|(?<="index":)\d+'
    r"|(?<=expected one of )`\w+`(, `\w+`)*"  # a later release may accept more fields
)


def masked(text: str) -> str:
    """Replaces what differs between runs with 0, which keeps JSON valid."""
    return VARIABLE.sub("0", text)


def shape_of(values: list) -> Any:
    """Returns one shape for all values: an object with all their keys, a list with one item, or the name of a type.

    A null, and values of several types, have the type `any`.
    """
    values = [value for value in values if value is not None] or [None]
    if all(isinstance(value, dict) for value in values):
        fields: dict[str, list] = {}
        for value in values:
            for key, field in value.items():
                fields.setdefault(masked(key), []).append(None if key in OPAQUE else field)
        return {key: shape_of(found) for key, found in sorted(fields.items())}
    if all(isinstance(value, list) for value in values):
        items = [item for value in values for item in value]
        return [shape_of(items)] if items else []
    names = {TYPES.get(type(value), "any") for value in values}
    return names.pop() if len(names) == 1 else "any"


def differences(later: Any, earlier: Any, path: str = "") -> Iterator[str]:
    """Yields what `earlier` has and `later` lacks. New keys, and new items at the end of a list, are allowed."""
    if isinstance(earlier, dict) and isinstance(later, dict):
        for key, field in earlier.items():
            yield from differences(later[key], field, f"{path}/{key}") if key in later else [f"{path}/{key} is missing"]
    elif isinstance(earlier, list) and isinstance(later, list):
        yield from differences(dict(enumerate(later)), dict(enumerate(earlier)), path)
    elif earlier not in (later, "any"):
        yield f"{path} is {later!r}, and was {earlier!r}"
