//! Sends changes, and follows their deployments.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use http::Method;
use serde_json::Value;

use super::target::{change, items, text};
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
    pub(super) fn new(method: Method, route: String, body: Value) -> Self {
        Self { method, route, body, label: None }
    }

    async fn send(
        &self,
        leader: &Leader,
        query: &str,
    ) -> anyhow::Result<crate::client::ServiceResponse> {
        let separator = if self.route.contains('?') { '&' } else { '?' };
        let sent = leader
            .services(self.method.clone(), &format!("{}{separator}{query}", self.route), &self.body)
            .await;
        match &self.label {
            Some(label) => sent.context(label.clone()),
            None => sent,
        }
    }

    /// Validates the change without applying it.
    pub(super) async fn check(&self, leader: &Leader, force: bool) -> anyhow::Result<Value> {
        Ok(self.send(leader, &format!("dryRun=true&force={force}")).await?.body)
    }

    /// Checks the change, and warns about unknown fields.
    async fn predict(&self, leader: &Leader, force: bool) -> anyhow::Result<Value> {
        let prediction = self.check(leader, force).await?;
        let label = self.label.as_ref().map(|it| format!("{it}: ")).unwrap_or_default();
        warn_of_ignored(&prediction, &label);
        Ok(prediction)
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
            deployments.extend(
                submission.send(leader, &format!("force={}", self.force)).await?.deployment,
            );
        }
        follow_all(leader, &deployments, self.detach).await
    }
}

fn print_prediction(prediction: &Value) -> io::Result<()> {
    let mut out = io::stdout();
    if items(&prediction["services"]).is_empty() {
        writeln!(out, "no changes")?;
    }
    for service in items(&prediction["services"]) {
        let mut lines = vec![format!("{} {}", text(&service["action"]), text(&service["id"]))];
        lines.extend(items(&service["changes"]).iter().map(|it| format!("  {}", change(it))));
        let (stops, launches, fitting) =
            (&service["stops"], &service["launches"], &service["fitting"]);
        lines.push(format!(
            "  first step: stop {stops}, launch {launches}, of which {fitting} fit now"
        ));
        lines.extend(service["reason"].as_str().map(|it| format!("  does not fit: {it}")));
        lines.extend(evictions(service));
        lines.extend(
            (service["destroysVolumes"] == true)
                .then(|| "  destroys its persistent volumes".to_owned()),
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
        if ended["state"] != "succeeded" {
            code = exit::FAILED.into();
        }
        if let Some(rollback) = ended["successor"].as_str().filter(|_| ended["state"] == "failed") {
            say("rolling back");
            follow(&leader, rollback).await?;
        }
    }
    Ok(code)
}

/// Prints progress until the deployment ends. Returns `None` if it waits for promotion instead.
async fn follow(leader: &Leader, id: &str) -> anyhow::Result<Option<Value>> {
    let mut shown: BTreeMap<String, String> = BTreeMap::new();
    loop {
        let deployment = leader.read_services(&format!("mesolith/deployments/{id}")).await?;
        let pending = items(&deployment["pending"]);
        if deployment["state"] != "running" {
            let cause =
                deployment["cause"].as_str().map(|it| format!(": {it}")).unwrap_or_default();
            let is_noop = items(&deployment["actions"]).is_empty();
            say(&if is_noop {
                "no changes".into()
            } else {
                format!("deployment {id} {}{cause}", text(&deployment["state"]))
            });
            return Ok(Some(deployment));
        }
        for service in pending {
            let line = progress(service, &deployment);
            if shown.insert(text(&service["id"]).to_owned(), line.clone()).as_ref() != Some(&line) {
                say(&line);
            }
        }
        if let Some(first) =
            pending.first().filter(|_| pending.iter().all(|it| it["state"] == "canary"))
        {
            let id = text(&first["id"]);
            say(&format!(
                "continue with `mesolith service promote {id}`, or undo with `mesolith service rollback {id}`"
            ));
            return Ok(None);
        }
        tokio::time::sleep(POLL_INTERVAL * (1 + pending.len().min(1000) as u32 / 50)).await;
    }
}

fn progress(service: &Value, deployment: &Value) -> String {
    let mut line = format!(
        "{}: {}/{} updated and healthy",
        text(&service["id"]),
        service["updated"],
        service["desired"]
    );
    for count in
        ["staged", "unhealthy", "stopping", "waiting"].into_iter().filter(|it| service[*it] != 0)
    {
        let _ = write!(line, ", {} {count}", service[count]);
    }
    // The remaining delay would print a line per poll.
    if let Some(reason) = service["reason"].as_str().filter(|it| !it.starts_with("backing off")) {
        let _ = write!(line, "; {reason}");
    }
    let failure = &service["lastFailure"];
    if failure["version"] == deployment["version"] {
        let _ = write!(line, "; last failure: {}", text(&failure["message"]));
    }
    line
}
