//! `mesolith agent held` and `give-up`: timed-out agents whose removal is deferred by a limit.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::held::HeldAgent;
use serde::Serialize;

use super::{Listing, Masters, block_on, resolve_agents};
use crate::table::{self, Row};

const EXAMPLES: &str = "\
The masters' --agent-removal-rate-limit and --recovery-agent-removal-limit defer marking agents
unreachable. A held agent is not offered, but its tasks are not reported lost or unreachable.

Examples:
  mesolith agent held
  mesolith agent give-up ID ID
  mesolith agent give-up --all";

/// List timed-out agents that a removal limit keeps from being marked unreachable
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AgentHeld {
    #[command(flatten)]
    listing: Listing,
}

/// Mark held agents unreachable now, overriding the removal limits
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AgentGiveUp {
    #[command(flatten)]
    masters: Masters,

    /// Agent ids from `mesolith agent held`
    #[arg(value_name = "ID", required_unless_present = "all")]
    agent_ids: Vec<String>,

    /// Mark all held agents unreachable
    #[arg(long, conflicts_with = "agent_ids")]
    all: bool,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Debug, PartialEq, Serialize)]
struct HeldRow(HeldAgent);

impl Row for HeldRow {
    const HEADINGS: &'static [&'static str] = &["AGENT", "HOST", "TASKS", "LIMIT"];

    fn cells(&self) -> Vec<String> {
        let Self(agent) = self;
        vec![
            agent.agent_id.clone(),
            agent.hostname.clone(),
            agent.tasks.to_string(),
            agent.limit.clone(),
        ]
    }
}

impl AgentHeld {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.listing.leader();
        let held = block_on(async { Ok(leader.held().await?) }).context("cannot list agents")?;
        print(held.agents, self.listing.json.is_set)
    }
}

impl AgentGiveUp {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let leader = resolve_agents(self.masters.leader(), &mut self.agent_ids)?;
        let agents = (!self.all).then_some(self.agent_ids.as_slice());
        let marked = block_on(async { Ok(leader.mark_unreachable(agents).await?) });
        print(marked.context("cannot mark agents unreachable")?.agents, self.json.is_set)
    }
}

fn print(agents: Vec<HeldAgent>, json: bool) -> anyhow::Result<ExitCode> {
    let rows: Vec<_> = agents.into_iter().map(HeldRow).collect();
    table::print(&rows, json).context("cannot print agents")?;
    Ok(ExitCode::SUCCESS)
}
