//! Counts scheduler calls under the metric names of Mesos.

use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::Type;
use statemachine::FrameworkId;

use crate::telemetry::counters::Counters;

/// Counts a well-formed call.
pub(super) fn received(counters: &Counters, r#type: Type, call: &Call) {
    let is_named = call.framework_id.as_ref().is_some_and(|id| !id.value.is_empty());
    counters.count(match counted_as(r#type, call) {
        Type::Subscribe if is_named => "messages_reregister_framework",
        Type::Subscribe => "messages_register_framework",
        Type::Teardown => "messages_unregister_framework",
        Type::Accept => "messages_launch_tasks",
        Type::Decline => "messages_decline_offers",
        Type::Revive => "messages_revive_offers",
        Type::Suppress => "messages_suppress_offers",
        Type::Kill => "messages_kill_task",
        Type::Acknowledge => "messages_status_update_acknowledgement",
        Type::AcknowledgeOperationStatus => "messages_operation_status_update_acknowledgement",
        Type::Reconcile => "messages_reconcile_tasks",
        Type::ReconcileOperations => "messages_reconcile_operations",
        Type::Message => "messages_framework_to_executor",
        Type::Request => "messages_resource_request",
        // Mesos has no counters for these calls.
        Type::Shutdown
        | Type::AcceptInverseOffers
        | Type::DeclineInverseOffers
        | Type::UpdateFramework
        | Type::Unknown => return,
    });
}

/// Counts a malformed call. Mesos counts only malformed acknowledgements.
pub(super) fn malformed(counters: &Counters, call: &Call) {
    if let r#type @ (Type::Acknowledge | Type::AcknowledgeOperationStatus) = call.r#type() {
        validity(counters, r#type, false);
    }
}

/// Counts a call and its operations for the framework that sent it.
pub(super) fn per_framework(
    counters: &Counters,
    framework: FrameworkId,
    r#type: Type,
    call: &Call,
) {
    counters.call(framework, r#type);
    for operation in call.accept.iter().flat_map(|accept| &accept.operations) {
        counters.operation(framework, operation.r#type.unwrap_or_default());
    }
}

/// Counts an acknowledgement or a framework message as valid or invalid.
pub(super) fn validity(counters: &Counters, r#type: Type, is_valid: bool) {
    let names = match r#type {
        Type::Acknowledge => {
            ["valid_status_update_acknowledgements", "invalid_status_update_acknowledgements"]
        }
        Type::AcknowledgeOperationStatus => [
            "valid_operation_status_update_acknowledgements",
            "invalid_operation_status_update_acknowledgements",
        ],
        Type::Message => {
            ["valid_framework_to_executor_messages", "invalid_framework_to_executor_messages"]
        }
        _ => return,
    };
    counters.count_either(is_valid, names);
}

/// Treats an ACCEPT without tasks or other operations as a DECLINE.
fn counted_as(r#type: Type, call: &Call) -> Type {
    use protocol::v1::offer::operation::Type as OperationType;
    let launches_nothing = |it: &protocol::v1::offer::Operation| {
        it.r#type() == OperationType::Launch
            && it.launch.as_ref().is_none_or(|launch| launch.task_infos.is_empty())
    };
    let declines =
        call.accept.as_ref().is_some_and(|it| it.operations.iter().all(launches_nothing));
    if r#type == Type::Accept && declines { Type::Decline } else { r#type }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(operations: &str, expected: Type) {
        let text = format!(
            r#"{{"type":"ACCEPT","accept":{{"offer_ids":[],"operations":[{operations}]}}}}"#
        );
        let call: Call = protocol::json::from_slice(text.as_bytes()).expect("a call");
        assert_eq!(counted_as(Type::Accept, &call), expected, "{text}");
    }

    #[test]
    fn an_empty_accept_is_counted_as_a_decline() {
        let empty = r#"{"type":"LAUNCH","launch":{"task_infos":[]}}"#;
        let task = r#"{"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"}}"#;
        let launch = format!(r#"{{"type":"LAUNCH","launch":{{"task_infos":[{task}]}}}}"#);
        check("", Type::Decline);
        check(empty, Type::Decline);
        check(&launch, Type::Accept);
        check(&format!("{empty},{launch}"), Type::Accept);
        check(r#"{"type":"RESERVE","reserve":{"resources":[]}}"#, Type::Accept);
    }
}
