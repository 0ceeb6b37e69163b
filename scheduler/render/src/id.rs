//! The ids of tasks and instances, and the labels of reservations, in Marathon's form.

use prost::Message;
use protocol::v1;
use scheduler_core::model::{Path, Uuid};

/// Returns Marathon's id of an instance, such as `prod_web.instance-<uuid>`.
pub fn instance_name(service: &Path, instance: Uuid) -> String {
    format!("{}{instance}", service.task_prefix())
}

/// Encodes the labels of a stateful instance's reservation.
pub fn reservation_labels(framework: &str, service: &Path, instance: Uuid) -> Vec<u8> {
    let labels = [
        ("marathon_framework_id".into(), framework.to_owned()),
        ("marathon_task_id".into(), instance_name(service, instance)),
    ];
    crate::container::labels(&labels.into()).unwrap_or_default().encode_to_vec()
}

/// Encodes the `Volume` of a persistent volume, which a task with that resource sees in its sandbox.
pub fn volume_mount(name: &str) -> Vec<u8> {
    let (mode, container_path) = (v1::volume::Mode::Rw as i32, name.to_owned());
    v1::Volume { mode, container_path, ..v1::Volume::default() }.encode_to_vec()
}

/// Returns the instance of a framework that [`reservation_labels`] encoded.
pub fn reservation_instance(framework: &str, labels: &[u8]) -> Option<Uuid> {
    let decoded = v1::Labels::decode(labels).ok()?;
    let (service, instance) = parse_instance(decoded.labels.last()?.value.as_deref()?)?;
    (reservation_labels(framework, &service, instance) == labels).then_some(instance)
}

/// Parses the service and instance that start a task id or an instance id.
pub fn parse_instance(id: &str) -> Option<(Path, Uuid)> {
    split_id(id).map(|(service, instance, _)| (service, instance))
}

/// Returns the service, the instance and the rest of an id: a container's name, an incarnation, both or nothing. Older
/// versions of Marathon put `marathon-` or nothing before the UUID.
pub(crate) fn split_id(id: &str) -> Option<(Path, Uuid, &str)> {
    let after = |prefix: &str| {
        id.rmatch_indices('.').find_map(|(dot, _)| {
            let rest = id[dot + 1..].strip_prefix(prefix)?;
            let (instance, suffix) = rest.split_once('.').unwrap_or((rest, ""));
            let instance = Uuid::parse(instance)?;
            Some((id[..dot].replace('_', "/").parse().ok()?, instance, suffix))
        })
    };
    ["instance-", "marathon-", ""].into_iter().find_map(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_all_marathon_versions_are_parsed() {
        let uuid = Uuid::new(1, statemachine::Time(2));
        for (prefix, suffix) in [
            ("instance-", "_app.3"),
            ("instance-", ""),
            ("marathon-", "$anon.2"),
            ("", "4"),
            ("", ""),
        ] {
            let id = format!("prod_web.v2.{prefix}{uuid}.{suffix}");
            let expected = (scheduler_core::testing::path("prod/web.v2"), uuid, suffix);
            assert_eq!(split_id(id.trim_end_matches('.')), Some(expected), "{id}");
        }
        for other in ["web", "web.1", &format!("Web.{uuid}"), &uuid.to_string()] {
            assert_eq!(split_id(other), None, "{other}");
        }
    }
}
