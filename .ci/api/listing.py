"""Lists what a program may rely on: one entry per reachable item, with one guarantee per line."""

from collections import defaultdict
from collections.abc import Iterator

from items import Item, LocalItemError, Workspace, tagged
from signature import Printer

Listing = dict[str, set[str]]
TYPES = ("struct", "enum", "union", "trait")
UNSTABLE_TRAITS = ("Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone")


class Lister:
    def __init__(self, workspace: Workspace, roots: list[str], released: Listing) -> None:
        """Each root is the path of a crate, a module or an item."""
        self.workspace, self.released = workspace, released
        self.listing: Listing = defaultdict(set)
        self.paths: dict[Item, list[str]] = defaultdict(list)
        self.printers: list[Printer] = []
        # The entry and the line of each struct, enum and variant that cannot grow.
        self.exhaustive: set[tuple[str, str]] = set()
        crates = sorted({root.split("::")[0] for root in roots})
        exports = [export for name in crates for export in workspace.public_paths(workspace.crates[name].root, name)]
        exports = [export for export in exports if f"{export[1]}::".startswith(tuple(f"{root}::" for root in roots))]
        for _, path, item in exports:
            if isinstance(item, Item) and item.kind in TYPES:
                self.paths[item].append(path)
        for namespace, path, item in exports:
            if item not in self.paths:
                lines = [f"= {item}"] if isinstance(item, str) else self.member(item, self.printer(item), "")
                self.listing[f"{namespace} {path}"].update(lines)
        self.add_reachable_types()

    def name_of(self, item: Item) -> str:
        """Names a type by its released path, wherever it is defined now. A type without a public path is `_::Name`."""
        names = [*sorted(self.paths.get(item, []), key=lambda path: (path.count("::"), path)), f"_::{item.name}"]
        return next((name for name in names if f"type {name}" in self.released), names[0])

    def printer(self, item: Item) -> Printer:
        """Returns a printer whose mentioned types become reachable."""
        self.printers.append(Printer(self.workspace, item.crate, self.name_of))
        return self.printers[-1]

    def add_reachable_types(self) -> None:
        reached: set[Item] = set()
        found = set(self.paths)
        impls: set[tuple[Item, Item]] = set()
        while found:
            found |= {item for printer in self.printers for item in printer.mentioned} - reached
            self.printers.clear()
            reached |= found
            for item in found:
                name = self.name_of(item)
                self.listing[f"type {name}"].update(self.definition(item), (f"also {it}" for it in self.paths.get(item, []) if it != name))
                impls |= {(item, impl) for impl in item.children(item.inner.get("impls") or item.inner.get("implementations", []))}
            # An impl that mentions an unreachable type cannot be used, unless that type is reached later.
            impls = {(item, impl) for item, impl in impls if not self.add_impl(item, impl, reached)}
            found = {item for printer in self.printers for item in printer.mentioned} - reached

    def definition(self, item: Item) -> Iterator[str]:
        printer = self.printer(item)
        yield item.kind + printer.declare(item.inner["generics"])
        if item.kind == "trait":
            members = item.children(item.inner["items"])
            required = [it.name for it in members if not it.inner.get("has_body" if it.kind == "function" else "value")]
            yield f"requires only ({printer.bounds(item.inner['bounds'])}) {' '.join(sorted(required))}".rstrip()
            if item.inner["is_dyn_compatible"]:
                yield "dyn compatible"
            yield from self.members(members, printer, "")
        elif item.kind == "enum":
            variants = item.children(item.inner["variants"])
            if item.is_exhaustive:
                yield self.closed(item, f"has only the variants {' '.join(sorted(it.name for it in variants))}")
            can_be_cast = all(it.inner["kind"] == "plain" for it in variants)
            value = -1
            for variant in variants:
                value = int(variant.inner["discriminant"]["value"]) if variant.inner["discriminant"] else value + 1
                fields = ", ".join(self.fields(variant, printer))
                line = variant.name + (f" = {value}" if can_be_cast else fields and f" {{ {fields} }}")
                yield self.closed(item, line) if fields and variant.is_exhaustive else line
        else:
            yield from self.fields(item, printer)

    def fields(self, item: Item, printer: Printer) -> Iterator[str]:
        shape, content = tagged(item.inner["kind"])
        fields = item.children(content["fields"] if isinstance(content, dict) else content or [])
        public = sorted((it for it in fields if it.is_public or item.kind == "variant"), key=lambda it: it.name)
        yield from (f"{it.name}: {printer.type(it.inner)}" for it in public)
        if not item.is_exhaustive and item.kind == "variant":
            yield ".."
        elif item.is_exhaustive and item.kind == "struct" and len(public) == len(fields):
            yield self.closed(item, f"has only the {shape} fields {' '.join(it.name for it in public)}".rstrip())

    def closed(self, owner: Item, line: str) -> str:
        """Notes that a line of a type promises a complete list of fields or variants, and returns the line."""
        self.exhaustive.add((f"type {self.name_of(owner)}", line))
        return line

    def members(self, members: list[Item], parent: Printer, prefix: str) -> Iterator[str]:
        for member in members:
            printer = self.printer(member)
            printer.parameters = dict(parent.parameters)
            yield from self.member(member, printer, f"{prefix}{member.name}: ")

    def member(self, item: Item, printer: Printer, prefix: str) -> Iterator[str]:
        if item.kind == "function":
            yield prefix + printer.function(item.inner)
            if item.inner["header"]["is_const"]:
                yield f"{prefix}const"
        elif item.kind in ("constant", "static", "assoc_const"):
            yield prefix + printer.type(item.inner["type"])
        elif item.kind in ("type_alias", "assoc_type"):
            generics = printer.declare(item.inner["generics"])
            target = f"= {printer.type(item.inner['type'])}" if item.inner["type"] else printer.bounds(item.inner["bounds"])
            yield f"{prefix}type{generics} {target}".rstrip()

    def add_impl(self, owner: Item, impl: Item, reached: set[Item]) -> bool:
        """Adds the guarantees of an impl to its type. Returns False if it mentions a type outside `reached`."""
        inner = impl.inner
        if inner["blanket_impl"] or inner["is_negative"]:
            return True
        printer = Printer(self.workspace, impl.crate, self.name_of)
        try:
            generics, target = printer.declare(inner["generics"]), printer.type(inner["for"])
            trait = printer.path(inner["trait"]) if inner["trait"] else None
        except LocalItemError:
            return True
        if not printer.mentioned <= reached:
            return False
        name = self.name_of(owner)
        printer.parameters["Self"] = target
        members = impl.children(inner["items"])
        lines = self.listing[f"type {name}"]
        if not trait:
            context = "" if target == name else f"impl{generics} {target}: "
            lines.update(self.members([it for it in members if it.is_public], printer, context))
        elif trait not in UNSTABLE_TRAITS:
            header = f"impl{generics} {trait}" + ("" if target == name else f" for {target}")
            lines.add(header)
            lines.update(self.members([it for it in members if it.kind == "assoc_type"], printer, f"{header}, "))
        return True


