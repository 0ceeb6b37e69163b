//! Fuzz targets for the parsers that read users' input. `tests/fuzz/run` runs them with libFuzzer.
//!
//! No input may cause a panic, a hang or unbounded memory use. A target opens no socket, and no path that its input names.
//!
//! A parser that is private, or whose crate is slow to build, is included with `#[path]`.

mod agent_flags;
mod cluster;
mod mutation;
mod seeds;
mod targets;

// The included files of `libprocess` import these from their crate.
use libprocess::{Pid, messages};
pub use mutation::insert_edge_case;
pub use targets::{TARGETS, Target};
