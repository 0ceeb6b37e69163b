//! Validates and replaces the maintenance schedule.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::maintenance::MaintenanceScheduled;
use crate::model::maintenance::{Machine, Mode, Window};
use crate::model::state::State;
use crate::types::rejection::Rejection;

/// `UPDATE_MAINTENANCE_SCHEDULE`: replaces the whole schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateSchedule {
    /// The new windows.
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
