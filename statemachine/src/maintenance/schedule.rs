//! Validates and replaces the maintenance schedule.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::{Machine, Mode, Unavailability, Window};
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::AgentId;
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// `UPDATE_MAINTENANCE_SCHEDULE`: replaces the whole schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateSchedule {
    /// The new windows.
    pub windows: Vec<Window>,
}

/// The schedule was replaced. Added machines are DRAINING, and removed machines are UP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceScheduled {
    /// The new windows.
    #[serde(rename = "w")]
    pub windows: Vec<Window>,
}

impl Decide for UpdateSchedule {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        check(&self.windows, draft.state()).map_err(|reason| Rejection::Invalid(reason.into()))?;
        if draft.state().maintenance.windows != self.windows {
            draft.record(MaintenanceScheduled { windows: self.windows.clone() });
        }
        Ok(Reply::Done)
    }
}

/// Validates a schedule by the rules of Mesos.
fn check(windows: &[Window], state: &State) -> Result<(), String> {
    let mut named = BTreeMap::new();
    for (number, window) in windows.iter().enumerate() {
        if window.machines.is_empty() {
            return Err(format!("window {number} of the schedule has no machines"));
        }
        if let Some(duration) = window.unavailability.duration_ns.filter(|it| *it < 0) {
            return Err(format!(
                "window {number} of the schedule has a negative duration ({duration} ns)"
            ));
        }
        for machine in &window.machines {
            check_machine(machine)?;
            if named.insert(machine, number).is_some() {
                return Err(format!("the schedule lists machine {machine} twice"));
            }
        }
    }
    let down = state.maintenance.machines.iter().filter(|(_, (mode, _))| *mode == Mode::Down);
    for (machine, _) in down {
        if !named.contains_key(machine) {
            return Err(format!(
                "machine {machine} is down and must stay in the schedule until it is brought up"
            ));
        }
    }
    Ok(())
}

/// Checks that a machine has a hostname or an address, and that the address is valid.
pub(super) fn check_machine(machine: &Machine) -> Result<(), String> {
    if machine.hostname.is_empty() && machine.ip.is_empty() {
        return Err("a machine has neither a hostname nor an ip".to_owned());
    }
    if !machine.ip.is_empty() && machine.ip.parse::<Ipv4Addr>().is_err() {
        return Err(format!("'{}' is not an IPv4 address", machine.ip));
    }
    Ok(())
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{{\"hostname\":\"{}\",\"ip\":\"{}\"}}'", self.hostname, self.ip)
    }
}

impl Apply for MaintenanceScheduled {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.reschedule(self.windows.clone(), effects);
    }
}

impl State {
    /// Replaces the schedule. For agents whose maintenance period changed, offers and inverse offers are rescinded and
    /// earlier responses are discarded.
    pub(super) fn reschedule(&mut self, windows: Vec<Window>, effects: &mut Vec<Effect>) {
        let before = std::mem::take(&mut self.maintenance.machines);
        for window in &windows {
            for machine in &window.machines {
                let mode = before.get(machine).map_or(Mode::Draining, |(mode, _)| *mode);
                let entry = (mode, window.unavailability);
                self.maintenance.machines.insert(machine.clone(), entry);
            }
        }
        self.maintenance.windows = windows;
        let when = |it: Option<&(Mode, Unavailability)>| it.map(|(_, when)| *when);
        let machines = &self.maintenance.machines;
        let affected: Vec<AgentId> = self
            .agents
            .values()
            .filter(|agent| {
                let machine = agent.machine();
                when(before.get(&machine)) != when(machines.get(&machine))
            })
            .map(|agent| agent.id)
            .collect();
        for agent in affected {
            self.rescind_agent(agent, effects);
            self.rescind_inverse_offers(agent, effects);
            self.index_machine(agent, effects);
        }
    }
}
