//! `mesolith service list`, `show` and `history`.

use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use ingress::api::Overview;
use routes::types::{
    Deployment, Instance, Service, ServiceSummary, Services, UndefinedWorkloads, Version,
};
use serde::Serialize;
use task_usage::names::short_name;

use super::field_change::change;
use crate::client::{Leader, has_no_leader};
use crate::resolve::workload::{ServiceId, Target};
use crate::say::say;
use crate::table::{self, Row, or_dash};
use crate::verbs::definitions::Outline;
use crate::verbs::details::{fields, section};
use crate::verbs::ingress::report::Summary;

/// List services with their health
#[derive(Debug, Args)]
pub(super) struct List {
    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Debug, Args)]
pub(super) struct Inspect {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for ServiceSummary {
    const HEADINGS: &'static [&'static str] =
        &["SERVICE", "STATE", "SERVING", "UNHEALTHY", "VERSION", "REASON"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.id.clone(),
            self.state.to_string(),
            format!("{}/{}", self.serving, self.desired),
            self.unhealthy.to_string(),
            self.version.clone(),
            self.reason.clone().unwrap_or_default(),
        ]
    }
}

impl Row for Instance {
    const HEADINGS: &'static [&'static str] = &["INSTANCE", "STATE", "HOST", "PORTS", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let causes = self.tasks.iter().filter_map(|it| it.cause.as_deref());
        let version = if self.adopted { "adopted, version unknown" } else { "outdated" };
        let first = self.stop_cause.as_deref().or(self.outdated.then_some(version));
        let index = self.index.map(|it| format!("index {it}"));
        let detail: Vec<&str> = index.as_deref().into_iter().chain(first).chain(causes).collect();
        let (host, ports) = (or_dash(&self.host), or_dash(&ports.join(",")));
        vec![short_name(&self.id), self.state.to_string(), host, ports, detail.join("; ")]
    }
}

#[derive(Serialize)]
struct VersionRow<'a> {
    #[serde(flatten)]
    version: &'a Version,
    deployment: Option<&'a Deployment>,
}

impl Row for VersionRow<'_> {
    const HEADINGS: &'static [&'static str] = &["VERSION", "DEPLOYMENT", "AUTHOR", "CHANGES"];

    fn cells(&self) -> Vec<String> {
        let Self { version, deployment } = self;
        let mut changes: Vec<String> = version.changes.iter().flatten().map(change).collect();
        changes.extend(version.restarted.then(|| "restarted".to_owned()));
        changes.extend(
            deployment.and_then(|it| it.rollback_of.as_ref()).map(|_| "rollback".to_owned()),
        );
        changes.extend(deployment.and_then(|it| it.cause.clone()));
        let state = deployment.map_or_default(|it| it.state.to_string());
        let author = or_dash(version.author.as_deref().unwrap_or_default());
        vec![version.version.clone(), or_dash(&state), author, changes.join("; ")]
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    service: Service,
    /// Set for a service with routes.
    #[serde(skip_serializing_if = "Option::is_none")]
    ingress: Option<Overview>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (service, outline) =
            (&self.service.summary, Outline::of(&self.service.template, "instance"));
        let counts = format!(
            "{} of {} serving, {} updated",
            service.serving, service.desired, service.updated
        );
        let update_failure = service.update_failure.as_deref().unwrap_or_default();
        let is_repeated =
            |it: &&String| service.update_failure.is_some() && it.ends_with(update_failure);
        let failing = self.ingress.as_ref().and_then(|it| it.services.first()?.failing.as_ref());
        let reason = service.reason.as_ref().filter(|it| !is_repeated(it) && Some(*it) != failing);
        let waiting = reason.map(|reason| match service.waiting {
            0 => reason.clone(),
            count => format!("{count} instances: {reason}"),
        });
        let evacuating = (service.evacuating > 0)
            .then(|| format!("{} instances wait for their replacements", service.evacuating));
        let failure = service.last_failure.as_ref();
        let failure = failure.map(|it| {
            let host = if it.host.is_empty() { "a removed host" } else { &it.host };
            format!("{} on {host} at {}: {}", it.state, it.timestamp, it.message)
        });
        let images = self.service.versions.first().map_or_default(|it| it.images.join(", "));
        let ingress = self.ingress.as_ref().map_or_default(Summary::of);
        fields(
            f,
            &[
                ("Service", &service.id),
                ("State", &service.state.to_string()),
                ("Instances", &counts),
                (
                    "Autoscaling",
                    &self
                        .service
                        .spec
                        .lifecycle
                        .autoscale
                        .map_or_default(|settings| settings.to_string()),
                ),
                ("Last scaled", self.service.last_scaling.as_deref().unwrap_or_default()),
                ("Failover", &super::failover::describe(&self.service.failover)),
                ("URL", &ingress.urls),
                ("Traffic", &ingress.traffic),
                ("Failing", failing.map_or("", String::as_str)),
                ("Certificate", &ingress.certificates),
                ("Ingress problem", &ingress.problems),
                ("Command", &outline.command),
                ("Image", if images.is_empty() { &outline.image } else { &images }),
                ("Resources", &outline.resources),
                ("Secrets", &outline.secrets),
                ("Files", &outline.files),
                ("Network", &network_of(&self.service)),
                ("Role", &service.role),
                ("Version", &service.version),
                ("Deployment", service.deployment.as_deref().unwrap_or_default()),
                ("Waiting", &waiting.unwrap_or_default()),
                ("Draining", &evacuating.unwrap_or_default()),
                ("Failed update", &update_failure.replace('\n', " ")),
                ("Last failure", &failure.unwrap_or_default().replace('\n', " ")),
                (
                    "Failed task",
                    &short_name(service.last_failure.as_ref().map_or("", |it| &it.task_id)),
                ),
            ],
        )?;
        section(f, &self.service.instances)
    }
}

