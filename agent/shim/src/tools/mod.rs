//! Programs that the shim provides in every container, because an image may have no shell, `tar` or `ps`.
//!
//! A client names one as its command. It runs in place of the `exec`, so it has exactly the namespaces, user and limits
//! of any other command. An agent that lacks a tool fails as for any missing program.

pub mod archive;
pub mod processes;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The program of a session that runs a [`Tool`]. Its argument is the tool as JSON.
pub const TOOL: &str = "mesolith:tool";
/// The program of a session that enters the directory in its first argument, and executes the other arguments.
pub const CHDIR: &str = "mesolith:chdir";
/// The program of a container that prints the digest of its image, if that has one.
pub const DIGEST: &str = "mesolith:digest";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tool {
    /// Writes a tar archive to stdout.
    Archive(archive::Source),
    /// Extracts the tar archive on stdin.
    Extract(archive::Destination),
    /// Prints a JSON array of [`processes::Listed`].
    Processes,
}

/// Runs the tool that a session's argv names.
pub(crate) fn run(arguments: &[String]) -> io::Result<()> {
    let tool: Tool = serde_json::from_str(arguments.get(1).map_or("", String::as_str))?;
    let mut output = BufWriter::new(File::from(io::stdout().as_fd().try_clone_to_owned()?));
    match tool {
        Tool::Archive(source) => source.write(&mut output)?,
        Tool::Extract(destination) => destination.extract(&mut io::stdin())?,
        Tool::Processes => serde_json::to_writer(&mut output, &processes::list(Path::new("/"))?)?,
    }
    output.flush()
}
