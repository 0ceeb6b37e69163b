//! The subcommands of `mesolith agent` that contact the masters.

use std::process::ExitCode;

use clap::Subcommand;

use super::agent_change::{AgentAction, Change, Gone};
use super::agent_held::{AgentGiveUp, AgentHeld};
use super::agent_list::AgentList;
use super::agent_show::AgentShow;
use super::drain::AgentDrain;

const DRAINING: &str = "\
A drain is rejected if a service would stay down, unless you pass --stop-services.
An agent is drained once all its tasks are terminal and acknowledged. It is not offered again until
`mesolith agent reactivate`, which also cancels a drain in progress.

Examples:
  mesolith agent drain ID                                   # use each task's grace period
  mesolith agent drain ID --stop-services --wait            # a reboot, or the only host
  mesolith agent drain ID --max-grace-period 10mins --wait
  mesolith agent drain ID --mark-gone                       # decommission the host
  mesolith agent drain ID --cancel";

#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "the binaries only parse and run the commands")]
pub enum AgentVerb {
    #[command(visible_alias = "ls")]
    List(AgentList),
    Show(AgentShow),
    /// Move an agent's services and volumes to other agents, let its jobs finish, and kill its other tasks gracefully
    #[command(after_help = DRAINING)]
    Drain(AgentDrain),
    /// Stop offering an agent's resources; its tasks keep running
    Deactivate(Change),
    /// Resume offers for an agent and cancel its drain; kills already sent are not undone
    Reactivate(Change),
    Held(AgentHeld),
    GiveUp(AgentGiveUp),
    /// Mark an agent permanently gone: its tasks become terminal and it cannot reregister
    Gone(Gone),
}

impl AgentVerb {
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(list) => list.run(),
            Self::Show(show) => show.run(),
            Self::Held(held) => held.run(),
            Self::GiveUp(give_up) => give_up.run(),
            Self::Drain(drain) => drain.run(),
            Self::Deactivate(change) => change.run(AgentAction::Deactivate),
            Self::Reactivate(change) => change.run(AgentAction::Reactivate),
            Self::Gone(gone) => gone.run(),
        }
    }
}