def dump(listing: Listing) -> str:
    """Serializes a listing. The plain trait impls of a type share one line."""
    text = []
    for entry, lines in sorted(listing.items(), key=lambda it: it[0].split()[::-1]):
        traits = {line for line in lines if line.startswith("impl ") and line.count(" ") == 1}
        text += [entry, *(f"  {line}" for line in sorted(lines - traits))]
        if traits:
            text.append("  implements " + " ".join(sorted(line.split()[1] for line in traits)))
    return "\n".join(text) + "\n"


def load(text: str) -> Listing:
    listing: Listing = {}
    lines: set[str] = set()
    for line in text.splitlines():
        if line.startswith("  implements "):
            lines.update(f"impl {trait}" for trait in line.split()[1:])
        elif line.startswith("  "):
            lines.add(line[2:])
        else:
            lines = listing.setdefault(line, set())
    return listing


def breaks(released: Listing, current: Listing) -> Iterator[str]:
    """Describes each released guarantee that no longer holds."""
    for entry, lines in released.items():
        if entry not in current:
            yield f"{entry}: removed"
            continue
        for line in sorted(lines - current[entry]):
            # rustdoc lists `impl From<A> for B` under A too, but only while one crate defines both types.
            header, _, target = line.rpartition(" for ")
            if header.startswith("impl ") and header in current.get(f"type {target}", ()):
                continue
            similar = [it for it in sorted(current[entry] - lines) if it.split()[0] == line.split()[0] != "impl"]
            yield f"{entry}\n    was: {line}\n    now: {similar[0] if similar else 'missing'}"


def new_exhaustive(released: Listing, current: Lister) -> Iterator[str]:
    """Describes each exhaustive struct, enum or variant with fields that the next release would add to the promise."""
    for entry, line in sorted(current.exhaustive):
        promised = released.get(entry, set())
        # A change of a released type is a break, and reported as one.
        if line not in promised and promised <= current.listing[entry]:
            yield f"{entry}\n    new and exhaustive: {line}"
