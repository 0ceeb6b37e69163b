//! `mesolith service restore` and `mesolith compose restore`.

use std::process::ExitCode;

use backup::api::{Selection, Started};
use backup::kept::Reinstatement;
use clap::Args;

use super::report::span;
use super::transfers::follow;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::details::time_ms;

/// Which backup to use.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Choice {
    /// Use the newest backup up to this time: 2030-01-31T12:00:00Z, or an age such as 2hrs. Default: now
    #[arg(long, value_name = "TIME", value_parser = crate::times::until)]
    pub(super) at: Option<u64>,

    /// Use only the backup with this snapshot, from `backup list`
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    pub(super) snapshot: Option<String>,
}

/// What to restore.
#[derive(Debug, Args)]
pub(in crate::verbs) struct RestoreFlags {
    #[command(flatten)]
    pub(in crate::verbs) choice: Choice,

    /// Restore only the volumes whose host is lost, and leave the others as they are
    #[arg(long)]
    lost: bool,

    /// Instead of a backup, put back the data that the latest restore has replaced
    #[arg(long, conflicts_with_all = ["at", "snapshot", "lost"])]
    undo: bool,

    /// Show which backups would be used, and change nothing
    #[arg(long)]
    pub(in crate::verbs) dry_run: bool,
}

impl Choice {
    /// Selects these backups of the volumes under a path.
    pub(in crate::verbs) fn select(&self, path: Option<String>) -> Selection {
        Selection { path, at_ms: self.at, snapshot: self.snapshot.clone(), ..Selection::default() }
    }
}

impl RestoreFlags {
    pub(in crate::verbs) async fn run(
        &self,
        leader: &Leader,
        path: String,
    ) -> anyhow::Result<ExitCode> {
        if self.undo {
            let request =
                Reinstatement { path: Some(path), dry_run: self.dry_run, copies: Vec::new() };
            return super::copies::reinstate(leader, &request).await.map(|()| ExitCode::SUCCESS);
        }
        self.restore(leader, self.choice.select(Some(path.clone()))).await?;
        let waiting = leader.call(routes::BACKUPS.query("path", &path)).await?.unrestorable;
        anyhow::ensure!(waiting.is_empty(), "a restore cannot start {}", waiting.join("; "));
        Ok(ExitCode::SUCCESS)
    }

    /// Restores the volume with a name.
    pub(super) async fn run_for_volume(&self, leader: &Leader, name: String) -> anyhow::Result<()> {
        anyhow::ensure!(!self.undo, "to undo its restore, use `mesolith backup restore-copy`");
        let volume = Some(full_name(name));
        self.restore(leader, Selection { volume, ..self.choice.select(None) }).await
    }

    async fn restore(&self, leader: &Leader, selection: Selection) -> anyhow::Result<()> {
        let started =
            start(leader, &Selection { dry_run: self.dry_run, only_lost: self.lost, ..selection })
                .await?;
        if !self.dry_run {
            follow(leader, &started.transfers).await?;
            say(
                "restored; the replaced data is kept for seven days, and `mesolith backup copies` lists it",
            );
        }
        Ok(())
    }
}

/// Requests a restore, and says how old its data is.
pub(crate) async fn start(leader: &Leader, selection: &Selection) -> anyhow::Result<Started> {
    let started = leader.call(routes::RESTORE_VOLUMES.with(selection)).await?;
    announce(&started);
    Ok(started)
}

pub fn announce(started: &Started) {
    for transfer in &started.transfers {
        let backup = transfer.backup_ms.map(|at| ("backup", at));
        let Some((kind, at)) = backup.or(transfer.kept_ms.map(|at| ("copy", at))) else { continue };
        say(&format!(
            "{}: the {kind} is from {}, {} ago",
            transfer.volumes.join(", "),
            time_ms(at),
            span(started.at_ms.saturating_sub(at))
        ));
    }
    started.skipped.iter().for_each(|it| say(&format!("warning: {it}, so it is not restored")));
}

/// Adds the leading slash that paths may omit. The name of a framework's volume has a colon instead.
pub(super) fn full_name(volume: String) -> String {
    if volume.starts_with('/') || volume.contains(':') { volume } else { format!("/{volume}") }
}
