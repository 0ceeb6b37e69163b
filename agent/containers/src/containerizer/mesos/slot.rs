//! Decides whether a container may be a slot, and keeps the CPU time of its indexes apart.

use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::spec::{Spec, Streams};
use agent_shim::progress_file::{ProgressFile, monotonic_now};
use agent_shim::values::Values;
use agent_sys::capabilities::{NET_ADMIN, SYS_ADMIN};
use protocol::v1;

use super::Components;
use crate::container::{Container, LaunchError};

/// Gives the container's own index its value, if the job has values.
pub(super) fn set_value(container: &Container, spec: &mut Spec) -> Result<(), LaunchError> {
    let Some((path, (_, index))) = spec.values.clone().zip(container.message.value) else {
        return Ok(());
    };
    let result = tokio::task::block_in_place(|| Values::open(&path)?.set(spec, index));
    result.map_err(|source| {
        let doing = format!("cannot read the value of index {index}");
        LaunchError::Isolate {
            isolator: "volume/secret",
            source: IsolateError::Io { doing, source },
        }
    })
}

/// Returns whether an index could change the addresses, routes or sysctls of a network namespace that the next one would share.
fn may_configure_network(spec: &Spec) -> bool {
    // Only an image has a read-only `/proc/sys`.
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    spec.network.is_some()
        && (spec.may_hold(NET_ADMIN | SYS_ADMIN) || spec.may_be_root() && !is_image)
}

impl Components {
    /// Returns whether the shim can set up a further index or task as this container was set up.
    pub(super) fn allows_slot(&self, container: &Container, spec: &Spec) -> bool {
        container.parent.is_none()
            && !spec.awaits_owner
            && container.command.uris.is_empty()
            && spec.streams.is_none_or(|streams| streams == Streams::OUTPUT)
            && spec.docker.as_ref().is_none_or(|docker| docker.log_driver.is_none())
            // Further capabilities could change the network namespace or the cgroups.
            && !spec.is_privileged()
            && container.settings.security.cap_add == 0
            && !may_configure_network(spec)
            && spec.file_system.as_ref().is_none_or(|it| it.can_move_bind(&spec.directory))
            && self.isolation.allows_slots
            && self.isolation.isolators.iter().all(|it| it.allows_slots())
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
