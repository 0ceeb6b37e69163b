//! Keeps the workloads of a trial restore from writing to storage that the original cluster may be using.

use statemachine::Time;

use crate::model::State;
use crate::template::{Backing, Medium, Template};

/// Returns whether a rehearsal must not start a template that was defined at a time. A later definition is the operator's choice.
pub(crate) fn is_withheld(state: &State, template: &Template, defined_at: Time) -> bool {
    state.platform.backups.is_rehearsal()
        && state.restored_at.is_none_or(|at| defined_at < at)
        && (template.written_host_paths().next().is_some() || writes_remote_volume(template))
}

/// Any path of a host can be a network filesystem, and so can a volume of a driver, or a local one with a device.
fn writes_remote_volume(template: &Template) -> bool {
    let mut written = template.written_storage();
    written.any(|backing| matches!(backing, Backing::DockerVolume(_, Medium::Remote)))
}
