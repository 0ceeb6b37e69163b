//! Validates scheduler calls.

use protocol::v1::offer::Operation;
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::{Accept, Type};

/// Maximum number of tasks and operations in one ACCEPT, each of which gets its own update. Mesos has no limit.
const ACCEPTED_MAX: usize = 10_000;

/// Checks that a call has the fields that its type requires.
pub(crate) fn scheduler_call(call: &Call) -> Result<Type, String> {
    let Some(r#type) = call.r#type.and_then(|number| Type::try_from(number).ok()) else {
        return Err(missing("type"));
    };
    if let Some(part) = absent_part(call, r#type) {
        return Err(missing(part));
    }
    if let (Type::Subscribe, Some(subscribe)) = (r#type, &call.subscribe) {
        // An empty id counts as none.
        let ids = [&call.framework_id, &subscribe.framework_info.id];
        let [outer, inner] = ids.map(|id| id.as_ref().map_or("", |id| id.value.as_str()));
        if outer != inner {
            return Err("'framework_id' differs from 'subscribe.framework_info.id'".to_owned());
        }
    } else if call.framework_id.is_none() {
        return Err(missing("framework_id"));
    }
    if let (Type::UpdateFramework, Some(update)) = (r#type, &call.update_framework)
        && call.framework_id != update.framework_info.id
    {
        return Err("'framework_id' differs from 'update_framework.framework_info.id'".to_owned());
    }
    if let (Type::Accept, Some(accept)) = (r#type, &call.accept) {
        check_count(accept)?;
    }
    if let (Type::Acknowledge, Some(acknowledge)) = (r#type, &call.acknowledge) {
        check_uuid(&acknowledge.uuid)?;
    }
    if let (Type::AcknowledgeOperationStatus, Some(acknowledge)) =
        (r#type, &call.acknowledge_operation_status)
    {
        check_uuid(&acknowledge.uuid)?;
    }
    super::size::scheduler_call(call)?;
    Ok(r#type)
}

/// Returns the required field that the call lacks.
fn absent_part(call: &Call, r#type: Type) -> Option<&'static str> {
    let (present, name) = match r#type {
        Type::Unknown | Type::Teardown | Type::Revive | Type::Suppress => return None,
        Type::Subscribe => (call.subscribe.is_some(), "subscribe"),
        Type::Accept => (call.accept.is_some(), "accept"),
        Type::Decline => (call.decline.is_some(), "decline"),
        Type::AcceptInverseOffers => {
            (call.accept_inverse_offers.is_some(), "accept_inverse_offers")
        }
        Type::DeclineInverseOffers => {
            (call.decline_inverse_offers.is_some(), "decline_inverse_offers")
        }
        Type::Kill => (call.kill.is_some(), "kill"),
        Type::Shutdown => (call.shutdown.is_some(), "shutdown"),
        Type::Acknowledge => (call.acknowledge.is_some(), "acknowledge"),
        Type::AcknowledgeOperationStatus => {
            (call.acknowledge_operation_status.is_some(), "acknowledge_operation_status")
        }
        Type::Reconcile => (call.reconcile.is_some(), "reconcile"),
        Type::ReconcileOperations => (call.reconcile_operations.is_some(), "reconcile_operations"),
        Type::Message => (call.message.is_some(), "message"),
        Type::Request => (call.request.is_some(), "request"),
        Type::UpdateFramework => (call.update_framework.is_some(), "update_framework"),
    };
    (!present).then_some(name)
}

fn check_count(accept: &Accept) -> Result<(), String> {
    let tasks = |operation: &Operation| {
        let alone = operation.launch.as_ref().map_or(0, |launch| launch.task_infos.len());
        let group = operation.launch_group.as_ref();
        alone + group.map_or(0, |group| group.task_group.tasks.len())
    };
    let count = accept.operations.len() + accept.operations.iter().map(tasks).sum::<usize>();
    if count <= ACCEPTED_MAX {
        return Ok(());
    }
    Err(format!("{count} tasks and operations exceed the limit of {ACCEPTED_MAX} per ACCEPT"))
}

/// Checks that a uuid has 16 bytes and a version from 1 to 5.
fn check_uuid(uuid: &[u8]) -> Result<(), String> {
    match uuid {
        [_, _, _, _, _, _, version, ..]
            if uuid.len() == 16 && (1..=5).contains(&(version >> 4)) =>
        {
            Ok(())
        }
        _ => Err("Not a valid UUID".to_owned()),
    }
}

fn missing(part: &str) -> String {
    format!("Expecting '{part}' to be present")
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::json;

    fn check(text: &str, expected: Result<Type, &str>) {
        let call: Call = json::from_slice(text.as_bytes()).expect("a call");
        assert_eq!(scheduler_call(&call), expected.map_err(str::to_owned), "{text}");
    }

    #[test]
    fn calls_require_their_type_field_and_a_framework_id() {
        for r#type in (0..).map_while(|number| Type::try_from(number).ok()) {
            let name = r#type.as_str_name();
            let part = name.to_lowercase();
            let alone = format!(r#"{{"type":"{name}","framework_id":{{"value":"f"}}}}"#);
            let needs_none =
                matches!(r#type, Type::Unknown | Type::Teardown | Type::Revive | Type::Suppress);
            let missing = format!("Expecting '{part}' to be present");
            check(&alone, if needs_none { Ok(r#type) } else { Err(&missing) });
            if needs_none {
                let nameless = format!(r#"{{"type":"{name}"}}"#);
                check(&nameless, Err("Expecting 'framework_id' to be present"));
            }
        }
        let complete =
            r#"{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"n"}}}"#;
        check(complete, Ok(Type::Subscribe));
        let nameless = r#"{"type":"DECLINE","decline":{"offer_ids":[]}}"#;
        check(nameless, Err("Expecting 'framework_id' to be present"));
    }

    #[test]
    fn an_accept_is_limited_in_size() {
        let count = |tasks: usize| {
            let task = r#"{"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"}}"#;
            let tasks = vec![task; tasks].join(",");
            let launch = format!(r#"{{"type":"LAUNCH","launch":{{"task_infos":[{tasks}]}}}}"#);
            format!(
                r#"{{"type":"ACCEPT","framework_id":{{"value":"f"}},
                    "accept":{{"offer_ids":[],"operations":[{launch}]}}}}"#
            )
        };
        check(&count(ACCEPTED_MAX - 1), Ok(Type::Accept));
        let error = "10001 tasks and operations exceed the limit of 10000 per ACCEPT";
        check(&count(ACCEPTED_MAX), Err(error));
    }

    #[test]
    fn a_subscription_names_one_framework() {
        let differs = Err("'framework_id' differs from 'subscribe.framework_info.id'");
        let id = |name: &str| format!(r#","{name}":{{"value":"f"}}"#);
        for (outer, inner, expected) in [
            (String::new(), String::new(), Ok(Type::Subscribe)),
            (id("framework_id"), id("id"), Ok(Type::Subscribe)),
            (id("framework_id"), String::new(), differs),
            (String::new(), id("id"), differs),
            (String::new(), id("id").replace("\"f\"", "\"\""), Ok(Type::Subscribe)),
            (id("framework_id").replace("\"f\"", "\"\""), String::new(), Ok(Type::Subscribe)),
            (id("framework_id").replace("\"f\"", "\"g\""), id("id"), differs),
        ] {
            let text = format!(
                r#"{{"type":"SUBSCRIBE"{outer},
                    "subscribe":{{"framework_info":{{"user":"u","name":"n"{inner}}}}}}}"#
            );
            check(&text, expected);
        }
    }

    #[test]
    fn malformed_calls_are_rejected() {
        check("{}", Err("Expecting 'type' to be present"));
        check(r#"{"type":"NONSENSE"}"#, Err("Expecting 'type' to be present"));
        check(r#"{"type":"UNKNOWN","framework_id":{"value":"f"}}"#, Ok(Type::Unknown));
        check(r#"{"type":"SUBSCRIBE"}"#, Err("Expecting 'subscribe' to be present"));
        check(r#"{"type":"ACCEPT"}"#, Err("Expecting 'accept' to be present"));
        check(r#"{"type":"REVIVE"}"#, Err("Expecting 'framework_id' to be present"));
        check(r#"{"type":"REVIVE","framework_id":{"value":"f"}}"#, Ok(Type::Revive));
        check(
            r#"{"type":"SUBSCRIBE","framework_id":{"value":"f"},
                "subscribe":{"framework_info":{"user":"u","name":"n"}}}"#,
            Err("'framework_id' differs from 'subscribe.framework_info.id'"),
        );
        check(
            r#"{"type":"ACKNOWLEDGE","framework_id":{"value":"f"},"acknowledge":
                {"agent_id":{"value":"a"},"task_id":{"value":"t"},"uuid":"aGk="}}"#,
            Err("Not a valid UUID"),
        );
        // A uuid's version must be from 1 to 5.
        for (uuid, valid) in [
            ("AAAAAAAAAAAAAAAAAAAAAA==", false),
            ("/////////////////////w==", false),
            ("7hfX7eLnTiCJIcyvkhQCqg==", true),
        ] {
            let text = format!(
                r#"{{"type":"ACKNOWLEDGE","framework_id":{{"value":"f"}},"acknowledge":
                    {{"agent_id":{{"value":"a"}},"task_id":{{"value":"t"}},"uuid":"{uuid}"}}}}"#
            );
            check(&text, if valid { Ok(Type::Acknowledge) } else { Err("Not a valid UUID") });
        }
    }
}
