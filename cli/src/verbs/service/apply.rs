//! `mesolith service apply`: deploys the definitions in a file.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use super::deploy::DeployFlags;
use super::documents::{parse, submissions};
use crate::client::Leader;

/// Create or replace services from a file of Marathon apps, pods or groups
///
/// A field that the file omits returns to its default. A group deletes the apps that its list omits.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// JSON or YAML file, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    flags: DeployFlags,
}

impl Apply {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let apply = async {
            let text = if self.file.as_os_str() == "-" {
                std::io::read_to_string(std::io::stdin())?
            } else {
                protocol::text_file::read(&self.file)?
            };
            let submissions = submissions(parse(text.trim_start_matches('\u{feff}'))?)?;
            self.flags.deploy(leader, &submissions).await
        };
        apply.await.with_context(|| format!("cannot apply {}", self.file.display()))
    }
}
