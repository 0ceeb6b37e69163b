//! `mesolith compose rollback`.

use std::process::ExitCode;

use clap::Args;
use routes::types::{ErrorCode, ReleasePlan, RollBackRelease};

use super::project::ProjectFlags;
use super::submission::PLANS_MAX;
use super::up::Timeout;
use super::waits::await_removal;
use super::{checkout, releases};
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::operation;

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
        leader.check_supported().await?;
        let Self { to, with_data, snapshot_of, interrupt, .. } = self;
        let mut body = RollBackRelease { to, with_data, snapshot_of, interrupt };
        let route = |body: &RollBackRelease| {
            checkout::attach(routes::ROLL_BACK_RELEASE.at(&group).with(body), flags)
        };
        let plan = |body: RollBackRelease| {
            leader.call_as::<ReleasePlan>(route(&body).query("dryRun", &true).request)
        };
        let mut planned = plan(body).await?;
        let shown = target(planned.restores, planned.snapshot_at.as_deref());
        if let Some(target) = &shown {
            say(&format!("the rollback returns to {target}"));
        }
        if self.dry_run {
            return releases::print_plan(&planned).map(|()| ExitCode::SUCCESS);
        }
        let started = if leader.call(routes::VOLUMES).await?.has_level_8 {
            let mut plans = 1;
            loop {
                let result = leader.call(route(&body).query("ifVersion", &planned.version)).await;
                match result {
                    Err(error)
                        if ServiceError::has(&error, ErrorCode::Changed) && plans < PLANS_MAX =>
                    {
                        // The release that is rolled back may have advanced, but the target must be the one that was shown.
                        (planned, plans) = (plan(body).await?, plans + 1);
                        if planned.restores.is_none()
                            || target(planned.restores, planned.snapshot_at.as_deref()) != shown
                        {
                            return Err(error);
                        }
                    }
                    result => break result?,
                }
            }
        } else {
            body.to = planned.restores.filter(|_| !with_data).or(to);
            leader.call(route(&body)).await?
        };
        releases::announce(&planned);
        let code =
            operation::follow_release(leader, &group, &started, self.timeout.flags()).await?;
        if code == ExitCode::SUCCESS {
            let deployed = flags.deployed(leader).await?;
            await_removal(leader, &deployed.leaving().collect::<Vec<_>>(), self.timeout.duration())
                .await?;
        }
        Ok(code)
    }
}

/// Describes what a rollback restores. A project without releases has no number.
fn target(release: Option<u64>, snapshot_at: Option<&str>) -> Option<String> {
    let release = release.map(|number| format!("release {number}"));
    let data = snapshot_at.map(|at| format!("the data of {at}"));
    release.into_iter().chain(data).reduce(|release, data| format!("{release}, and to {data}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_data_is_named_with_or_without_a_release() {
        assert_eq!(target(Some(2), Some("noon")).unwrap(), "release 2, and to the data of noon");
        assert_eq!(target(None, Some("noon")).unwrap(), "the data of noon");
        assert_eq!(target(None, None), None);
    }
}
