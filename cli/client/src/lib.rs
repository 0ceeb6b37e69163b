//! The commands that reach a cluster over the network. They build for Linux and macOS.
//!
//! The `cli` crate adds the daemons and the commands that work on a host. [`standalone`] is the program without them.

pub mod client;
pub mod execute;
pub mod exit;
pub mod flags;
pub mod host;
pub mod interfaces;
pub mod interrupt;
pub mod logging;
mod pipe;
pub mod plain;
pub mod resolve;
pub mod say;
mod ssh;
pub mod standalone;
pub mod table;
pub mod times;
pub mod verbs;

use std::process::ExitCode;

/// Prints the error that ended a command, and returns its exit code. A closed stdout ends it silently, as SIGPIPE would.
pub fn report(error: &anyhow::Error) -> ExitCode {
    if pipe::is_closed_stdout(error) {
        return exit::CLOSED_PIPE.into();
    }
    say::say(&say::chain(error));
    if client::is_undecided(error) { exit::UNDECIDED } else { exit::FAILED }.into()
}
