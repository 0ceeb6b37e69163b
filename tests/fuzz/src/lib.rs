//! Fuzz targets for the parsers that read users' input. `tests/fuzz/run` runs them with libFuzzer.
//!
//! No input may cause a panic, a hang or unbounded memory use. A target opens no file or socket.

mod cluster;
mod mutation;
mod seeds;
mod targets;

pub use mutation::insert_edge_case;
pub use targets::{TARGETS, Target};
