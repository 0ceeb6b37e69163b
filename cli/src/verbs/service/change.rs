//! The commands that change one existing service.

use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use http::Method;
use serde_json::{Value, json};

use super::deploy::{DeployFlags, Submission, follow_all};
use super::target::{ServiceId, items, route, set_instances, text};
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
        let service = self.id.find(leader).await?;
        ensure!(
            service["perAgent"] != true,
            "it runs on every matching agent; change its constraints instead"
        );
        // Only apps have partial updates.
        let mut update =
            if service["kind"] == "app" { json!({}) } else { service["definition"].clone() };
        set_instances(&mut update, self.instances.into());
        self.flags.deploy(leader, &[Submission::new(Method::PUT, route(&service), update)]).await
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
        let route = format!("mesolith/services{}/restart", self.id.0);
        self.flags.deploy(leader, &[Submission::new(Method::POST, route, Value::Null)]).await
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
        let service = self.id.find(leader).await?;
        let flags =
            DeployFlags { dry_run: self.dry_run, detach: self.detach, force: self.to.is_some() };
        let submission = if let Some(version) = &self.to {
            Submission::new(Method::PUT, route(&service), json!({"version": version}))
        } else if let Some(deployment) = service["deployment"].as_str() {
            let running =
                leader.read_services(&format!("mesolith/deployments/{deployment}")).await?;
            if let Some(created) =
                items(&running["actions"]).iter().find(|it| it["action"] == "start")
            {
                bail!(
                    "the running deployment creates {}; use `service remove`, or --to",
                    text(&created["service"])
                );
            }
            Submission::new(Method::DELETE, format!("deployments/{deployment}"), Value::Null)
        } else {
            let route = format!("{}?partialUpdate=false", route(&service));
            Submission::new(Method::PUT, route, previous(leader, &service).await?)
        };
        flags.deploy(leader, &[submission]).await
    }
}

/// Finds the latest different definition whose deployment did not fail, and gives it the current number of instances.
async fn previous(leader: &Leader, service: &Value) -> anyhow::Result<Value> {
    let has_failed = |version: &Value| {
        items(&service["deployments"])
            .iter()
            .any(|it| it["version"] == *version && it["state"] != "succeeded")
    };
    let separator = if service["kind"] == "app" { "/" } else { "::" };
    let mut current = None;
    for version in items(&service["versions"]).iter().map(|it| &it["version"]) {
        let path =
            format!("{}{separator}versions/{}?embed=mesolith", route(service), text(version));
        let mut definition = leader.read_services(&path).await?;
        set_instances(&mut definition, service["desired"].clone());
        if let Some(fields) = definition.as_object_mut() {
            fields.retain(|field, _| !field.starts_with("version"));
        }
        if *current.get_or_insert_with(|| definition.clone()) != definition && !has_failed(version)
        {
            return Ok(definition);
        }
    }
    bail!("it has no earlier definition that was deployed; see `mesolith service history`")
}

async fn running_deployment(id: &ServiceId, leader: &Leader) -> anyhow::Result<String> {
    let service = id.find(leader).await?;
    service["deployment"]
        .as_str()
        .map(str::to_owned)
        .with_context(|| format!("no deployment of {} is running", id.0))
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
        let deployment = running_deployment(&self.id, leader).await?;
        leader
            .services(
                Method::POST,
                &format!("mesolith/deployments/{deployment}/promote"),
                &Value::Null,
            )
            .await?;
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
        let deployment = running_deployment(&self.id, leader).await?;
        leader
            .services(Method::DELETE, &format!("deployments/{deployment}?force=true"), &Value::Null)
            .await?;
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
            self.destroy_volumes
                || service["stateful"] != true
                || items(&service["instances"]).is_empty(),
            "its persistent volumes would be destroyed; pass --destroy-volumes, or scale it to 0 to keep them"
        );
        let flags = DeployFlags { dry_run: false, force: true, detach: self.detach };
        flags.deploy(leader, &[Submission::new(Method::DELETE, route(&service), Value::Null)]).await
    }
}
