//! `mesolith compose rollback`.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use routes::types::{ControlAction, ControlGroup, ReleaseKind, ReleasePlan, RollBackRelease};

use super::control::{Selection, control};
use super::project::ProjectFlags;
use super::releases;
use super::up::Timeout;
use super::waits::await_removal;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::backups::{restore, transfers};
use crate::verbs::service::{DeployFlags, Submission, print_prediction};

/// Return to the last release that succeeded before the latest one
///
/// It restores services and scheduled jobs, and runs no step. Each further rollback goes one release further back. After
/// Ctrl-C, the rollback continues.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Rollback {
    /// Return to this release instead; see `mesolith compose releases`
    #[arg(long, value_name = "RELEASE")]
    to: Option<u64>,

    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Also return the volumes to the backup of `up --snapshot`. The project is stopped meanwhile
    #[arg(long)]
    with_data: bool,

    /// Restore the snapshot that this release has taken, if several fit
    #[arg(long, value_name = "RELEASE", requires = "with_data")]
    snapshot_of: Option<u64>,

    /// Stop a running step, such as a migration, instead of waiting for it
    #[arg(long)]
    interrupt: bool,

    #[command(flatten)]
    timeout: Timeout,
}

impl Rollback {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let group = flags.names()?.0.group();
        let has_releases = releases::are_supported(leader, &group).await?
            && leader
                .call(routes::RELEASES.at(&group))
                .await?
                .releases
                .iter()
                .any(|release| release.kind != ReleaseKind::Found);
        if !has_releases && self.to.or(self.snapshot_of).is_none() {
            return Box::pin(self.undo_deployment(leader, flags, &group)).await;
        }
        let Self { to, with_data, snapshot_of, interrupt, .. } = self;
        let mut body = RollBackRelease { to, with_data, snapshot_of, interrupt };
        let route = || routes::ROLL_BACK_RELEASE.at(&group);
        let planned: ReleasePlan =
            leader.call_as(route().query("dryRun", &true).with(&body).request).await?;
        if let Some(number) = planned.restores {
            let data = planned
                .snapshot_at
                .map(|at| format!(", and to the data of {at}"))
                .unwrap_or_default();
            say(&format!("the rollback returns to release {number}{data}"));
        }
        if self.dry_run {
            return print_prediction(&planned.plan).map(|()| ExitCode::SUCCESS);
        }
        body.to = planned.restores.filter(|_| !with_data).or(to);
        let started = leader.call(route().with(&body)).await?;
        let code = releases::follow(leader, &group, &started, self.timeout.flags()).await?;
        if code == ExitCode::SUCCESS {
            let deployed = flags.deployed(leader).await?;
            await_removal(leader, &deployed.leaving().collect::<Vec<_>>(), self.timeout.duration())
                .await?;
        }
        Ok(code)
    }

    /// Undoes what older masters or an older CLI have deployed. The leader has no release for that, so the client takes each step.
    async fn undo_deployment(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
        group: &str,
    ) -> anyhow::Result<ExitCode> {
        if !self.with_data {
            return self.deploy(leader, group).await;
        }
        let mut selection = backup::api::Selection {
            path: Some(group.to_owned()),
            before_release: true,
            dry_run: true,
            ..backup::api::Selection::default()
        };
        restore::start(leader, &selection).await?;
        let predicted = Self { dry_run: true, ..self }.deploy(leader, group).await?;
        if self.dry_run || predicted != ExitCode::SUCCESS {
            return Ok(predicted);
        }
        // Neither release may run on the other's data.
        let all = Selection { services: Vec::new(), timeout: self.timeout };
        let (_, stop) = all.request(leader, flags, ControlAction::Stop).await?;
        let mut services = flags.deployed(leader).await?.services;
        services.retain(|it| !it.step && stop.services.contains(&it.id));
        // An earlier attempt leaves the whole project stopped.
        let is_stopped = services.iter().all(|it| it.desired == 0);
        if is_stopped {
            say("the project is stopped, so all of its services start after the rollback");
        }
        let running = services.into_iter().filter(|it| is_stopped || it.desired > 0);
        let mut running: Vec<String> = running.map(|it| it.id).collect();
        ensure!(
            control(leader, group, &stop, self.timeout).await? == ExitCode::SUCCESS,
            "the project has not stopped"
        );
        selection.dry_run = false;
        let restored = async {
            transfers::follow(
                leader,
                &leader.call(routes::RESTORE_VOLUMES.with(&selection)).await?.transfers,
            )
            .await
        };
        restored
            .await
            .context("the project stays stopped; run this again, or `mesolith compose start`")?;
        let code = self.deploy(leader, group).await?;
        let (_, start) = all.request(leader, flags, ControlAction::Start).await?;
        running.retain(|it| code == ExitCode::SUCCESS && start.services.contains(it));
        let started =
            control(leader, group, &ControlGroup { services: running, ..start }, self.timeout)
                .await?;
        Ok(if code == ExitCode::SUCCESS { started } else { code })
    }

    async fn deploy(&self, leader: &Leader, group: &str) -> anyhow::Result<ExitCode> {
        let flags = DeployFlags { dry_run: self.dry_run, force: false, wait: self.timeout.flags() };
        flags.deploy(leader, &[Submission::new(routes::ROLL_BACK_GROUP.at(group))]).await
    }
}
