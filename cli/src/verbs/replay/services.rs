//! `mesolith replay services`: lists the services at a past point.

use clap::Args;
use cli_client::say::say;
use cli_client::table::{self, Row};
use history::states::States;
use replay::{Journal, Moment};
use scheduler_core::model::{Scale, Service};
use serde::Serialize;

use super::place::Place;
use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Services {
    /// Index, UTC time such as 2026-11-20T14:02:03Z, or now
    #[arg(long, value_name = "INDEX|TIME", default_value = "now")]
    at: Moment,

    #[command(flatten)]
    json: table::JsonFlag,

    #[command(flatten)]
    pub(super) source: Source,
}

#[derive(Serialize)]
struct ServiceRow {
    id: String,
    version: String,
    author: Option<String>,
    /// `None` for a per-agent service.
    desired: Option<u32>,
    instances: usize,
    serving: usize,
    outdated: usize,
    deployment: Option<String>,
    task_ids: Vec<String>,
}

impl Services {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let past = States::at(journal, self.at)?;
        let services = past.scheduler.services.values().filter(|it| !it.is_removed);
        let rows: Vec<_> = services.map(|it| ServiceRow::of(it)).collect();
        if !self.json.is_set {
            say(&format!("after {}", Place::of(&past, journal)));
        }
        Ok(table::print(&rows, self.json.is_set)?)
    }
}

impl ServiceRow {
    fn of(service: &Service) -> Self {
        let instances = || service.instances.values();
        Self {
            id: service.id.to_string(),
            version: replay::moment_text(service.current.at),
            author: service.current.author.as_ref().map(ToString::to_string),
            desired: match service.current.scale {
                Scale::Count(count) => Some(count),
                Scale::PerAgent => None,
            },
            instances: service.instances.len(),
            serving: instances().filter(|it| it.accepts_traffic()).count(),
            outdated: instances().filter(|it| service.is_outdated(it, &service.current)).count(),
            deployment: service.rollout.map(|it| it.deployment.to_string()),
            task_ids: instances().flat_map(|it| &it.tasks).map(|it| it.id.to_string()).collect(),
        }
    }
}

impl Row for ServiceRow {
    const HEADINGS: &'static [&'static str] = &[
        "SERVICE",
        "VERSION",
        "DESIRED",
        "INSTANCES",
        "SERVING",
        "OUTDATED",
        "DEPLOYMENT",
        "AUTHOR",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.id.clone(),
            self.version.clone(),
            self.desired.map_or_else(|| "per agent".to_owned(), |it| it.to_string()),
            self.instances.to_string(),
            self.serving.to_string(),
            self.outdated.to_string(),
            table::or_dash(self.deployment.as_deref().unwrap_or_default()),
            table::or_dash(self.author.as_deref().unwrap_or_default()),
        ]
    }
}
