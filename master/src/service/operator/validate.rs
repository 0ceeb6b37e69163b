//! Validates the shape of operator calls.

use protocol::v1::master::Call;
use protocol::v1::master::call::Type;

/// Checks that a call has the field that its type requires.
pub(crate) fn check(call: &Call) -> Result<Type, String> {
    let missing = |part: &str| Err(format!("Expecting '{part}' to be present"));
    let Some(r#type) = call.r#type.and_then(|number| Type::try_from(number).ok()) else {
        return missing("type");
    };
    match r#type {
        Type::GetMetrics if call.get_metrics.is_none() => missing("get_metrics"),
        Type::SetLoggingLevel if call.set_logging_level.is_none() => missing("set_logging_level"),
        Type::ListFiles if call.list_files.is_none() => missing("list_files"),
        Type::ReadFile if call.read_file.is_none() => missing("read_file"),
        Type::Teardown if call.teardown.is_none() => missing("teardown"),
        Type::UpdateMaintenanceSchedule if call.update_maintenance_schedule.is_none() => {
            missing("update_maintenance_schedule")
        }
        Type::StartMaintenance if call.start_maintenance.is_none() => missing("start_maintenance"),
        Type::StopMaintenance if call.stop_maintenance.is_none() => missing("stop_maintenance"),
        Type::UpdateWeights if call.update_weights.is_none() => missing("update_weights"),
        Type::UpdateQuota if call.update_quota.is_none() => missing("update_quota"),
        Type::SetQuota if call.set_quota.is_none() => missing("set_quota"),
        Type::RemoveQuota if call.remove_quota.is_none() => missing("remove_quota"),
        Type::ReserveResources if call.reserve_resources.is_none() => missing("reserve_resources"),
        Type::UnreserveResources if call.unreserve_resources.is_none() => {
            missing("unreserve_resources")
        }
        Type::CreateVolumes if call.create_volumes.is_none() => missing("create_volumes"),
        Type::DestroyVolumes if call.destroy_volumes.is_none() => missing("destroy_volumes"),
        Type::GrowVolume if call.grow_volume.is_none() => missing("grow_volume"),
        Type::ShrinkVolume if call.shrink_volume.is_none() => missing("shrink_volume"),
        Type::MarkAgentGone if call.mark_agent_gone.is_none() => missing("mark_agent_gone"),
        Type::DrainAgent if call.drain_agent.is_none() => missing("drain_agent"),
        Type::DeactivateAgent if call.deactivate_agent.is_none() => missing("deactivate_agent"),
        Type::ReactivateAgent if call.reactivate_agent.is_none() => missing("reactivate_agent"),
        _ => Ok(r#type),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_requires_the_field_of_its_type() {
        let bare = |r#type: Type| Call { r#type: Some(r#type as i32), ..Call::default() };
        let reads = [
            Type::Unknown,
            Type::GetHealth,
            Type::GetFlags,
            Type::GetVersion,
            Type::GetLoggingLevel,
            Type::GetState,
            Type::GetAgents,
            Type::GetFrameworks,
            Type::GetExecutors,
            Type::GetOperations,
            Type::GetTasks,
            Type::GetRoles,
            Type::GetWeights,
            Type::GetMaster,
            Type::GetQuota,
            Type::GetMaintenanceStatus,
            Type::GetMaintenanceSchedule,
            Type::Subscribe,
        ];
        let numbers = (0..64).filter_map(|number| Type::try_from(number).ok());
        for r#type in numbers {
            let name = r#type.as_str_name();
            let error = check(&bare(r#type)).err();
            let part = format!("Expecting '{}' to be present", name.to_lowercase());
            let expected = (!reads.contains(&r#type)).then_some(part);
            assert_eq!(error, expected, "{name}");
        }
        assert_eq!(check(&Call::default()), Err("Expecting 'type' to be present".to_owned()));
    }
}
