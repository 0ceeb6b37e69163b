//! `mesolith compose`: runs a Compose file on the cluster.

mod config;
mod project;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};

use self::project::ProjectFlags;

/// Run the application of a Compose file
#[derive(Debug, Args)]
pub(crate) struct Compose {
    #[command(flatten)]
    project: ProjectFlags,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Config(config::Config),
}

impl Compose {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Verb::Config(verb) = self.verb;
        verb.run(&self.project).context("cannot load the project")
    }
}
