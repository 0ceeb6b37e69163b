//! The commands for backups to a repository, for restores of volumes, and for their moves.

mod confirm;
mod copies;
mod drills;
pub(super) mod extract;
mod report;
pub mod restore;
pub mod secrets;
pub mod transfers;
pub(super) mod unkept;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::Context;
use backup::api::{self, Overview, Selection, Settings};
use clap::{Args, Subcommand};
use routes::types::StartBackup;

use self::secrets::KeyFlag;
use super::{Masters, operation};
use crate::client::Leader;
use crate::say::{chain, say};
use crate::table;
use crate::times::parse_duration;

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    Enable(Enable),
    /// Print the recovery key again
    Key(Masters),
    /// Take no further backups. Those that exist can still be restored
    Disable(Masters),
    /// Back up the cluster and all volumes, or the volumes of a service or project, and wait for the result
    Now {
        #[command(flatten)]
        scope: Scope,
        /// List what would be saved and left out, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the latest backup of everything, and the moves and restores. Exit with 1 if a backup is overdue, or a drill has failed
    Status(Scope),
    /// List the backups of volumes
    #[command(visible_alias = "ls")]
    List(Scope),
    /// Restore one volume, such as one of a Mesos framework; see also `service restore`
    RestoreVolume {
        /// Its name, from `backup list`
        name: String,
        #[command(flatten)]
        flags: restore::RestoreFlags,
        #[command(flatten)]
        masters: Masters,
    },
    Extract(extract::Extract),
    /// List the copies of volumes that hosts keep after a restore, a move or a conflict
    Copies(Scope),
    /// Put kept copies in the place of their volumes, on the host that has them. The replaced data is kept in turn
    RestoreCopy {
        /// Their ids, from `backup copies`
        #[arg(value_name = "COPY", required = true)]
        copies: Vec<String>,
        /// Check the request, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        masters: Masters,
    },
    /// Delete kept copies for good, to free their disk space
    DeleteCopy {
        /// Their ids, from `backup copies`
        #[arg(value_name = "COPY", required = true)]
        copies: Vec<String>,
        #[command(flatten)]
        masters: Masters,
    },
    /// Extract the newest backup of each volume on trial, and discard the result. The cluster does that for one backup a day
    Drill(Scope),
    ConfirmRestore(confirm::Confirm),
    /// Cancel a move, a restore or a running backup. Its volumes stay as they are
    Cancel {
        /// The number of a move or a restore, from `backup status`, or the service, project or namespace of a backup
        #[arg(value_name = "NUMBER|PATH")]
        target: String,
        #[command(flatten)]
        masters: Masters,
    },
}

/// Back up the cluster and all volumes on a schedule, with restic. It prints the recovery key, unless you pass that
///
/// The storage's credentials come from restic's environment variables, such as `AWS_ACCESS_KEY_ID`, and are stored encrypted.
#[derive(Debug, Args)]
pub(super) struct Enable {
    /// A location of restic: s3:, sftp:, rest:, b2:, azure:, gs:, or a directory that all hosts have mounted
    repository: String,

    /// The time between backups. Default: 1days, or the current setting
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    every: Option<Duration>,

    /// How long one backup of each day is retained. Default: 14days, or the current setting
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<Duration>,

    /// Check that the credentials can neither delete nor overwrite, and leave the snapshots of expired backups to another program.
    /// Default: the current setting
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    append_only: Option<bool>,

    /// Use append-only storage, and let only the masters delete expired backups, through this location of the same repository.
    /// Its credentials are restic's variables with the prefix `MESOLITH_PRUNE_`
    #[arg(long, value_name = "REPOSITORY")]
    prune_at: Option<String>,

    /// Take the repository back from a restored copy of this cluster, which then stops writing to it
    #[arg(long)]
    take_over: bool,

    #[command(flatten)]
    key: KeyFlag,

    #[command(flatten)]
    masters: Masters,
}

#[derive(Debug, Args)]
pub(super) struct Scope {
    /// A service, project or namespace
    #[arg(value_name = "PATH")]
    path: Option<String>,

    #[command(flatten)]
    masters: Masters,
}

impl Verb {
    pub(super) async fn run(self, json: bool) -> anyhow::Result<()> {
        match self {
            Self::Enable(it) => it.run(json).await.context("cannot enable backups"),
            Self::Disable(masters) => {
                masters
                    .leader()
                    .call(routes::DISABLE_BACKUPS)
                    .await
                    .context("cannot disable backups")?;
                say("backups are off");
                Ok(())
            }
            Self::Key(masters) => {
                let stored = masters.leader().call(routes::RECOVERY_KEY).await;
                print_key(Some(&stored.context("cannot read the recovery key")?.key), json)
            }
            Self::ConfirmRestore(it) => it.run(json).await.context("cannot confirm the restore"),
            Self::Now { scope, dry_run } => scope.back_up(dry_run).await.context("cannot back up"),
            Self::Status(it) => {
                report::print(&it.status().await.context("cannot read the backups")?, json)
            }
            Self::List(it) => {
                Ok(table::print(&it.list().await.context("cannot list the backups")?, json)?)
            }
            Self::RestoreVolume { name, flags, masters } => flags
                .run_for_volume(&masters.leader(), name)
                .await
                .context("cannot restore the volume"),
            Self::Extract(it) => {
                it.run(&it.masters.leader()).await.context("cannot extract the file")
            }
            Self::Copies(it) => copies::list(&it.masters.leader(), it.path.as_deref(), json)
                .await
                .context("cannot list the copies"),
            Self::RestoreCopy { copies, dry_run, masters } => {
                let request = backup::kept::Reinstatement { path: None, copies, dry_run };
                copies::reinstate(&masters.leader(), &request)
                    .await
                    .context("cannot restore the copy")
            }
            Self::DeleteCopy { copies, masters } => {
                copies::delete(&masters.leader(), &copies).await.context("cannot delete the copy")
            }
            Self::Drill(it) => {
                drills::run(&it.masters.leader(), it.path).await.context("the drill has failed")
            }
            Self::Cancel { target, masters } if target.parse::<u64>().is_ok() => masters
                .leader()
                .call(routes::CANCEL_TRANSFER.at(&target))
                .await
                .context("cannot cancel the transfer"),
            Self::Cancel { target, masters } => {
                let selection = Selection { path: Some(target), ..Selection::default() };
                masters
                    .leader()
                    .call(routes::CANCEL_BACKUP.with(&selection))
                    .await
                    .context("cannot cancel the backup")
            }
        }
    }
}

