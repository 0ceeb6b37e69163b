"""Loads rustdoc JSON, and resolves public paths across the crates of the workspace."""

import gc
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]
NAMESPACES = {"module": "mod", "function": "fn", "constant": "const", "static": "static", "macro": "macro"}


def tagged(value: Json | str) -> tuple[str, Any]:
    """Splits a serialized enum into its variant and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class LocalItemError(Exception):
    """The item is defined in a function body, which rustdoc does not describe."""


class Crate:
    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_bytes())
        self.index: dict[str, Json] = document["index"]
        self.paths: dict[str, Json] = document["paths"]
        self.root = Item(self, document["root"])


@dataclass(frozen=True)
class Item:
    crate: Crate
    id: int

    @property
    def json(self) -> Json:
        return self.crate.index[str(self.id)]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return tagged(self.json["inner"])[0]

    @property
    def inner(self) -> Any:
        return tagged(self.json["inner"])[1]

    @property
    def is_public(self) -> bool:
        return bool(self.json["visibility"] == "public")

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def children(self, ids: list[int]) -> list["Item"]:
        return [Item(self.crate, id) for id in ids]


class Workspace:
    def __init__(self, folder: Path) -> None:
        gc.disable()  # collecting while millions of JSON objects are loaded would take most of the time
        self.crates = {file.stem: Crate(file) for file in sorted(folder.glob("*.json"))}
        self.definitions = {
            (entry["kind"], *entry["path"]): Item(crate, int(id))
            for crate in self.crates.values()
            for id, entry in crate.paths.items()
            if entry["crate_id"] == 0 and id in crate.index
        }

    def find(self, crate: Crate, id: int) -> Item | str:
        """Returns the definition of an item, or its name if it is defined outside the workspace."""
        if crate.index.get(str(id), {}).get("crate_id") == 0:
            return Item(crate, id)
        if not (entry := crate.paths.get(str(id))):
            raise LocalItemError(id)
        path = entry["path"]
        if path[0] in self.crates:
            return self.definitions[entry["kind"], *path]
        # Private modules of other crates change between versions, so they are left out.
        if path[0] in ("core", "alloc", "std"):
            return f"{path[1]}::{path[-1]}" if path[-1] in ("Error", "Result", "Write", "Ordering") else str(path[-1])
        return f"{path[0]}::{path[-1]}"

    def follow_alias(self, item: Item | str) -> Item | str:
        """Follows `type Old<T> = New<T>`, which keeps a released path of a moved or renamed type."""
        if isinstance(item, str) or item.kind != "type_alias" or "resolved_path" not in item.inner["type"]:
            return item
        path = item.inner["type"]["resolved_path"]
        arguments = (path["args"] or {}).get("angle_bracketed", {}).get("args", [])
        passed = [argument.get("lifetime") or argument.get("type", {}).get("generic") for argument in arguments]
        if passed != [parameter["name"] for parameter in item.inner["generics"]["params"]]:
            return item
        return self.follow_alias(self.find(item.crate, path["id"]))

    def exports(self, module: Item, importers: tuple[Item, ...] = ()) -> dict[tuple[str, str], Item | str]:
        """Maps the namespace and name of each public member of a module to its definition."""
        named: dict[tuple[str, str], Item | str] = {}
        globbed: dict[tuple[str, str], Item | str] = {}
        for member in module.children(module.inner["items"]):
            if not member.is_public:
                continue
            is_import = member.kind == "use"
            target = self.find(member.crate, member.inner["id"]) if is_import else member
            if is_import and member.inner["is_glob"]:
                if isinstance(target, Item) and target.kind == "module" and target not in importers:
                    globbed |= self.exports(target, (*importers, module))
                continue
            namespace = NAMESPACES.get(target.kind, "type") if isinstance(target, Item) else "type"
            named[namespace, member.inner["name"] if is_import else member.name] = self.follow_alias(target)
        return globbed | named

    def public_paths(self, module: Item, prefix: str, parents: tuple[Item, ...] = ()) -> Iterator[tuple[str, str, Item | str]]:
        """Yields the namespace, path and definition of everything that can be named through a module."""
        for (namespace, name), item in self.exports(module).items():
            yield namespace, f"{prefix}::{name}", item
            if isinstance(item, Item) and namespace == "mod" and item not in parents:
                yield from self.public_paths(item, f"{prefix}::{name}", (*parents, module))
