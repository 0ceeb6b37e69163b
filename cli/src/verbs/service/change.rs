//! The commands that change one existing service.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use http::Method;
use scheduler_api::types::{RollBackService, ScaleService};

use super::deploy::{DeployFlags, Submission, follow_all};
use super::target::ServiceId;
use crate::client::Leader;
use crate::say::say;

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
    flags: DeployFlags,
}

impl Scale {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        self.id.find(leader).await?;
        let (route, body) =
            (self.id.route() + "/scale", ScaleService { instances: self.instances });
        self.flags.deploy(leader, &[Submission::new(Method::POST, route, &body)]).await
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
        let route = self.id.route() + "/restart";
        self.flags.deploy(leader, &[Submission::new(Method::POST, route, &())]).await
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

    /// Print the deployment's id and exit, instead of waiting for it
    #[arg(long, short)]
    detach: bool,
}

impl Rollback {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        self.id.find(leader).await?;
        let flags =
            DeployFlags { dry_run: self.dry_run, detach: self.detach, force: self.to.is_some() };
        let (route, body) = (self.id.route() + "/rollback", RollBackService { version: self.to });
        flags.deploy(leader, &[Submission::new(Method::POST, route, &body)]).await
    }
}

/// Promotes or cancels the deployment that locks a service, and returns its id.
async fn steer(id: &ServiceId, leader: &Leader, action: &str) -> anyhow::Result<String> {
    let deployment = id.find(leader).await?.summary.deployment;
    let deployment = deployment.with_context(|| format!("no deployment of {} is running", id.0))?;
    leader
        .change_workloads::<()>(Method::POST, &format!("deployments/{deployment}/{action}"), &())
        .await?;
    Ok(deployment)
}

/// Continue an update beyond its canaries
#[derive(Debug, Args)]
pub(super) struct Promote {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Print the deployment's id and exit, instead of waiting for it
    #[arg(long, short)]
    detach: bool,
}

impl Promote {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let deployment = steer(&self.id, leader, "promote").await?;
        follow_all(leader, &[deployment], self.detach).await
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
        let deployment = steer(&self.id, leader, "cancel").await?;
        say(&format!("deployment {deployment} cancelled"));
        Ok(ExitCode::SUCCESS)
    }
}

/// Stop all instances and delete the service
#[derive(Debug, Args)]
pub(super) struct Remove {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Confirm that the service's persistent volumes are destroyed
    #[arg(long)]
    destroy_volumes: bool,

    /// Print the deployment's id and exit, instead of waiting for it
    #[arg(long, short)]
    detach: bool,
}

impl Remove {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let service = self.id.find(leader).await?;
        ensure!(
            self.destroy_volumes || !service.summary.stateful || service.instances.is_empty(),
            "its persistent volumes would be destroyed; pass --destroy-volumes, or scale it to 0 to keep them"
        );
        let flags = DeployFlags { dry_run: false, force: true, detach: self.detach };
        flags.deploy(leader, &[Submission::new(Method::DELETE, self.id.route(), &())]).await
    }
}