pub async fn read(leader: &Leader, path: Option<&str>) -> anyhow::Result<Overview> {
    leader.call(overview_of(path)).await
}

fn overview_of(path: Option<&str>) -> routes::Endpoint<(), Overview> {
    path.into_iter().fold(routes::BACKUPS, |route, it| route.query("path", &it))
}

/// Describes the data below a path that has no backup on another disk. Not every client that deploys may read the backups.
pub(super) async fn exposure(leader: &Leader, path: &str) -> Option<String> {
    read(leader, Some(path)).await.ok()?.exposure
}

fn print_key(key: Option<&str>, json: bool) -> anyhow::Result<()> {
    match (json, key) {
        (true, _) => table::print_object(&serde_json::json!({"recovery_key": key}))?,
        (false, Some(key)) => writeln!(io::stdout(), "{key}")?,
        (false, None) => {}
    }
    Ok(())
}

impl Scope {
    async fn back_up(self, is_dry_run: bool) -> anyhow::Result<()> {
        let leader = self.masters.leader();
        Box::pin(unkept::warn(&leader, self.path.as_deref())).await?;
        let submission = routes::START_BACKUP.with(&StartBackup { path: self.path });
        if is_dry_run {
            return operation::dry_run(&leader, submission).await;
        }
        operation::follow(&leader, &leader.call(submission).await?.operation, None).await
    }

    async fn list(self) -> anyhow::Result<Vec<api::Backup>> {
        let route = routes::BACKUPS.query("stored", &true);
        let route = self.path.iter().fold(route, |route, it| route.query("path", it));
        let overview = self.masters.leader().call(route).await?;
        if overview.is_storage_unreadable {
            say(
                "warning: the leader cannot read the repository, so these backups may no longer exist",
            );
        }
        Ok(overview.backups)
    }

    async fn status(self) -> anyhow::Result<Overview> {
        let leader = self.masters.leader();
        Box::pin(unkept::warn(&leader, self.path.as_deref())).await?;
        read(&leader, self.path.as_deref()).await
    }
}

impl Enable {
    async fn run(self, json: bool) -> anyhow::Result<()> {
        let (leader, given) = (self.masters.leader(), self.key.read()?);
        let Overview { repository: before, backups, .. } = read(&leader, None).await?;
        Box::pin(unkept::warn(&leader, None)).await?;
        let generated = (given.is_none() && before.is_none()).then(secrets::generate);
        // The shell may have emptied the user's copy for this command's output, so it is printed even if the rest fails.
        let is_repeated = given.is_none() && before.is_some();
        if is_repeated {
            match leader.call(routes::RECOVERY_KEY).await {
                Ok(stored) => print_key(Some(&stored.key), json)?,
                Err(error) => {
                    say(&format!("warning: cannot print the recovery key: {}", chain(&error)));
                }
            }
        }
        let milliseconds = |it: Duration| u64::try_from(it.as_millis()).unwrap_or(u64::MAX);
        let settings = Settings {
            environment: secrets::environment(&self.repository),
            repository: self.repository,
            key: given.or(generated.clone()),
            interval_ms: self.every.map(milliseconds),
            retention_ms: self.keep.map(milliseconds),
            append_only: self.append_only,
            pruning: self.prune_at.map(secrets::pruning),
            take_over: self.take_over,
        };
        let is_tested = settings.append_only == Some(true) || settings.pruning.is_some();
        if is_tested {
            say("testing the storage; this can take minutes if it is distant");
        }
        let result = leader.call_long(routes::ENABLE_BACKUPS.with(&settings)).await;
        // A failed request may have created the repository, which only this key opens.
        if let (Err(_), Some(key)) = (&result, &generated) {
            say(&format!(
                "if the repository was created, repeat this with MESOLITH_RECOVERY_KEY={key}"
            ));
        }
        result?;
        if generated.is_some() {
            say(
                "this is the recovery key. Store it outside the cluster: no backup opens without it",
            );
        }
        if !is_repeated {
            print_key(generated.as_deref(), json)?;
        }
        if let Some(before) = before.filter(|it| it != settings.repository.trim_end_matches('/')) {
            let listed = read(&leader, None).await?.backups;
            let kept: BTreeSet<_> = listed.iter().map(|it| (it.at_ms, &it.volumes)).collect();
            let absent = backups.iter().filter(|it| !kept.contains(&(it.at_ms, &it.volumes)));
            say(&match absent.count() {
                0 => format!(
                    "the repository has all {} backup(s) of volumes from {before}",
                    backups.len()
                ),
                count => format!(
                    "warning: {count} of {} backup(s) of volumes stay in {before}, and are no longer listed",
                    backups.len()
                ),
            });
        }
        if is_tested && read(&leader, None).await?.is_append_only_unknown {
            say(
                "warning: the storage denies deletions, but it is unknown whether an agent could overwrite backups; \
                 the leader's log has the cause",
            );
        }
        say("backups are on; `mesolith backup status` shows them");
        Ok(())
    }
}
