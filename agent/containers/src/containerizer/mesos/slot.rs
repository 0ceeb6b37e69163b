//! Decides whether a container may run further indexes of its array, and keeps their CPU time apart.

use std::fs;

use agent_shim::container::spec::Spec;
use agent_shim::progress_file::{ProgressFile, monotonic_now};
use protocol::v1;

use super::Components;
use crate::container::Container;

/// The files of a new sandbox: `stdout` and `stderr`.
const OUTPUT_FILES: usize = 2;

impl Components {
    /// Returns whether the shim alone can set up a further index as this container was set up.
    pub(super) fn allows_slot(&self, container: &Container, spec: &Spec) -> bool {
        container.message.may_be_slot
            && container.parent.is_none()
            && container.command.uris.is_empty()
            && spec.streams.is_none()
            && spec.file_system.as_ref().is_none_or(|it| it.can_move_bind(&spec.directory))
            && self.isolation.allows_slots
            && self.isolation.isolators.iter().all(|it| it.allows_slots())
            && fs::read_dir(&spec.directory).is_ok_and(|files| files.count() == OUTPUT_FILES)
    }

    /// Removes the CPU time of a slot's earlier indexes from its statistics, once one index has it to itself.
    pub(super) fn exclude_earlier_indexes(&self, id: &str, usage: &mut v1::ResourceStatistics) {
        let file = ProgressFile::open(&self.launcher.directory(id)).ok();
        let record = file.and_then(|it| it.read(monotonic_now()));
        let Some(record) = record.filter(|it| it.progress.is_closed) else { return };
        let totals = [&mut usage.cpus_user_time_secs, &mut usage.cpus_system_time_secs];
        for (total, earlier) in totals.into_iter().zip(record.earlier_cpu) {
            *total = total.map(|seconds| (seconds - earlier.as_secs_f64()).max(0.0));
        }
    }
}