/// Describes how clients reach a service on the cluster network.
fn network_of(service: &Service) -> String {
    let (Some(address), Some(settings)) = (&service.address, service.template.network.cluster())
    else {
        return String::new();
    };
    let name = format!("{} ({address})", network::names::full_name(&service.summary.id));
    let published = settings.published.iter().map(|it| {
        format!(
            "port {} published at {}{}",
            it.target,
            if it.loopback { "127.0.0.1:" } else { "" },
            it.name()
        )
    });
    std::iter::once(name).chain(published).collect::<Vec<_>>().join(", ")
}

/// Prints the services as any reachable master has them, as the web UI does while there is no leader.
pub(crate) async fn print_last_known(masters: &Leader) -> io::Result<()> {
    let Ok(Services { services, .. }) = masters.query("workloads/services", &[]).await else {
        return Ok(());
    };
    say("the masters have no leader; tasks keep running, and this is the last known state");
    table::print(&services, false)
}

impl List {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let listed = leader.call(routes::SERVICES).await;
        if listed.as_ref().is_err_and(has_no_leader) && !self.json.is_set {
            print_last_known(leader).await?;
        }
        let services = listed?.services;
        table::print(&services, self.json.is_set)?;
        if !self.json.is_set {
            let UndefinedWorkloads { workloads } = leader.call(routes::UNDEFINED).await?;
            if !workloads.is_empty() {
                write!(io::stdout(), "\n{}", table::render(&workloads))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Inspect {
    pub(super) async fn show(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        match self.id.resolve(leader).await? {
            Target::Service(service) => {
                let mut ingress: Option<Overview> = None;
                if !service.template.routes.is_empty() {
                    ingress = Some(
                        leader.call(routes::INGRESS.query("service", &service.summary.id)).await?,
                    );
                }
                let report = Report { service: *service, ingress };
                table::print_report(&report, self.json.is_set)?;
                if !self.json.is_set {
                    super::logs::print_failure(leader, &report.service).await;
                }
            }
            Target::Group(members) => {
                table::print(&members, self.json.is_set)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    pub(super) async fn history(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let Service { versions, deployments, .. } = self.id.find(leader).await?;
        let rows = versions.iter().map(|version| VersionRow {
            version,
            deployment: deployments.iter().find(|it| it.version == version.version),
        });
        table::print(&rows.collect::<Vec<_>>(), self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}
