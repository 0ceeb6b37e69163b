//! The attributes of a shim that its containers inherit. A privileged container can change them from outside.

use agent_sys::{kernel, kernel_files, rlimit};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;
use rustix::process::getpriority_process;

/// `RLIM_NLIMITS`.
const RESOURCES: usize = 16;

/// The attributes at one moment. A shim whose attributes have changed starts no further program.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Inherited {
    limits: [Option<(u64, u64)>; RESOURCES],
    nice: Option<i32>,
    scheduling: (i32, i64),
    cpus: Option<CpuSet>,
    oom_score: Option<String>,
}

impl Inherited {
    /// Reads the attributes of this process.
    pub(crate) fn read() -> Self {
        Self {
            limits: std::array::from_fn(|resource| rlimit::current(resource as u32).ok()),
            nice: getpriority_process(None).ok(),
            scheduling: kernel::scheduling_policies(),
            cpus: sched_getaffinity(Pid::from_raw(0)).ok(),
            oom_score: kernel_files::read("/proc/self/oom_score_adj").ok(),
        }
    }
}

/// Returns the cgroups of this process. A container inherits those of the hierarchies in which it has none.
pub(crate) fn cgroups() -> Option<String> {
    kernel_files::read("/proc/self/cgroup").ok()
}
