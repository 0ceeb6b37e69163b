//! `mesolith status`: a summary of the cluster's health and usage.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use platform_state::conditions::Code;
use routes::types::{Condition, Undefined};
use serde::{Deserialize, Serialize};

use super::{Masters, block_on, conditions, details, quorum};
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

const CONDITIONS_SHOWN_MAX: usize = 50;
const FAILING: [Code; 5] = [
    Code::SERVICE_DOWN,
    Code::SERVICE_DEGRADED,
    Code::SERVICE_CRASHING,
    Code::UPDATE_FAILED,
    Code::REQUESTS_FAILING,
];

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
    /// The current conditions, as far as the principal may view them.
    conditions: Vec<Condition>,
    /// Why they could not be read.
    conditions_error: Option<String>,
    /// The conditions of the network, requests and backups, with fewer keys.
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

impl Problem {
    fn of(Condition { code, object, host, cause, .. }: &Condition) -> Option<Self> {
        let problem = match Code::named(code)? {
            Code::NETWORK_FAILING | Code::LINK_FAILING | Code::NODE_CLONED | Code::BACKUPS_OFF => {
                cause.clone()
            }
            Code::BACKUP_OVERDUE => format!("{object} has no recent backup: {cause}"),
            Code::REQUESTS_FAILING => format!("{object}: {cause}"),
            _ => return None,
        };
        Some(Self { host: host.as_deref().unwrap_or("-").into(), problem })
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
        let report = block_on(Box::pin(report(self.masters.leader())));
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
    let (leader, StateSummary { cluster }) = masters.get_json("/state-summary?brief=true").await?;
    // Followers serve their own metrics instead of redirecting.
    let only = std::slice::from_ref(&leader);
    let direct = Leader::among(only);
    let (metrics, quorum, unhealthy_tasks, undefined, takeover, conditions) = tokio::join!(
        direct.get_json("/metrics/snapshot"),
        quorum::best(only),
        count_unhealthy_tasks(&direct),
        // The principal may lack the permission.
        direct.call(routes::UNDEFINED),
        direct.takeover(),
        conditions::current(&direct),
    );
    let (_, metrics): (_, BTreeMap<String, f64>) = metrics?;
    let metric =
        |of: &str, what: &str| metrics.get(&format!("master/{of}_{what}")).copied().unwrap_or(0.0);
    let counts = |of, states: &[&'static str]| {
        states.iter().map(|&it| (it, metric(of, it) as u64)).collect()
    };
    let usage = |name| Usage { name, used: metric(name, "used"), total: metric(name, "total") };
    let masters = quorum.ok().map(|status| {
        let lost = status.members.iter().filter(|it| it.unreachable_ms > Some(0)).count() as u64;
        Counts::from([("reachable", status.members.len() as u64 - lost), ("unreachable", lost)])
    });
    let mut unhealthy_agents = Vec::new();
    if metric("slaves", "unhealthy") > 0.0 {
        let (_, UnhealthyAgents { agents }) = direct.get_json("/unhealthy-agents").await?;
        unhealthy_agents = agents;
    }
    let mut agents: Counts = counts("slaves", &["active", "awaited", "inactive", "unreachable"]);
    // The metric counts an agent as active before it has registered with a new leader.
    agents.insert("active", agents["active"].saturating_sub(agents["awaited"]));
    let conditions_error =
        conditions.as_ref().err().map(|error| format!("cannot read the conditions: {error:#}"));
    let conditions = conditions.unwrap_or_default();
    Ok(Report {
        unreachable_hosts: objects_with(&conditions, &[Code::AGENT_UNREACHABLE]),
        failing_services: objects_with(&conditions, &FAILING),
        problems: conditions.iter().filter_map(Problem::of).collect(),
        conditions,
        conditions_error,
        takeover: takeover.ok(),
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

fn objects_with(conditions: &[Condition], codes: &[Code]) -> Vec<String> {
    let failing =
        conditions.iter().filter(|condition| codes.iter().any(|code| code.name == condition.code));
    let mut ids = BTreeSet::new();
    ids.extend(failing.map(|condition| condition.object.clone()));
    Vec::from_iter(ids)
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
        let unhealthy = unhealthy.map_or_default(|count| format!(" ({count} unhealthy)"));
        let takeover = self.takeover.as_ref();
        details::fields(
            out,
            &[
                ("Cluster", self.cluster.as_deref().unwrap_or_default()),
                ("Leader", self.leader.as_str()),
                ("Masters", &self.masters.as_ref().map_or_default(list)),
                ("Agents", &list(&self.agents)),
                ("Frameworks", &list(&self.frameworks)),
                ("Tasks", &list(&self.tasks).replace("running", &format!("running{unhealthy}"))),
                ("Completed", &list(&self.completed_tasks)),
                ("Lost hosts", &to_explain(&self.unreachable_hosts)),
                ("Failing", &to_explain(&self.failing_services)),
                ("Unchecked", self.conditions_error.as_deref().unwrap_or_default()),
                ("Takeover", takeover.map_or("", TakeoverStatus::summary)),
                ("Warning", &takeover.and_then(TakeoverStatus::warning).unwrap_or_default()),
            ],
        )?;
        details::section(out, &self.resources)?;
        let (shown, others) =
            self.conditions.split_at(self.conditions.len().min(CONDITIONS_SHOWN_MAX));
        details::section(out, shown)?;
        if !others.is_empty() {
            writeln!(out, "and {} more; see `mesolith conditions`", others.len())?;
        }
        details::section(out, &self.undefined)?;
        details::section(out, &self.unhealthy_agents)
    }
}
