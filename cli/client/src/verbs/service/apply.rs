//! `mesolith service apply`: deploys the definitions in a file.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;

use super::deploy::DeployFlags;
use super::submissions::submissions;
use super::volumes::Before;
use crate::client::Leader;
use crate::verbs::definitions::{IfVersion, read};

/// Create or replace services from a file of Marathon apps, pods or groups
///
/// A field that the file omits returns to its default, except `instances`. A group deletes the apps that its list omits.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// JSON or YAML file, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Destroy the persistent volumes of the apps that a group omits, instead of retaining them
    #[arg(long)]
    destroy_volumes: bool,

    #[command(flatten)]
    condition: IfVersion,

    #[command(flatten)]
    flags: DeployFlags,
}

impl Apply {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let apply = async {
            let mut submissions = submissions(read(&self.file)?)?;
            for it in submissions.iter_mut().filter(|_| self.destroy_volumes) {
                it.request.add_query("destroyVolumes", &true);
            }
            ensure!(
                !self.condition.is_set() || submissions.len() == 1,
                "--if-version requires one deployment, but each pod and group has its own; split the file"
            );
            for it in &mut submissions {
                self.condition.add_to(&mut it.request);
            }
            let before =
                if self.destroy_volumes { Some(Before::read(leader).await?) } else { None };
            let code = self.flags.deploy(leader, &submissions).await?;
            if let Some(before) = before {
                before.announce(leader, "/").await?;
            }
            anyhow::Ok(code)
        };
        apply.await.with_context(|| format!("cannot apply {}", self.file.display()))
    }
}
