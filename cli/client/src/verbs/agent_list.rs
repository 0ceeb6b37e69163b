//! `mesolith agent list`: agents and their resource usage.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::GetAgents;
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::{DrainInfo, DrainState, Resource};
use serde::{Deserialize, Serialize};

use super::{Listing, block_on};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};

const UNREACHABLE: &str = "UNREACHABLE";
const EXAMPLES: &str = "\
Only ACTIVE agents are offered. The other states are DRAINING, DRAINED, DEACTIVATED, DISCONNECTED
and UNREACHABLE.
An AWAITED agent has not registered with the new leader yet; launches on it wait for that.

Examples:
  mesolith agent list
  mesolith agent list --json | jq -r '.[] | select(.active) | .hostname'";

/// List agents
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AgentList {
    #[command(flatten)]
    listing: Listing,

    /// Include unreachable agents in the JSON too
    #[arg(long)]
    all: bool,
}

#[derive(Debug, PartialEq, Serialize)]
struct AgentRow {
    agent_id: String,
    hostname: String,
    port: i32,
    active: bool,
    state: &'static str,
    cpus: Usage,
    mem: Usage,
    disk: Usage,
}

/// An amount in MB for memory and disk, or in CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct Usage {
    total: f64,
    used: f64,
}

impl Row for AgentRow {
    const HEADINGS: &'static [&'static str] =
        &["AGENT", "HOST", "PORT", "STATE", "CPUS", "MEM", "DISK"];

    fn cells(&self) -> Vec<String> {
        let usage = |usage: Usage| format!("{}/{}", usage.used, usage.total);
        vec![
            or_dash(&self.agent_id),
            self.hostname.clone(),
            self.port.to_string(),
            self.state.into(),
            usage(self.cpus),
            usage(self.mem),
            usage(self.disk),
        ]
    }
}

impl AgentList {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.listing.leader();
        let has_lost = self.all || !self.listing.json.is_set;
        let lost =
            async { Ok(if has_lost { unreachable_agents(&leader).await } else { Vec::new() }) };
        let (response, mut lost) = block_on(async {
            Ok(tokio::try_join!(Box::pin(leader.operate(Type::GetAgents)), Box::pin(lost))?)
        })
        .context("cannot list agents")?;
        let mut rows: Vec<AgentRow> =
            with_states(response.get_agents.unwrap_or_default()).map(row).collect();
        lost.retain(|it| rows.iter().all(|row| row.agent_id != it.agent_id));
        rows.extend(lost.into_iter().map(AgentRow::from));
        table::print(&rows, self.listing.json.is_set).context("cannot print agents")?;
        Ok(ExitCode::SUCCESS)
    }
}

/// A row of the master's table of agents.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct UnreachableAgent {
    agent_id: String,
    pub(super) hostname: String,
    state: String,
    address: String,
    total_cpus: f64,
    total_mem: f64,
    total_disk: f64,
}

/// Lists the agents that `GET_AGENTS` omits. Apache Mesos and a firewall rule can leave the list empty.
async fn unreachable_agents(leader: &Leader) -> Vec<UnreachableAgent> {
    #[derive(Default, Deserialize)]
    struct Page {
        items: Vec<UnreachableAgent>,
    }
    let parameters = [
        ("state", UNREACHABLE.to_owned()),
        ("limit", "10000".into()),
        ("min_index", u64::MAX.to_string()),
    ];
    let page: Page = leader.query("agents", &parameters).await.unwrap_or_default();
    page.items.into_iter().filter(|it| it.state == UNREACHABLE).collect()
}

impl From<UnreachableAgent> for AgentRow {
    fn from(it: UnreachableAgent) -> Self {
        let [cpus, mem, disk] =
            [it.total_cpus, it.total_mem, it.total_disk].map(|total| Usage { total, used: 0.0 });
        let port = it.address.rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or(0);
        Self {
            agent_id: it.agent_id,
            hostname: it.hostname,
            port,
            active: false,
            state: UNREACHABLE,
            cpus,
            mem,
            disk,
        }
    }
}

/// Lists the registered agents and then the awaited ones, of which only the `AgentInfo` is reported.
pub(super) fn with_states(listed: GetAgents) -> impl Iterator<Item = (&'static str, Agent)> {
    let awaited = listed.recovered_agents.into_iter().map(|agent_info| {
        let total_resources = agent_info.resources.clone();
        ("AWAITED", Agent { agent_info, total_resources, ..Agent::default() })
    });
    listed.agents.into_iter().map(|agent| (state(&agent), agent)).chain(awaited)
}

fn row((state, agent): (&'static str, Agent)) -> AgentRow {
    let usage = |name| Usage {
        total: amount(&agent.total_resources, name),
        used: amount(&agent.allocated_resources, name),
    };
    AgentRow {
        state,
        cpus: usage("cpus"),
        mem: usage("mem"),
        disk: usage("disk"),
        port: agent.agent_info.port(),
        agent_id: agent.agent_info.id.map_or_default(|id| id.value),
        hostname: agent.agent_info.hostname,
        active: agent.active,
    }
}

/// Returns `ACTIVE`, or the reason why the agent is not offered.
pub(super) fn state(agent: &Agent) -> &'static str {
    match agent.drain_info.as_ref().map(DrainInfo::state) {
        Some(DrainState::Drained) => "DRAINED",
        Some(_) => "DRAINING",
        None if agent.deactivated() => "DEACTIVATED",
        None if agent.active => "ACTIVE",
        None => "DISCONNECTED",
    }
}

/// Sums the scalars with this name, rounded to three decimals.
fn amount(resources: &[Resource], name: &str) -> f64 {
    let named =
        resources.iter().filter(|resource| resource.name == name && resource.revocable.is_none());
    let sum: f64 = named.filter_map(|resource| resource.scalar).map(|scalar| scalar.value).sum();
    // Adding zero turns the -0 of an empty sum into 0.
    (sum * 1000.0).round() / 1000.0 + 0.0
}
