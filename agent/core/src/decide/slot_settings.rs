//! What a task must have in common with a terminated one to take over its slot.

use agent_model::allocation::Allocation;
use agent_model::launch::ContainerLaunch;
use protocol::v1;
use task_launch::LaunchMessage;

/// What the tasks of one slot have in common: everything but their commands and plain variables.
#[derive(Debug, PartialEq)]
pub(super) struct SlotSettings {
    framework_id: String,
    user: String,
    share: Allocation,
    info: Option<v1::ContainerInfo>,
    message: LaunchMessage,
}

/// A terminated container that a task with the same settings may succeed.
#[derive(Debug)]
pub(super) struct IdleSlot {
    pub(super) container_id: String,
    pub(super) settings: Box<SlotSettings>,
}

impl SlotSettings {
    /// Returns `None` unless the container is a confined command task that holds nothing which its cleanup must release at
    /// once, such as a GPU, a persistent volume or a mounted secret.
    pub(super) fn of(container: &ContainerLaunch) -> Option<Self> {
        let ContainerLaunch { task, parent, user, share, info, message, .. } = container;
        let is_plain =
            |it: &v1::Resource| matches!(&*it.name, "cpus" | "mem" | "disk") && it.disk.is_none();
        let is_eligible = message.is_confined
            && parent.is_none()
            && share.resources.iter().all(is_plain)
            && message.mounts.is_empty()
            && message.secret_mounts.is_empty();
        Some(Self {
            framework_id: task.as_ref().filter(|_| is_eligible)?.framework_id.clone(),
            user: user.clone(),
            share: share.clone(),
            info: info.clone(),
            message: message.clone(),
        })
    }
}
