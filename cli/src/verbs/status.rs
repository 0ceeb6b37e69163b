//! `mesolith status`: a summary of the cluster's health and usage.

use std::collections::BTreeMap;
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use scheduler_api::types::{ServiceState, Undefined};
use serde::{Deserialize, Serialize};

use super::{Masters, block_on, details, quorum};
use crate::client::{Address, Leader, TakeoverStatus, has_no_leader};
use crate::table::{self, Row};

/// Summarize the cluster: leader, masters, agents, frameworks, tasks and resources
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    json: table::JsonFlag,
}

type Counts = BTreeMap<&'static str, u64>;

#[derive(Deserialize)]
struct StateSummary {
    cluster: Option<String>,
}

#[derive(Deserialize)]
struct TablePage {
    total: u64,
}

#[derive(Serialize)]
struct Report {
    cluster: Option<String>,
    leader: Address,
    /// Unset if the principal may not read the quorum.
    masters: Option<Counts>,
    agents: Counts,
    frameworks: Counts,
    tasks: Counts,
    /// How many running tasks fail their health check; unset if the master does not report it.
    unhealthy_tasks: Option<u64>,
    completed_tasks: Counts,
    resources: Vec<Usage>,
    unhealthy_agents: Vec<UnhealthyAgent>,
    unreachable_hosts: Vec<String>,
    /// The services that are down, degraded or failed.
    failing_services: Vec<String>,
    /// Faults of hosts, failing requests and data without a recent backup, as far as the principal may see them.
    problems: Vec<Problem>,
    /// The built-in scheduler's tasks and volumes that no definition covers.
    undefined: Vec<Undefined>,
    /// Unset if the master does not report it.
    takeover: Option<TakeoverStatus>,
}

#[derive(Deserialize)]
struct UnhealthyAgents {
    agents: Vec<UnhealthyAgent>,
}

/// An agent that is not offered because it cannot run tasks.
#[derive(Serialize, Deserialize)]
struct UnhealthyAgent {
    agent_id: String,
    hostname: String,
    cause: String,
    message: String,
}

impl Row for UnhealthyAgent {
    const HEADINGS: &'static [&'static str] = &["UNHEALTHY AGENT", "HOSTNAME", "CAUSE", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        [&self.agent_id, &self.hostname, &self.cause, &self.message].map(String::clone).into()
    }
}

#[derive(Serialize)]
struct Problem {
    host: String,
    problem: String,
}

impl Row for Problem {
    const HEADINGS: &'static [&'static str] = &["HOST", "PROBLEM"];

    fn cells(&self) -> Vec<String> {
        vec![self.host.clone(), self.problem.clone()]
    }
}

#[derive(Serialize)]
struct Usage {
    name: &'static str,
    used: f64,
    total: f64,
}

impl Row for Usage {
    const HEADINGS: &'static [&'static str] = &["RESOURCE", "USED", "TOTAL", "USAGE"];

    fn cells(&self) -> Vec<String> {
        let Self { name, used, total } = *self;
        let unit = if ["mem", "disk"].contains(&name) { " MB" } else { "" };
        let percent = format!("{:.0}%", 100.0 * used / total);
        vec![name.into(), format!("{used}{unit}"), format!("{total}{unit}"), percent]
    }
}

