//! `START_MAINTENANCE` and `STOP_MAINTENANCE`: bring machines down and up.

use super::schedule::check_machine;
use crate::commands::agent::unregister::shut_down_for_maintenance;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::drain::{AgentDraining, AgentReactivated};
use crate::events::maintenance::{MachinesDowned, MachinesUpped};
use crate::model::agent::lifecycle::Drain;
use crate::model::maintenance::{Machine, Mode};
use crate::model::state::State;
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;

/// `START_MAINTENANCE`: takes draining machines down and shuts down their agents. A managed node is drained instead, so that
/// it keeps its id and its sandboxes.
#[derive(Clone, Debug, PartialEq)]
pub struct StartMaintenance {
    /// The machines.
    pub machines: Vec<Machine>,
}

/// `STOP_MAINTENANCE`: brings machines back up and removes them from the schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct StopMaintenance {
    /// The machines.
    pub machines: Vec<Machine>,
}

impl Decide for StartMaintenance {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        check(draft.state(), &self.machines, Mode::Draining)?;
        draft.record(MachinesDowned { machines: self.machines.clone() });
        for (id, drain) in nodes_on(draft.state(), &self.machines) {
            if drain.is_none() {
                draft.record(AgentDraining { id, max_grace_ns: None, mark_gone: false });
            }
        }
        let state = draft.state();
        let agents: Vec<AgentId> = state
            .maintenance
            .agents
            .iter()
            .filter(|id| {
                let agent = state.agents.get(*id);
                // An unreachable agent is rejected when it re-registers.
                let agent = agent.filter(|agent| agent.unreachable_since.is_none());
                agent.is_some_and(|agent| {
                    state.is_down(&agent.machine()) && !state.outlasts_maintenance(agent)
                })
            })
            .copied()
            .collect();
        for agent in agents {
            shut_down_for_maintenance(draft, agent);
        }
        Ok(Reply::Done)
    }
}

impl Decide for StopMaintenance {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        check(draft.state(), &self.machines, Mode::Down)?;
        let nodes = nodes_on(draft.state(), &self.machines);
        draft.record(MachinesUpped { machines: self.machines.clone() });
        for (id, drain) in nodes {
            if drain.is_some_and(|drain| !drain.mark_gone) {
                draft.record(AgentReactivated { id });
            }
        }
        Ok(Reply::Done)
    }
}

/// Lists the agents of scheduled machines that stay registered during maintenance, with their drains.
fn nodes_on(state: &State, machines: &[Machine]) -> Vec<(AgentId, Option<Drain>)> {
    let agents = state.maintenance.agents.iter().filter_map(|id| state.agents.get(id));
    let nodes = agents
        .filter(|agent| state.outlasts_maintenance(agent) && machines.contains(&agent.machine()));
    nodes.map(|agent| (agent.id, agent.drain.clone())).collect()
}

/// Checks that every machine is scheduled and in the mode `from`.
fn check(state: &State, machines: &[Machine], from: Mode) -> Result<(), Rejection> {
    let reject = |reason: String| Err(Rejection::Invalid(reason.into()));
    if machines.is_empty() {
        return reject("no machines specified".to_owned());
    }
    for (number, machine) in machines.iter().enumerate() {
        check_machine(machine).or_else(reject)?;
        if machines.iter().take(number).any(|other| other == machine) {
            return reject(format!("machine {machine} is listed twice"));
        }
        match state.maintenance.machines.get(machine) {
            None => {
                return reject(format!("Machine {machine} is not part of a maintenance schedule"));
            }
            Some((mode, _)) if *mode != from => {
                let wrong = match from {
                    Mode::Draining => "is not in DRAINING mode and cannot be brought down",
                    Mode::Down => "is not in DOWN mode and cannot be brought up",
                };
                return reject(format!("Machine {machine} {wrong}"));
            }
            Some(_) => {}
        }
    }
    Ok(())
}
