//! Marks a task with what its agent must enforce: the principal for `run_tasks`, and the confinement of a namespace.

use platform_state::namespaces::principal_of;
use prost::Message;
use protocol::v1;
use scheduler_core::model::Spec;

/// The label with the principal that an agent's ACLs apply to, because the scheduler's framework has none.
const PRINCIPAL_LABEL: &str = "mesolith.principal";
/// Requests Docker's isolation. An agent that cannot provide it rejects this profile.
const CONFINED: v1::SeccompInfo = v1::SeccompInfo { profile_name: None, unconfined: Some(false) };

/// Marks the tasks of a definition. `prefix` is the start of its name, which is a confined definition's namespace.
pub(crate) fn add(
    tasks: &mut [v1::TaskInfo],
    spec: &Spec,
    prefix: Option<&str>,
    author: Option<&str>,
) {
    let namespace = prefix.filter(|_| spec.is_confined);
    let principal = namespace.map(principal_of).or_else(|| author.map(str::to_owned));
    for task in tasks {
        if let Some(own) = &mut task.labels {
            own.labels.retain(|it| it.key != PRINCIPAL_LABEL);
        }
        if principal.is_some() {
            let label = v1::Label { key: PRINCIPAL_LABEL.into(), value: principal.clone() };
            task.labels.get_or_insert_default().labels.push(label);
        }
        if let Some(container) = task.container.as_mut().filter(|_| spec.is_confined) {
            container.linux_info.get_or_insert_default().seccomp = Some(CONFINED);
        }
    }
}

/// Returns whether an encoded task of the built-in scheduler is confined to its namespace.
pub fn is_confined(payload: &[u8]) -> bool {
    let task = v1::TaskInfo::decode(payload).unwrap_or_default();
    let start = principal_of("");
    let mut labels = task.labels.iter().flat_map(|it| &it.labels);
    labels.any(|it| it.key == PRINCIPAL_LABEL && it.value().starts_with(&start))
        && task.container.and_then(|it| it.linux_info?.seccomp) == Some(CONFINED)
}
