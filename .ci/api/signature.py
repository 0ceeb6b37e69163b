"""Prints types and signatures, independent of where items are defined and what parameters are called."""

from collections.abc import Callable
from typing import Any

from items import Crate, Item, Json, Workspace, tagged


class Printer:
    """Prints one declaration, and collects the workspace types that it mentions."""

    def __init__(self, workspace: Workspace, crate: Crate, name_of: Callable[[Item], str]) -> None:
        self.workspace, self.crate, self.name_of = workspace, crate, name_of
        self.mentioned: set[Item] = set()
        self.parameters: dict[str, str] = {}

    def parameter(self, name: str) -> str:
        if name in ("Self", "'static", "'_") and name not in self.parameters:
            return name
        prefix = "'l" if name.startswith("'") else "T"
        return self.parameters.setdefault(name, f"{prefix}{len(self.parameters)}")

    def declare(self, generics: Json) -> str:
        """Numbers generic parameters, and returns them with their bounds, whether inline or in a `where` clause."""
        declared = [it for it in generics["params"] if not tagged(it["kind"])[1].get("is_synthetic")]
        names = [self.parameter(it["name"]) for it in declared]
        bounds = []
        for name, parameter in zip(names, declared, strict=True):
            content = tagged(parameter["kind"])[1]
            bounds += [f"{name}: {self.bound(it)}" for it in content.get("bounds", [])]
            bounds += [f"{name}: {self.parameter(it)}" for it in content.get("outlives", [])]
        for kind, content in map(tagged, generics["where_predicates"]):
            if kind == "bound_predicate":
                bounds += [f"{self.type(content['type'])}: {self.bound(it)}" for it in content["bounds"]]
            else:
                bounds += [f"{self.parameter(content['lifetime'])}: {self.parameter(it)}" for it in content["outlives"]]
        return f"<{', '.join(names + sorted(bounds))}>" if names or bounds else ""

    def bound(self, bound: Json) -> str:
        kind, content = tagged(bound)
        if kind == "trait_bound":
            return ("?" if content["modifier"] == "maybe" else "") + self.path(content["trait"])
        if kind == "outlives":
            return self.parameter(content)
        return f"use<{', '.join(self.parameter(tagged(it)[1]) for it in content)}>"

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(sorted(map(self.bound, bounds)))

    def arguments(self, arguments: Json | None) -> list[str]:
        if not arguments:
            return []
        kind, content = tagged(arguments)
        if kind == "parenthesized":
            return [self.call(content["inputs"], content["output"])]
        printed = [self.term(it) for it in content["args"]]
        for constraint in content["constraints"]:
            kind, binding = tagged(constraint["binding"])
            printed.append(constraint["name"] + (f" = {self.term(binding)}" if kind == "equality" else f": {self.bounds(binding)}"))
        return printed

    def term(self, term: Json) -> str:
        kind, content = tagged(term)
        if kind == "type":
            return self.type(content)
        return self.parameter(content) if kind == "lifetime" else str(content["expr"])

    def path(self, path: Json) -> str:
        item = self.workspace.follow_alias(self.workspace.find(self.crate, path["id"]))
        arguments = self.arguments(path["args"])
        if isinstance(item, Item) and item.kind == "type_alias":
            expansion = Printer(self.workspace, item.crate, self.name_of)
            expansion.mentioned = self.mentioned
            expansion.parameters = dict(zip((it["name"] for it in item.inner["generics"]["params"]), arguments, strict=False))
            return expansion.type(item.inner["type"])
        if isinstance(item, Item):
            self.mentioned.add(item)
            item = self.name_of(item)
        return f"{item}<{', '.join(arguments)}>" if arguments else item

    def call(self, inputs: list[Json], output: Json | None) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def function(self, function: Json) -> str:
        generics = self.declare(function["generics"])
        inputs = function["sig"]["inputs"]
        qualifiers = [word for word in ("async", "unsafe") if function["header"][f"is_{word}"]]
        qualifiers.append("method" if inputs and inputs[0][0] == "self" else "fn")
        return " ".join(qualifiers) + generics + self.call([type for _, type in inputs], function["sig"]["output"])

    def type(self, type: Json) -> str:
        kind, it = tagged(type)
        printers: dict[str, Callable[[], Any]] = {
            "resolved_path": lambda: self.path(it),
            "generic": lambda: self.parameter(it),
            "primitive": lambda: it,
            "tuple": lambda: self.call(it, None),
            "slice": lambda: f"[{self.type(it)}]",
            "array": lambda: f"[{self.type(it['type'])}; {it['len']}]",
            "impl_trait": lambda: f"impl {self.bounds(it)}",
            "dyn_trait": lambda: f"dyn {self.lifetime(it)}" + " + ".join(sorted(self.path(one["trait"]) for one in it["traits"])),
            "borrowed_ref": lambda: f"&{self.lifetime(it)}{'mut ' * it['is_mutable']}{self.type(it['type'])}",
            "raw_pointer": lambda: f"*{'mut ' * it['is_mutable']}{self.type(it['type'])}",
            "function_pointer": lambda: "fn" + self.call([type for _, type in it["sig"]["inputs"]], it["sig"]["output"]),
            "qualified_path": lambda: f"{self.type(it['self_type'])}::{it['name']}",
        }
        return str(printers[kind]())

    def lifetime(self, type: Json) -> str:
        return f"{self.parameter(type['lifetime'])} " if type["lifetime"] else ""
