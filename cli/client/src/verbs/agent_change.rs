//! `mesolith agent deactivate`, `reactivate` and `gone`.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use protocol::v1::master::Call;
use protocol::v1::master::call::{DeactivateAgent, ReactivateAgent, Type};
use routes::types::StartRetirement;
use serde::Serialize;

use super::agent_show::active_tasks;
use super::discard::Discard;
use super::{Masters, block_on, operation, resolve_agents};
use crate::client::Leader;
use crate::say::say;

/// The arguments of a change to one agent.
#[derive(Debug, Args)]
pub(crate) struct Change {
    #[command(flatten)]
    masters: Masters,

    /// Agent id, its suffix such as S0, or a hostname
    #[arg(value_name = "ID")]
    pub(super) agent_id: String,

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

    #[command(flatten)]
    discard: Discard,

    /// Check the removal and print its plan, and change nothing
    #[arg(long, conflicts_with = "json")]
    dry_run: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum AgentAction {
    Deactivate,
    Reactivate,
}

/// The agent's resulting state.
#[derive(Debug, PartialEq, Serialize)]
struct Outcome<'a> {
    agent_id: &'a str,
    state: &'static str,
}

impl Change {
    pub(super) fn new(masters: Masters, agent_id: String) -> Self {
        Self { masters, agent_id, json: crate::table::JsonFlag { is_set: false } }
    }

    pub(super) fn run(mut self, action: AgentAction) -> anyhow::Result<ExitCode> {
        let leader = self.leader()?;
        let agent_id = self.agent_id.as_str().into();
        let (r#type, state) = match action {
            AgentAction::Deactivate => (Type::DeactivateAgent, "DEACTIVATED"),
            AgentAction::Reactivate => (Type::ReactivateAgent, "ACTIVE"),
        };
        let mut call = Call { r#type: Some(r#type.into()), ..Call::default() };
        match action {
            AgentAction::Deactivate => call.deactivate_agent = Some(DeactivateAgent { agent_id }),
            AgentAction::Reactivate => call.reactivate_agent = Some(ReactivateAgent { agent_id }),
        }
        block_on(async { anyhow::Ok(leader.change(&call).await?) })
            .with_context(|| format!("cannot update agent {}", self.agent_id))?;
        self.print(state)
    }

    pub(super) fn leader(&mut self) -> anyhow::Result<Leader> {
        resolve_agents(self.masters.leader(), [&mut self.agent_id])
    }

    pub(super) fn print(&self, state: &'static str) -> anyhow::Result<ExitCode> {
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
        let (leader, id) = (self.change.leader()?, &self.change.agent_id);
        if !(self.yes || self.dry_run) && io::stdin().is_terminal() {
            let count = block_on(active_tasks(&leader, id))?.len();
            say(&format!(
                "agent {id} has {count} active task(s). Remove it and its tasks permanently? [y/N]"
            ));
            let mut reply = String::new();
            io::stdin().read_line(&mut reply)?;
            ensure!(matches!(reply.trim(), "y" | "Y" | "yes"), "cancelled");
        }
        let request = StartRetirement { force: true, discard: self.discard.names };
        let submission = routes::RETIRE_AGENT.at(id).with(&request);
        let removal = async {
            if self.dry_run {
                return operation::dry_run(&leader, submission).await.map(|()| ExitCode::SUCCESS);
            }
            operation::follow(&leader, &leader.call(submission).await?.operation, None).await?;
            self.change.print("GONE")
        };
        block_on(removal).with_context(|| format!("cannot remove agent {id}"))
    }
}
