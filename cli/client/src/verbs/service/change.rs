//! The commands that change one existing service.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use routes::types::{RollBackService, ScaleService, ServiceState};

use super::deploy::{DeployFlags, Submission};
use super::follow::WaitFlags;
use super::volumes::Before;
use crate::client::Leader;
use crate::resolve::workload::{ServiceId, Target};
use crate::say::say;
use crate::verbs::definitions::IfVersion;

/// Change the number of instances
#[derive(Debug, Args)]
pub(super) struct Scale {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// New number of instances; 0 suspends the service and keeps its volumes
    #[arg(value_name = "NUMBER")]
    instances: u32,

    #[command(flatten)]
    condition: IfVersion,

    #[command(flatten)]
    flags: DeployFlags,
}

impl Scale {
    pub(super) async fn run(mut self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let service = self.id.find(leader).await?;
        // The new deployment waits at the same canaries, so superseding one of only this service loses nothing.
        self.flags.force |= service.summary.state == ServiceState::Canary
            && service.deployments.first().is_some_and(|it| it.actions.len() == 1);
        let body = ScaleService { instances: self.instances };
        let mut submission = Submission::new(routes::SCALE_SERVICE.at(&self.id.0).with(&body));
        self.condition.add_to(&mut submission.request);
        self.flags.deploy(leader, &[submission]).await
    }
}

/// Replace all instances in a rolling update
#[derive(Debug, Args)]
pub(super) struct Restart {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    #[command(flatten)]
    flags: DeployFlags,
}

impl Restart {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        self.id.find(leader).await?;
        self.flags.deploy(leader, &[Submission::new(routes::RESTART_SERVICE.at(&self.id.0))]).await
    }
}

/// Undo the running deployment, or return to the previous definition that was deployed
#[derive(Debug, Args)]
pub(super) struct Rollback {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Return to this version from `service history`, including its number of instances
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,

    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollback {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        self.id.find(leader).await?;
        let flags =
            DeployFlags { dry_run: self.dry_run, wait: self.wait, force: self.to.is_some() };
        let change =
            routes::ROLL_BACK_SERVICE.at(&self.id.0).with(&RollBackService { version: self.to });
        flags.deploy(leader, &[Submission::new(change)]).await
    }
}

/// Promotes or cancels the deployment that locks a service, and returns its id.
async fn steer(
    id: &ServiceId,
    leader: &Leader,
    action: routes::Endpoint<(), ()>,
) -> anyhow::Result<String> {
    let deployment = id.find(leader).await?.summary.deployment;
    let deployment = deployment.with_context(|| format!("no deployment of {} is running", id.0))?;
    leader.call(action.at(&deployment)).await?;
    Ok(deployment)
}

/// Continue an update beyond its canaries
#[derive(Debug, Args)]
pub(super) struct Promote {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    #[command(flatten)]
    wait: WaitFlags,
}

impl Promote {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let deployment = steer(&self.id, leader, routes::PROMOTE_DEPLOYMENT).await?;
        self.wait.follow_all(leader, &[deployment]).await
    }
}

/// Stop the running deployment without undoing it
#[derive(Debug, Args)]
pub(super) struct Cancel {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,
}

impl Cancel {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let deployment = steer(&self.id, leader, routes::CANCEL_DEPLOYMENT).await?;
        say(&format!("deployment {deployment} cancelled"));
        Ok(ExitCode::SUCCESS)
    }
}

/// Stop all instances and delete a service, or a group with all its services
#[derive(Debug, Args)]
pub(super) struct Remove {
    /// Id of a service or group
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Also destroy the service's persistent volumes, instead of retaining them. `backup copies` has their data for seven days
    #[arg(long)]
    destroy_volumes: bool,

    #[command(flatten)]
    wait: WaitFlags,
}

impl Remove {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let (route, is_stateful) = match self.id.resolve(leader).await? {
            Target::Service(it) => (routes::DELETE_SERVICE, it.summary.stateful),
            Target::Group(members) => (routes::DELETE_GROUP, members.iter().any(|it| it.stateful)),
        };
        let route = route.at(&self.id.0).query("destroyVolumes", &self.destroy_volumes);
        let flags = DeployFlags { dry_run: false, force: true, wait: self.wait };
        let before = if self.destroy_volumes { Some(Before::read(leader).await?) } else { None };
        let code = flags.deploy(leader, &[Submission::new(route)]).await?;
        if let Some(before) = before {
            before.announce(leader, &self.id.0).await?;
        }
        if is_stateful && !self.destroy_volumes {
            say(
                "the volumes are retained; `mesolith service wipe SERVICE --retained` destroys them",
            );
        }
        Ok(code)
    }
}
