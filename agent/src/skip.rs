//! Tests that cannot run on this machine say so.

use std::fmt::Display;
use std::io::{Write, stderr};

/// Says why the test that runs is skipped, or a part of it. What `eprintln!` says is not shown of a test that passes.
pub(crate) fn skip(why: impl Display) {
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {why}\n", thread.name().unwrap_or_default());
    let _ = stderr().write_all(line.as_bytes());
}
