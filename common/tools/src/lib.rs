//! Programs that the shim provides in every container, because an image may have no shell, `tar` or `ps`.
//!
//! A client requests one as a [`Builtin`]. It runs in place of the `exec`, so it has exactly the namespaces, user and limits
//! of any other command. An agent that lacks a tool fails as for any missing program.
#![forbid(unsafe_code)]

mod acl;
pub mod archive;
pub mod attributes;
mod builtin;
pub mod pax;
pub mod processes;
pub mod sandbox_archive;
pub mod tar_entries;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::path::Path;

pub use builtin::Builtin;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tool {
    /// Writes a tar archive to stdout.
    Archive(archive::Source),
    /// Extracts the tar archive on stdin.
    Extract(archive::Destination),
    /// Prints a JSON array of [`processes::Listed`].
    Processes,
}

impl Tool {
    /// Runs it on the standard streams.
    pub fn run(self) -> io::Result<()> {
        let mut output = BufWriter::new(File::from(io::stdout().as_fd().try_clone_to_owned()?));
        match self {
            Self::Archive(source) => source.write(&mut output)?,
            Self::Extract(destination) => destination.extract(&mut io::stdin())?,
            Self::Processes => {
                serde_json::to_writer(&mut output, &processes::list(Path::new("/"))?)?;
            }
        }
        output.flush()
    }
}
