//! `mesolith agent drain`, `deactivate`, `reactivate` and `gone`.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use protocol::google;
use protocol::v1::DrainState;
use protocol::v1::master::call::{
    DeactivateAgent, DrainAgent, MarkAgentGone, ReactivateAgent, Type,
};
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::master::{Call, call};
use serde::Serialize;

use super::agent_drain_report::{Progress, lines};
use super::agent_show::active_tasks;
use super::image_copies::await_copies;
use super::{Masters, block_on, resolve_agents};
use crate::client::{Leader, OperatorError};
use crate::plain::plain;
use crate::say::say;

/// Interval between polls of a drain.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The arguments of a change to one agent.
#[derive(Debug, Args)]
pub(crate) struct Change {
    #[command(flatten)]
    masters: Masters,

    /// Agent id, its suffix such as S0, or a hostname
    #[arg(value_name = "ID")]
    agent_id: String,

    #[command(flatten)]
    json: crate::table::JsonFlag,
}

#[derive(Debug, Args)]
pub(crate) struct Gone {
    #[command(flatten)]
    change: Change,

    /// Skip the confirmation that is required when stdin is a terminal
    #[arg(long, short)]
    yes: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum AgentAction {
    Deactivate,
    Reactivate,
    Gone,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "one per flag")]
pub(crate) struct Drain {
    #[command(flatten)]
    change: Change,

    /// Cap each task's kill grace period, such as 10mins or 30secs [default: no cap]
    #[arg(long, value_name = "DURATION", value_parser = protocol::duration_text::parse)]
    max_grace_period: Option<Duration>,

    /// Mark the agent gone once it is drained
    #[arg(long)]
    mark_gone: bool,

    /// Wait until the agent is drained, and report what it waits for
    #[arg(long)]
    wait: bool,

    /// List what the drain would do to services and jobs, and change nothing
    #[arg(long, conflicts_with_all = ["wait", "cancel", "json"])]
    dry_run: bool,

    /// Cancel the drain and resume offers; kills already sent are not undone
    #[arg(long, conflicts_with_all = ["max_grace_period", "mark_gone", "wait"])]
    cancel: bool,
}

/// The agent's resulting state.
#[derive(Debug, PartialEq, Serialize)]
struct Outcome<'a> {
    agent_id: &'a str,
    state: &'static str,
}

