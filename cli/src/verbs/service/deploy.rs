//! Sends changes, and follows their deployments.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use http::Method;
use scheduler_api::types::{
    Deployment, DeploymentProgress, DeploymentState, Plan, ServiceState, ServiceSummary, Started,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::target::change;
use crate::client::Leader;
use crate::exit;
use crate::plain::plain;
use crate::say::say;
use crate::verbs::definitions::{evictions, warn_of_ignored};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the masters may be unreachable while a deployment is followed.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// The flags of every command that starts a deployment.
#[derive(Debug, Args)]
pub(super) struct DeployFlags {
    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Supersede a running deployment of the same services
    #[arg(long)]
    pub(super) force: bool,

    /// Print the deployment's id and exit, instead of waiting for it
    #[arg(long, short)]
    pub(super) detach: bool,
}

/// One request that starts a deployment.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) method: Method,
    pub(super) route: String,
    pub(super) body: Value,
    /// Names the request in errors, if a command sends several.
    pub(super) label: Option<String>,
}

impl Submission {
    pub(super) fn new(method: Method, route: String, body: &impl Serialize) -> Self {
        Self { method, route, body: json!(body), label: None }
    }

    async fn send<R: DeserializeOwned>(&self, leader: &Leader, query: &str) -> anyhow::Result<R> {
        let path = format!("{}?{query}", self.route);
        let sent = leader.change_workloads(self.method.clone(), &path, &self.body).await;
        match &self.label {
            Some(label) => sent.context(label.clone()),
            None => sent,
        }
    }

    /// Validates the change without applying it.
    pub(super) async fn check(&self, leader: &Leader, force: bool) -> anyhow::Result<Plan> {
        self.send(leader, &format!("dryRun=true&force={force}")).await
    }

    /// Checks the change, and warns about unknown fields.
    async fn predict(&self, leader: &Leader, force: bool) -> anyhow::Result<Plan> {
        let plan = self.check(leader, force).await?;
        let label = self.label.as_ref().map(|it| format!("{it}: ")).unwrap_or_default();
        warn_of_ignored(&plan.ignored_fields, &label);
        Ok(plan)
    }
}

impl DeployFlags {
    /// Validates all submissions, and only then sends them.
    pub(super) async fn deploy(
        &self,
        leader: &Leader,
        submissions: &[Submission],
    ) -> anyhow::Result<ExitCode> {
        for submission in submissions {
            let prediction = submission.predict(leader, self.force).await?;
            if self.dry_run {
                print_prediction(&prediction)?;
            }
        }
        if self.dry_run {
            return Ok(ExitCode::SUCCESS);
        }
        let mut deployments = Vec::new();
        for submission in submissions {
            let started: Started =
                submission.send(leader, &format!("force={}", self.force)).await?;
            deployments.push(started.deployment_id);
        }
        follow_all(leader, &deployments, self.detach).await
    }
}

fn print_prediction(plan: &Plan) -> io::Result<()> {
    let mut out = io::stdout();
    if plan.services.is_empty() {
        writeln!(out, "no changes")?;
    }
    for service in &plan.services {
        let mut lines = vec![format!("{} {}", service.action, service.id)];
        lines.extend(service.changes.iter().map(|it| format!("  {}", change(it))));
        lines.push(format!(
            "  first step: stop {}, launch {}, of which {} fit now",
            service.stops, service.launches, service.fitting
        ));
        lines.extend(service.reason.iter().map(|it| format!("  does not fit: {it}")));
        lines.extend(evictions(&service.evicts));
        lines.extend(
            service.destroys_volumes.then(|| "  destroys its persistent volumes".to_owned()),
        );
        lines.iter().try_for_each(|line| writeln!(out, "{}", plain(line)))?;
    }
    Ok(())
}

pub(super) async fn follow_all(
    leader: &Leader,
    deployments: &[String],
    detach: bool,
) -> anyhow::Result<ExitCode> {
    let leader = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let mut code = ExitCode::SUCCESS;
    for id in deployments {
        if detach {
            writeln!(io::stdout(), "{}", plain(id))?;
            continue;
        }
        let Some(ended) = follow(&leader, id).await? else { continue };
        if ended.state != DeploymentState::Succeeded {
            code = exit::FAILED.into();
        }
        if let Some(rollback) =
            ended.successor.as_ref().filter(|_| ended.state == DeploymentState::Failed)
        {
            say("rolling back");
            follow(&leader, rollback).await?;
        }
    }
    Ok(code)
}

/// Prints progress until the deployment ends. Returns `None` if it waits for promotion instead.
async fn follow(leader: &Leader, id: &str) -> anyhow::Result<Option<Deployment>> {
    let mut shown: BTreeMap<String, String> = BTreeMap::new();
    loop {
        let DeploymentProgress { deployment, pending } =
            leader.workloads(&format!("deployments/{id}")).await?;
        if deployment.state != DeploymentState::Running {
            let cause = deployment.cause.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
            say(&if deployment.actions.is_empty() {
                "no changes".into()
            } else {
                format!("deployment {id} {}{cause}", deployment.state)
            });
            return Ok(Some(deployment));
        }
        for service in &pending {
            let line = progress(service, &deployment);
            if shown.insert(service.id.clone(), line.clone()).as_ref() != Some(&line) {
                say(&line);
            }
        }
        let are_canaries = pending.iter().all(|it| it.state == ServiceState::Canary);
        if let Some(ServiceSummary { id, .. }) = pending.first().filter(|_| are_canaries) {
            say(&format!(
                "continue with `mesolith service promote {id}`, or undo with `mesolith service rollback {id}`"
            ));
            return Ok(None);
        }
        tokio::time::sleep(POLL_INTERVAL * (1 + pending.len().min(1000) as u32 / 50)).await;
    }
}

fn progress(service: &ServiceSummary, deployment: &Deployment) -> String {
    let mut line =
        format!("{}: {}/{} updated and healthy", service.id, service.updated, service.desired);
    let counts = [
        (service.staged, "staged"),
        (service.unhealthy, "unhealthy"),
        (service.stopping, "stopping"),
        (service.waiting, "waiting"),
    ];
    for (count, state) in counts.into_iter().filter(|(count, _)| *count > 0) {
        let _ = write!(line, ", {count} {state}");
    }
    // The remaining delay would print a line per poll.
    if let Some(reason) = service.reason.as_ref().filter(|it| !it.starts_with("backing off")) {
        let _ = write!(line, "; {reason}");
    }
    if let Some(failure) =
        service.last_failure.as_ref().filter(|it| it.version == deployment.version)
    {
        let _ = write!(line, "; last failure: {}", failure.message);
    }
    line
}
