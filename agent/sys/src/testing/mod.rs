//! Helpers for tests that cannot run on every host.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{Write, stderr};
use std::sync::{Mutex, PoisonError};

use nix::unistd::geteuid;

/// Prints `SKIPPED <test name>: <reason>` once per test, bypassing the output capture of the test harness.
pub fn skip(why: impl Display) {
    static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    // The leading newline ends any progress output of the harness.
    let line = format!("\nSKIPPED {test}: {}\n", why.to_string().trim().replace('\n', " "));
    if REPORTED.lock().unwrap_or_else(PoisonError::into_inner).insert(test) {
        let _ = stderr().write_all(line.as_bytes());
    }
}

/// Returns whether the test runs as root, and reports a skip if it does not.
pub fn is_root() -> bool {
    let is_root = geteuid().is_root();
    if !is_root {
        skip("requires root");
    }
    is_root
}