impl Change {
    pub(super) fn run(mut self, action: AgentAction) -> anyhow::Result<ExitCode> {
        let leader = self.leader()?;
        let agent_id = self.agent_id.as_str().into();
        let (r#type, state) = match action {
            AgentAction::Deactivate => (Type::DeactivateAgent, "DEACTIVATED"),
            AgentAction::Reactivate => (Type::ReactivateAgent, "ACTIVE"),
            AgentAction::Gone => (Type::MarkAgentGone, "GONE"),
        };
        let mut call = Call { r#type: Some(r#type.into()), ..Call::default() };
        match action {
            AgentAction::Deactivate => call.deactivate_agent = Some(DeactivateAgent { agent_id }),
            AgentAction::Reactivate => call.reactivate_agent = Some(ReactivateAgent { agent_id }),
            AgentAction::Gone => call.mark_agent_gone = Some(MarkAgentGone { agent_id }),
        }
        block_on(await_copies(&leader, async || Ok(leader.change(&call).await?)))
            .with_context(|| format!("cannot update agent {}", self.agent_id))?;
        self.print(state)
    }

    fn leader(&mut self) -> anyhow::Result<Leader> {
        resolve_agents(self.masters.leader(), [&mut self.agent_id])
    }

    fn print(&self, state: &'static str) -> anyhow::Result<ExitCode> {
        let outcome = Outcome { agent_id: &self.agent_id, state };
        let text = if self.json.is_set {
            serde_json::to_string_pretty(&outcome)?
        } else {
            format!("agent {} is {}", outcome.agent_id, state.to_lowercase())
        };
        writeln!(io::stdout(), "{text}").context("cannot print the result")?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Gone {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        if !self.yes && io::stdin().is_terminal() {
            let (leader, id) = (self.change.leader()?, &self.change.agent_id);
            let count = block_on(active_tasks(&leader, id))?.len();
            say(&format!(
                "agent {id} has {count} active task(s). Remove it and its tasks permanently? [y/N]"
            ));
            let mut reply = String::new();
            io::stdin().read_line(&mut reply)?;
            ensure!(matches!(reply.trim(), "y" | "Y" | "yes"), "cancelled");
        }
        self.change.run(AgentAction::Gone)
    }
}

async fn predict(leader: &Leader, agent_id: &str) -> anyhow::Result<ExitCode> {
    let (lines, tasks) = (lines(leader, agent_id).await?, active_tasks(leader, agent_id).await?);
    let summary = format!(
        "{} active task(s) in all; those of other frameworks are killed at once",
        tasks.len()
    );
    lines.iter().chain([&summary]).try_for_each(|it| writeln!(io::stdout(), "{}", plain(it)))?;
    Ok(ExitCode::SUCCESS)
}

impl Drain {
    pub(super) fn new(masters: Masters, agent_id: String, wait: bool) -> Self {
        let change = Change { masters, agent_id, json: crate::table::JsonFlag { is_set: false } };
        Self {
            change,
            max_grace_period: None,
            mark_gone: false,
            wait,
            dry_run: false,
            cancel: false,
        }
    }

    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        if self.cancel {
            return self.change.run(AgentAction::Reactivate);
        }
        let leader = self.change.leader()?;
        let (call, id) = (self.call(), &self.change.agent_id);
        if self.dry_run {
            return block_on(predict(&leader, id))
                .with_context(|| format!("cannot inspect agent {id}"));
        }
        let state = block_on(async {
            // Before the drain, the report includes the instances that it stops at once.
            let mut progress = Progress::default();
            progress.print(&leader, id).await;
            await_copies(&leader, async || Ok(leader.change(&call).await?)).await?;
            progress.print(&leader, id).await;
            if self.wait { self.drained(&leader, progress).await } else { Ok("DRAINING") }
        });
        self.change.print(state.with_context(|| format!("cannot drain agent {id}"))?)
    }

    fn call(&self) -> Call {
        let period = |it: Duration| google::Duration {
            seconds: i64::try_from(it.as_secs()).unwrap_or(i64::MAX),
            nanos: i32::try_from(it.subsec_nanos()).unwrap_or_default(),
        };
        let drain = DrainAgent {
            agent_id: self.change.agent_id.as_str().into(),
            max_grace_period: self.max_grace_period.map(period),
            mark_gone: Some(self.mark_gone),
        };
        let r#type = Some(call::Type::DrainAgent.into());
        Call { r#type, drain_agent: Some(drain), ..Call::default() }
    }

    /// Waits for the drain to finish, across leader changes.
    async fn drained(
        &self,
        leader: &Leader,
        mut progress: Progress,
    ) -> anyhow::Result<&'static str> {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let agents = match leader.operate(Type::GetAgents).await {
                Ok(reply) => reply.get_agents.unwrap_or_default(),
                // A master may fail the request while it takes over; a later poll succeeds.
                Err(error) => {
                    tracing::warn!(%error, "cannot poll the drain; retrying");
                    continue;
                }
            };
            let id = self.change.agent_id.as_str();
            let has_id =
                |agent: &&Agent| agent.agent_info.id.as_ref().is_some_and(|it| it.value == id);
            let awaited = agents.recovered_agents.iter();
            if awaited.filter_map(|it| it.id.as_ref()).any(|it| it.value == id) {
                continue;
            }
            match agents.agents.iter().find(has_id).map(|agent| &agent.drain_info) {
                Some(Some(info)) if info.state() == DrainState::Drained => return Ok("DRAINED"),
                Some(Some(_)) => progress.print(leader, id).await,
                Some(None) => bail!("the drain was cancelled"),
                // The agent is either unreachable and still draining, or removed. Repeating the call distinguishes the
                // two.
                None => match leader.change(&self.call()).await {
                    Err(OperatorError::Rejected { .. }) if self.mark_gone => return Ok("GONE"),
                    Err(OperatorError::Rejected { .. }) => bail!("the agent was removed"),
                    Ok(()) | Err(_) => {}
                },
            }
        }
    }
}
