//! `mesolith service export-volume` and `import-volume`.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use durable_file::Durability;
use routes::types::{Volume, VolumeState, Volumes};
use tokio::fs::File;

use crate::client::{AgentVolume, Leader, ServiceError};
use crate::resolve::task::is_named;
use crate::resolve::workload::ServiceId;
use crate::say::say;

/// One volume of a service.
#[derive(Debug, Args)]
struct Target {
    /// Service id, or the id of a group for one of its group volumes
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Tar archive, or - for a pipe
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Index, name or id of the instance, from `service volumes`; required if there are several
    #[arg(long)]
    instance: Option<String>,

    /// Name of the volume; required if the instance has several
    #[arg(long, value_name = "NAME")]
    volume: Option<String>,
}

impl Target {
    fn is_pipe(&self) -> bool {
        self.file == Path::new("-")
    }

    /// Finds the volume. `if_used` is the error for one that a task uses, unless that is allowed.
    async fn find(&self, leader: &Leader, if_used: Option<&str>) -> anyhow::Result<AgentVolume> {
        let Volumes { mut volumes, .. } = leader.call(routes::VOLUMES).await?;
        let is_instance = |it: &Volume, wanted: &String| {
            is_named(&it.instance, wanted) || it.index.is_some_and(|it| it.to_string() == *wanted)
        };
        let service = match leader.call(routes::SERVICE.at(&self.id.0)).await {
            Err(error) if ServiceError::is_not_found(&error) => None,
            found => Some(found?),
        };
        let is_mounted = |volume: &Volume| {
            let mut mounted = service.iter().flat_map(|it| it.template.group_volumes());
            mounted.any(|it| it.group == volume.service && it.name == volume.name)
        };
        let has_own = volumes.iter().any(|it| it.service == self.id.0);
        volumes.retain(|it| {
            (it.service == self.id.0 || (!has_own || self.volume.is_some()) && is_mounted(it))
                && self.instance.as_ref().is_none_or(|wanted| is_instance(it, wanted))
                && self.volume.as_ref().is_none_or(|wanted| it.name == *wanted)
        });
        let (count, id) = (volumes.len(), &self.id.0);
        ensure!(
            count <= 1,
            "{id} has {count} such volumes; choose one with --instance and --volume"
        );
        let volume = volumes.pop().with_context(|| {
            format!("{id} has no such volume; `mesolith service volumes` lists them")
        })?;
        match (volume.state, if_used) {
            (VolumeState::InUse, Some(remedy)) => bail!("a task uses the volume; {remedy}"),
            (VolumeState::InUse | VolumeState::Idle | VolumeState::Retained, _) => {}
            (state, _) => bail!("the state of the volume is '{state}'"),
        }
        let persistence_id = volume.persistence_id.context("you may not view the volume's role")?;
        Ok(AgentVolume {
            leader: leader.clone(),
            agent_id: volume.agent_id,
            role: volume.role,
            persistence_id,
        })
    }
}

/// Write a persistent volume to a tar archive
#[derive(Debug, Args)]
pub(super) struct Export {
    #[command(flatten)]
    target: Target,

    /// Export it while a task uses it; files that change meanwhile can be inconsistent
    #[arg(long)]
    live: bool,
}

impl Export {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let remedy =
            "scale the service to 0 first, or pass --live for a copy that may be inconsistent";
        let volume = self.target.find(leader, (!self.live).then_some(remedy)).await?;
        if self.target.is_pipe() {
            ensure!(!std::io::stdout().is_terminal(), "stdout is a terminal; name a file");
            volume.export(self.live, tokio::io::stdout()).await?;
            return Ok(ExitCode::SUCCESS);
        }
        let path = &self.target.file;
        let cannot = || format!("cannot write {}", path.display());
        ensure!(
            path.metadata().ok().is_none_or(|it| it.is_file()),
            "{} is not a file",
            path.display()
        );
        // A failed export must not replace an earlier archive.
        let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
        let draft = tempfile::NamedTempFile::new_in(parent.unwrap_or(Path::new(".")));
        let mut draft = draft.with_context(cannot)?;
        volume.export(self.live, File::from_std(draft.reopen().with_context(cannot)?)).await?;
        durable_file::publish(draft.path(), path, Durability::Consistent).with_context(cannot)?;
        draft.disable_cleanup(true);
        say(&format!("exported the volume to {}", path.display()));
        Ok(ExitCode::SUCCESS)
    }
}

/// Fill an unused persistent volume from a tar archive, which may be compressed
#[derive(Debug, Args)]
pub(super) struct Import {
    #[command(flatten)]
    target: Target,

    /// Replace the files that the volume has, once the whole archive has arrived. They are kept for seven days
    #[arg(long)]
    replace: bool,
}

impl Import {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let volume = self.target.find(leader, Some("scale the service to 0 first")).await?;
        let copy = if self.target.is_pipe() {
            volume.import(self.replace, tokio::io::stdin()).await?
        } else {
            let path = &self.target.file;
            let file = File::open(path).await;
            let file = file.with_context(|| format!("cannot read {}", path.display()))?;
            volume.import(self.replace, file).await?
        };
        say("imported the volume");
        if let Some(copy) = copy {
            say(&format!(
                "its former files are kept for seven days as the copy {copy:.8}; see `mesolith backup copies`"
            ));
        }
        Ok(ExitCode::SUCCESS)
    }
}