impl Status {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let report = block_on(report(self.masters.leader()));
        if report.as_ref().is_err_and(has_no_leader) && !self.json.is_set {
            block_on(print_without_leader(self.masters.leader()))?;
        }
        let report = report.context("cannot read the cluster's status")?;
        table::print_report(&report, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

#[derive(Deserialize)]
struct Members {
    items: Vec<Member>,
}

#[derive(Serialize, Deserialize)]
struct Member {
    address: String,
    state: String,
}

impl Row for Member {
    const HEADINGS: &'static [&'static str] = &["MASTER", "STATE"];

    fn cells(&self) -> Vec<String> {
        vec![self.address.clone(), self.state.clone()]
    }
}

/// Prints what any reachable master knows.
async fn print_without_leader(masters: Leader) -> anyhow::Result<()> {
    if let Ok(Members { items }) = masters.query("quorum", &[]).await {
        table::print(&items, false)?;
    }
    Ok(super::service::print_last_known(&masters).await?)
}

async fn report(masters: Leader) -> anyhow::Result<Report> {
    let (leader, StateSummary { cluster }) = masters.get_json("/state-summary").await?;
    // Followers serve their own metrics instead of redirecting.
    let only = std::slice::from_ref(&leader);
    let (_, metrics): (_, BTreeMap<String, f64>) =
        Leader::among(only).get_json("/metrics/snapshot").await?;
    let metric =
        |of: &str, what: &str| metrics.get(&format!("master/{of}_{what}")).copied().unwrap_or(0.0);
    let counts = |of, states: &[&'static str]| {
        states.iter().map(|&it| (it, metric(of, it) as u64)).collect()
    };
    let usage = |name| Usage { name, used: metric(name, "used"), total: metric(name, "total") };
    let masters = quorum::best(only).await.ok().map(|status| {
        let lost = status.members.iter().filter(|it| it.unreachable_ms > Some(0)).count() as u64;
        Counts::from([("reachable", status.members.len() as u64 - lost), ("unreachable", lost)])
    });
    let unhealthy_tasks = count_unhealthy_tasks(&Leader::among(only)).await;
    let mut unhealthy_agents = Vec::new();
    if metric("slaves", "unhealthy") > 0.0 {
        let (_, UnhealthyAgents { agents }) =
            Leader::among(only).get_json("/unhealthy-agents").await?;
        unhealthy_agents = agents;
    }
    // A master of an earlier release lacks the route.
    let undefined = Leader::among(only).call(routes::UNDEFINED).await;
    let mut agents: Counts = counts("slaves", &["active", "awaited", "inactive", "unreachable"]);
    // The metric counts an agent as active before it has registered with a new leader.
    agents.insert("active", agents["active"].saturating_sub(agents["awaited"]));
    let takeover = Leader::among(only).takeover().await.ok();
    let unreachable = super::agent_list::unreachable_agents(&Leader::among(only)).await;
    let services =
        Leader::among(only).call(routes::SERVICES).await.unwrap_or_default().services.into_iter();
    let failing = services.filter(|it| {
        matches!(it.state, ServiceState::Down | ServiceState::Degraded | ServiceState::Failed)
    });
    Ok(Report {
        unreachable_hosts: unreachable.into_iter().map(|it| it.hostname).collect(),
        failing_services: failing.map(|it| it.id).collect(),
        problems: problems(&Leader::among(only)).await,
        takeover,
        cluster,
        leader,
        masters,
        agents,
        frameworks: counts("frameworks", &["active", "inactive"]),
        tasks: counts("tasks", &["staging", "starting", "running", "killing", "unreachable"]),
        unhealthy_tasks,
        completed_tasks: counts(
            "tasks",
            &[
                "finished",
                "failed",
                "killed",
                "lost",
                "error",
                "dropped",
                "gone",
                "gone_by_operator",
            ],
        ),
        resources: ["cpus", "mem", "disk", "gpus"]
            .into_iter()
            .map(usage)
            .filter(|it| it.total > 0.0)
            .collect(),
        unhealthy_agents,
        undefined: undefined.unwrap_or_default().workloads,
    })
}

async fn problems(leader: &Leader) -> Vec<Problem> {
    // A master of an earlier release lacks the route.
    let hosts = leader.call(routes::NETWORK).await.unwrap_or_default().hosts.into_iter();
    let of = |it: network::explain::HostOverview| {
        let problems = it.problems.into_iter().skip(usize::from(it.is_silent));
        problems.map(move |problem| Problem { host: it.name.clone(), problem })
    };
    let unprotected = super::backups::problems(leader)
        .await
        .into_iter()
        .map(|(host, problem)| Problem { host, problem });
    let routed = leader.call(routes::INGRESS).await.unwrap_or_default().services.into_iter();
    let failing = routed.filter_map(|it| {
        Some(Problem {
            host: it.routes.first()?.host.clone(),
            problem: format!("{}: {}", it.id, it.failing?),
        })
    });
    hosts.flat_map(of).chain(unprotected).chain(failing).collect()
}

/// No metric counts unhealthy tasks, so this queries the task table.
async fn count_unhealthy_tasks(leader: &Leader) -> Option<u64> {
    let newest = u64::MAX.to_string();
    let parameters = [
        ("state", "TASK_RUNNING"),
        ("health", "unhealthy"),
        ("limit", "1"),
        ("min_index", &newest),
    ];
    let parameters = parameters.map(|(name, value)| (name, value.to_owned()));
    Some(leader.query::<TablePage>("tasks", &parameters).await.ok()?.total)
}

/// Lists the first names, with the command that explains them.
fn to_explain(names: &[String]) -> String {
    const SHOWN_MAX: usize = 10;
    match names.split_at(names.len().min(SHOWN_MAX)) {
        ([], _) => String::new(),
        (all, []) => format!("{}; see `mesolith why`", all.join(", ")),
        (first, rest) => {
            format!("{} and {} more; see `mesolith why`", first.join(", "), rest.len())
        }
    }
}

fn list(counts: &Counts) -> String {
    let present = counts.iter().filter(|(_, count)| **count > 0);
    let parts: Vec<_> = present.map(|(state, count)| format!("{count} {state}")).collect();
    if parts.is_empty() { "none".into() } else { parts.join(", ") }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unhealthy = self.unhealthy_tasks.filter(|count| *count > 0);
        let unhealthy = unhealthy.map(|count| format!(" ({count} unhealthy)")).unwrap_or_default();
        let takeover = self.takeover.as_ref();
        details::fields(
            out,
            &[
                ("Cluster", self.cluster.as_deref().unwrap_or_default()),
                ("Leader", self.leader.as_str()),
                ("Masters", &self.masters.as_ref().map(list).unwrap_or_default()),
                ("Agents", &list(&self.agents)),
                ("Frameworks", &list(&self.frameworks)),
                ("Tasks", &list(&self.tasks).replace("running", &format!("running{unhealthy}"))),
                ("Completed", &list(&self.completed_tasks)),
                ("Lost hosts", &to_explain(&self.unreachable_hosts)),
                ("Failing", &to_explain(&self.failing_services)),
                ("Takeover", takeover.map_or("", TakeoverStatus::summary)),
                ("Warning", &takeover.and_then(TakeoverStatus::warning).unwrap_or_default()),
            ],
        )?;
        details::section(out, &self.resources)?;
        details::section(out, &self.problems)?;
        details::section(out, &self.undefined)?;
        details::section(out, &self.unhealthy_agents)
    }
}
