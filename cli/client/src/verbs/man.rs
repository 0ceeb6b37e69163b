//! `mesolith man`: generates manual pages from the clap definitions.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Command};

/// Write a manual page for every command
#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Output directory, such as /usr/local/share/man/man1
    directory: PathBuf,
}

impl Man {
    pub(super) fn run(self, root: Command) -> anyhow::Result<ExitCode> {
        std::fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(root, &self.directory))
            .with_context(|| {
                format!("cannot write manual pages to {}", self.directory.display())
            })?;
        Ok(ExitCode::SUCCESS)
    }
}
