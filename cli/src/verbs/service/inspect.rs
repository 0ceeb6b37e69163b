//! `mesolith service list`, `show` and `history`.

use std::fmt;
use std::process::ExitCode;

use clap::Args;
use serde::Serialize;
use serde_json::Value;

use super::target::{ServiceId, change, items, text};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};
use crate::verbs::details::{fields, section};

/// List services with their health
#[derive(Debug, Args)]
pub(super) struct List {
    /// Print one JSON array instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct Inspect {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct ServiceRow<'a>(&'a Value);

impl Row for ServiceRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["SERVICE", "STATE", "SERVING", "UNHEALTHY", "VERSION", "REASON"];

    fn cells(&self) -> Vec<String> {
        let (service, field) = (self.0, |name: &str| text(&self.0[name]).to_owned());
        let serving = format!("{}/{}", service["serving"], service["desired"]);
        vec![
            field("id"),
            field("state"),
            serving,
            service["unhealthy"].to_string(),
            field("version"),
            field("reason"),
        ]
    }
}

#[derive(Serialize)]
struct InstanceRow<'a>(&'a Value);

impl Row for InstanceRow<'_> {
    const HEADINGS: &'static [&'static str] = &["INSTANCE", "STATE", "HOST", "PORTS", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let (instance, field) = (self.0, |name: &str| or_dash(text(&self.0[name])));
        let ports: Vec<String> = items(&instance["ports"]).iter().map(Value::to_string).collect();
        let causes = items(&instance["tasks"]).iter().filter_map(|it| it["cause"].as_str());
        let outdated = (instance["outdated"] == true).then_some("outdated");
        let detail: Vec<&str> =
            instance["stopCause"].as_str().or(outdated).into_iter().chain(causes).collect();
        vec![
            field("id"),
            field("state"),
            field("host"),
            or_dash(&ports.join(",")),
            detail.join("; "),
        ]
    }
}

#[derive(Serialize)]
struct VersionRow<'a> {
    #[serde(flatten)]
    version: &'a Value,
    deployment: Option<&'a Value>,
}

impl Row for VersionRow<'_> {
    const HEADINGS: &'static [&'static str] = &["VERSION", "DEPLOYMENT", "CHANGES"];

    fn cells(&self) -> Vec<String> {
        let deployment = self.deployment.unwrap_or(&Value::Null);
        let mut changes: Vec<String> = items(&self.version["changes"]).iter().map(change).collect();
        changes.extend((self.version["restarted"] == true).then(|| "restarted".to_owned()));
        changes.extend(deployment["rollbackOf"].is_string().then(|| "rollback".to_owned()));
        changes.extend(deployment["cause"].as_str().map(str::to_owned));
        vec![
            text(&self.version["version"]).to_owned(),
            or_dash(text(&deployment["state"])),
            changes.join("; "),
        ]
    }
}

#[derive(Serialize)]
struct Report(Value);

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (service, failure) = (&self.0, &self.0["lastFailure"]);
        let definition = &service["definition"];
        let counts = format!(
            "{} of {} serving, {} updated",
            service["serving"], service["desired"], service["updated"]
        );
        let resources = definition
            .get("cpus")
            .map(|cpus| format!("{cpus} CPUs, {} MB per instance", definition["mem"]));
        let waiting =
            service["reason"].as_str().map(|it| format!("{} instances: {it}", service["waiting"]));
        let evacuating = (service["evacuating"] != 0)
            .then(|| format!("{} instances wait for their replacements", service["evacuating"]));
        let last_failure = failure["message"].as_str().map(|message| {
            format!(
                "{} on {} at {}: {message}",
                text(&failure["state"]),
                text(&failure["host"]),
                text(&failure["timestamp"])
            )
        });
        fields(
            f,
            &[
                ("Service", text(&service["id"])),
                ("State", text(&service["state"])),
                ("Instances", &counts),
                ("Command", text(&definition["cmd"])),
                ("Image", text(&service["image"])),
                ("Resources", &resources.unwrap_or_default()),
                ("Role", text(&service["role"])),
                ("Version", text(&service["version"])),
                ("Deployment", text(&service["deployment"])),
                (
                    "Waiting",
                    waiting
                        .as_deref()
                        .filter(|_| service["waiting"] != 0)
                        .unwrap_or(text(&service["reason"])),
                ),
                ("Draining", &evacuating.unwrap_or_default()),
                ("Last failure", &last_failure.unwrap_or_default().replace('\n', " ")),
            ],
        )?;
        section(f, &items(&service["instances"]).iter().map(InstanceRow).collect::<Vec<_>>())
    }
}

impl List {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let all = leader.read_services("mesolith/services").await?;
        table::print(
            &items(&all["services"]).iter().map(ServiceRow).collect::<Vec<_>>(),
            self.json,
        )?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Inspect {
    pub(super) async fn show(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        table::print_report(&Report(self.id.find(leader).await?), self.json)?;
        Ok(ExitCode::SUCCESS)
    }

    pub(super) async fn history(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let service = self.id.find(leader).await?;
        let deployment = |version: &Value| {
            items(&service["deployments"]).iter().find(|it| it["version"] == version["version"])
        };
        let rows: Vec<_> = items(&service["versions"])
            .iter()
            .map(|version| VersionRow { version, deployment: deployment(version) })
            .collect();
        table::print(&rows, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}
