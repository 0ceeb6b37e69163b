//! What agents measure of services, and the rule by which small services share a normal CPU weight.

use std::collections::BTreeMap;

/// The CPU weight of a service that declares nothing, in thousandths of a CPU. Docker gives every container as much.
pub const NORMAL_MILLICPUS: u64 = 1000;
/// What a Compose container reserves if it declares nothing.
const UNDECLARED_MILLICPUS: u64 = 5;

/// Amounts of CPU and memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Use {
    /// Thousandths of a CPU, as the mean of about ten seconds.
    pub millicpus: u64,
    /// Includes swap, but no caches.
    pub memory_mb: u64,
}

/// What the instances of services use on one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// By the id of the executor. An instance appears once it has been sampled twice.
    pub instances: BTreeMap<String, Use>,
}

/// What the [protected](is_protected) tasks on one agent use above their reservations, by service or job.
pub type Excesses = BTreeMap<String, Use>;

/// Returns whether a task or executor belongs to a service, or to a job that declares nothing, such as `compose run`.
pub fn is_protected(id: &str, reserved_millicpus: u64) -> bool {
    crate::names::uuid_of(id).is_some()
        || reserved_millicpus == UNDECLARED_MILLICPUS && crate::is_job_task(id)
}

/// Returns the weight of a protected task, in thousandths of a CPU. Its reservation is raised to `normal`, and the
/// `busy` tasks of a namespace share one such raise, so that more of them weigh no more.
pub fn weight(reserved: u64, normal: u64, busy: f64) -> u64 {
    reserved + (normal.saturating_sub(reserved) as f64 / busy.max(1.0)) as u64
}
