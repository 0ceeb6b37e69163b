"""Plants changes in a small API, and checks that exactly the incompatible and the newly exhaustive ones are reported."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from items import Workspace
from listing import Lister, Listing, breaks, dump, load, new_exhaustive

INNER = """
mod flags { #[derive(Clone, Copy)] pub enum Kind { Fixed, Load } }
pub use flags::Kind;
pub struct Config { pub kind: Kind, pub port: u16 }
pub struct Internal { pub unreachable: u8 }
pub mod view { pub struct Row { pub id: u8 } }
"""
OUTER = """
pub use inner::Config;
pub struct Handle { pub id: u8, private: u8 }
impl Handle { pub fn open<'a, P: Into<u8>>(config: &'a Config, port: P) -> u8 { 0 } }
pub trait Machine { fn apply(&self); }
#[non_exhaustive] pub enum Error { Closed, Failed(u8) }
"""
BREAKING = {
    "a new field in a re-exported struct": ("pub port: u16", "pub port: u16, pub ip: u32", "type outer::Config"),
    "a first private field": ("pub port: u16", "pub port: u16, ip: u32", "type outer::Config"),
    "a new variant in the type of a field": ("Fixed, Load", "Fixed, Load, Module", "type _::Kind"),
    "a lost trait": ("Clone, Copy", "Clone", "type _::Kind\n    was: impl Copy"),
    "a lost auto trait": ("private: u8", "private: std::rc::Rc<u8>", "type outer::Handle\n    was: impl Send"),
    "a changed signature": ("-> u8", "-> u16", "type outer::Handle\n    was: open"),
    "a new required method": ("fn apply(&self);", "fn apply(&self); fn reset(&self);", "type outer::Machine"),
    "a removed path": ("pub use inner::Config", "use inner::Config", "type outer::Config: removed"),
    "a removed path in a promised module": ("pub mod view", "pub mod moved", "type inner::view::Row: removed"),
}
TRAIT = "pub trait Machine"
EXHAUSTIVE = {
    "a struct": (TRAIT, f"pub struct New {{ pub id: u8 }} {TRAIT}", "type outer::New"),
    "a tuple struct": (TRAIT, f"pub struct New(pub u8); {TRAIT}", "type outer::New"),
    "an enum": (TRAIT, f"pub enum New {{ One }} {TRAIT}", "type outer::New"),
    "a variant with named fields": ("Closed,", "Closed, Late { by: u8 },", "type outer::Error"),
    "a tuple variant": ("Closed,", "Closed, Late(u8),", "type outer::Error"),
    "the type of a new field": ("private: u8", "private: u8, pub new: Vec<inner::Internal>", "type _::Internal"),
    "the result of a new function": (TRAIT, f"pub fn new() -> Option<inner::Internal> {{ None }} {TRAIT}", "type _::Internal"),
    "a namesake of a released type": (TRAIT, f"mod m {{ pub enum Kind {{ One }} }} pub fn new(kind: m::Kind) {{}} {TRAIT}", "type _::Kind"),
}
COMPATIBLE = {
    "additions": [
        ("private: u8", "private: u8, pub new: u8"),
        ("pub unreachable: u8", "pub changed: u16"),
        ("fn apply(&self);", "fn apply(&self); fn reset(&self) {}"),
        ("Clone, Copy", "Clone, Copy, Debug"),
    ],
    "types that can grow": [
        (TRAIT, f"#[non_exhaustive] pub struct Open {{ pub id: u8 }} pub struct Opaque(u8); {TRAIT}"),
        (TRAIT, f"#[non_exhaustive] pub enum Choice {{ One }} {TRAIT}"),
        ("Closed,", "Closed, Plain, #[non_exhaustive] Late { by: u8 },"),
        ("pub struct Internal", "pub enum Unreachable { One } pub struct Internal"),
    ],
    "moves and renames": [
        ("pub struct Config { pub kind: Kind, pub port: u16 }", ""),
        ("pub use inner::Config;", "pub mod a { pub struct New { pub port: u16, pub kind: inner::Kind } } pub type Config = a::New;"),
        ("flags", "model"),
        ("<'a, P: Into<u8>>(config: &'a Config, port: P) -> u8", "<'c, T>(new: &'c a::New, number: T) -> u8 where T: Into<u8>"),
    ],
}


def lister(changes: list[tuple[str, str]], released: Listing) -> Lister:
    with tempfile.TemporaryDirectory() as folder:
        environment = os.environ | {"API_CRATES": "inner outer", "API_OUTPUT": folder}
        for name, source in {"inner": INNER, "outer": OUTER}.items():
            for old, new in changes:
                source = source.replace(old, new)
            Path(folder, f"{name}.rs").write_text(source)
        common = ["--edition=2024", "--crate-type=lib", "--allow=dead_code"]
        rustdoc = [str(Path(__file__).resolve().with_name("rustdoc")), *common, "-o", folder, "--crate-name"]
        for command in (
            ["rustc", *common, "--emit=metadata", "inner.rs"],
            [*rustdoc, "inner", "inner.rs"],
            [*rustdoc, "outer", "outer.rs", "--extern=inner=libinner.rmeta"],
        ):
            subprocess.run(command, cwd=folder, env=environment, check=True)
        return Lister(Workspace(Path(folder)), ["outer", "inner::view"], released)


class ApiCheck(unittest.TestCase):
    released = load(dump(lister([], {}).listing))

    def test_breaking_changes_are_reported(self) -> None:
        for name, (old, new, expected) in BREAKING.items():
            with self.subTest(name):
                self.assertIn(expected, "\n".join(breaks(self.released, lister([(old, new)], self.released).listing)))

    def test_compatible_changes_are_not_reported(self) -> None:
        for name, changes in COMPATIBLE.items():
            with self.subTest(name):
                self.assertTrue(all(old in INNER + OUTER for old, _ in changes))
                current = lister(changes, self.released)
                self.assertEqual([*breaks(self.released, current.listing), *new_exhaustive(self.released, current)], [])

    def test_newly_reachable_exhaustive_types_are_reported(self) -> None:
        for name, (old, new, expected) in EXHAUSTIVE.items():
            with self.subTest(name):
                current = lister([(old, new)], self.released)
                self.assertEqual(list(breaks(self.released, current.listing)), [])
                self.assertEqual([it.splitlines()[0] for it in new_exhaustive(self.released, current)], [expected])


if __name__ == "__main__":
    unittest.main()
