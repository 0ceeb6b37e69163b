//! `mesolith service apply`: deploys the definitions in a file.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;

use super::deploy::DeployFlags;
use super::submissions::submissions;
use crate::client::Leader;
use crate::verbs::definitions::read;

/// Create or replace services from a file of Marathon apps, pods or groups
///
/// A field that the file omits returns to its default, except `instances`. A group deletes the apps that its list omits.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// JSON or YAML file, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Confirm that the persistent volumes of the apps that a group omits are destroyed
    #[arg(long)]
    destroy_volumes: bool,

    #[command(flatten)]
    flags: DeployFlags,
}

impl Apply {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let apply = async {
            let submissions = submissions(read(&self.file)?)?;
            let may_destroy = self.destroy_volumes || self.flags.dry_run;
            for group in submissions
                .iter()
                .filter(|it| it.route.starts_with("marathon/groups") && !may_destroy)
            {
                let prediction = group.check(leader, self.flags.force).await?;
                if let Some(it) = prediction.services.iter().find(|it| it.destroys_volumes) {
                    bail!(
                        "it omits {}, whose persistent volumes would be destroyed; pass --destroy-volumes",
                        it.id
                    );
                }
            }
            self.flags.deploy(leader, &submissions).await
        };
        apply.await.with_context(|| format!("cannot apply {}", self.file.display()))
    }
}
