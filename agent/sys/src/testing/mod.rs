//! Tests that cannot run on this machine say so.

use std::fmt::Display;
use std::io::{Write, stderr};

use nix::unistd::geteuid;

/// Says why the test that runs is skipped, or a part of it. What `eprintln!` says is not shown of a test that passes.
pub fn skip(why: impl Display) {
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {why}\n", thread.name().unwrap_or_default());
    let _ = stderr().write_all(line.as_bytes());
}

/// Whether a test has the rights that it needs. Says loudly if not.
pub fn is_root() -> bool {
    let is_root = geteuid().is_root();
    if !is_root {
        skip("it needs root");
    }
    is_root
}
