//! Validates and sends the changes that start deployments.

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use routes::types::{JobChange, Plan, PlannedService, Started};
use serde::de::DeserializeOwned;

use super::field_change::change;
use super::follow::WaitFlags;
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::verbs::definitions::{evictions, warn_of_ignored};

/// The flags of every command that starts a deployment.
#[derive(Debug, Args)]
pub(crate) struct DeployFlags {
    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Supersede a running deployment of the same services
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) wait: WaitFlags,
}

/// One request that starts a deployment.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) request: routes::Request,
    /// Names the request in errors, if a command sends several.
    pub(super) label: Option<String>,
}

impl Submission {
    pub(crate) fn new(change: routes::Endpoint<(), Started>) -> Self {
        Self { request: change.request, label: None }
    }

    pub(crate) async fn send<R: DeserializeOwned>(
        &self,
        leader: &Leader,
        force: bool,
        is_dry_run: bool,
    ) -> anyhow::Result<R> {
        let mut request = self.request.clone();
        request.add_query("force", &force);
        request.add_query("forceUnsatisfiable", &true);
        request.add_query("dryRun", &is_dry_run);
        let sent = leader.call_as(request).await;
        match &self.label {
            Some(label) => sent.context(label.clone()),
            None => sent,
        }
    }

    /// Validates the change without applying it.
    pub(crate) async fn check(&self, leader: &Leader, force: bool) -> anyhow::Result<Plan> {
        self.send(leader, force, true).await
    }

    /// Checks the change, and warns about unknown fields.
    async fn predict(&self, leader: &Leader, force: bool) -> anyhow::Result<Plan> {
        let plan = self.check(leader, force).await?;
        let label = self.label.as_ref().map_or_default(|it| format!("{it}: "));
        warn_of_ignored(&plan.ignored_fields, &label);
        for service in &plan.services {
            service.warnings.iter().for_each(|it| say(&format!("warning: {}: {it}", service.id)));
        }
        Ok(plan)
    }
}

impl DeployFlags {
    /// Validates all submissions, and only then sends them.
    pub(crate) async fn deploy(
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
            let started: Started = submission.send(leader, self.force, false).await?;
            deployments.push(started.deployment_id);
        }
        self.wait.follow_all(leader, &deployments).await
    }
}

/// Prints the plan of a dry run, and fails if no agent allows one of its services.
pub(crate) fn print_prediction(plan: &Plan) -> anyhow::Result<()> {
    let mut out = io::stdout();
    if plan.services.is_empty() {
        writeln!(out, "no changes")?;
    }
    for service in &plan.services {
        let mut lines = vec![format!("{} {}", service.action, service.id)];
        lines.extend(service.version.iter().map(|it| format!("  current version: {it}")));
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
    ensure_allowed(&plan.services, &[])
}

/// Fails if no agent allows one of the services or jobs of a dry run.
pub(crate) fn ensure_allowed(
    services: &[PlannedService],
    jobs: &[JobChange],
) -> anyhow::Result<()> {
    let services = services.iter().map(|service| (&service.id, &service.forbidden));
    for (name, forbidden) in services.chain(jobs.iter().map(|job| (&job.name, &job.forbidden))) {
        if let Some(reason) = forbidden {
            anyhow::bail!("cannot start {}: {}", plain(name), plain(reason));
        }
    }
    Ok(())
}
