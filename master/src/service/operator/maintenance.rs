//! Maintenance schedules and machine state.

use protocol::access::Action;
use protocol::v1::maintenance::{ClusterStatus, Schedule};
use protocol::v1::master::Call;
use protocol::v1::master::call::Type;
use statemachine::maintenance::{StartMaintenance, StopMaintenance, UpdateSchedule};
use statemachine::{Command, State};

use super::{Change, OperatorError};
use crate::auth::Permissions;
use crate::service::master::Master;
use crate::wire::convert::maintenance as convert;

/// Converts a maintenance call to its command.
pub(crate) fn command(call: Call) -> Command {
    match call.r#type() {
        Type::StartMaintenance => {
            let start = call.start_maintenance.unwrap_or_default();
            StartMaintenance { machines: convert::read_machines(&start.machines) }.into()
        }
        Type::StopMaintenance => {
            let stop = call.stop_maintenance.unwrap_or_default();
            StopMaintenance { machines: convert::read_machines(&stop.machines) }.into()
        }
        _ => {
            let update = call.update_maintenance_schedule.unwrap_or_default();
            UpdateSchedule { windows: convert::read_schedule(&update.schedule) }.into()
        }
    }
}

/// Returns the schedule, or an empty one if the principal may not view it.
pub(crate) fn schedule(state: &State, permissions: &Permissions) -> Schedule {
    let can_view = permissions.may(Action::GetMaintenanceSchedules, None);
    if can_view { convert::schedule(state) } else { Schedule::default() }
}

/// Returns the draining and down machines, or none if the principal may not view them.
pub(crate) fn machines_status(state: &State, permissions: &Permissions) -> ClusterStatus {
    let can_view = permissions.may(Action::GetMaintenanceStatuses, None);
    if can_view { convert::status(&permissions.redacted(state)) } else { ClusterStatus::default() }
}

/// Authorizes and commits a maintenance command.
pub(crate) async fn execute(
    master: &Master,
    change: &Change,
    command: Command,
) -> Result<(), OperatorError> {
    let action = match &command {
        Command::StartMaintenance(_) => Action::StartMaintenances,
        Command::StopMaintenance(_) => Action::StopMaintenances,
        _ => Action::UpdateMaintenanceSchedules,
    };
    change.check(action, None)?;
    change.submit(master, command).await??;
    Ok(())
}
