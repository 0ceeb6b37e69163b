//! Isolators `posix/cpu` and `posix/mem`: report CPU time and memory from `/proc` without limiting them.

use std::path::PathBuf;

use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::process;
use protocol::v1;

use crate::isolators::Isolator;

/// Measures the resource usage of a container's processes.
#[derive(Debug)]
pub(crate) struct ProcessUsage {
    ticks_per_second: f64,
    page_bytes: u64,
    runtime_dir: PathBuf,
}

impl ProcessUsage {
    pub(crate) fn new(runtime_dir: PathBuf) -> Self {
        use nix::unistd::{SysconfVar, sysconf};
        let read = |variable, default| sysconf(variable).ok().flatten().unwrap_or(default);
        Self {
            ticks_per_second: read(SysconfVar::CLK_TCK, 100) as f64,
            page_bytes: read(SysconfVar::PAGE_SIZE, 4096) as u64,
            runtime_dir,
        }
    }
}

impl Isolator for ProcessUsage {
    fn name(&self) -> &'static str {
        "posix/cpu,posix/mem"
    }

    /// The first process is the shim. The CPU time of its reaped children counts, but not its own memory, nor the CPU time
    /// of the containers that it ran before.
    fn usage(&self, id: &str, processes: &[i32], statistics: &mut v1::ResourceStatistics) {
        if processes.is_empty() {
            return;
        }
        let (mut user, mut system, mut pages, mut threads, mut count) = (0_u64, 0_u64, 0, 0, 0);
        for (index, stat) in processes.iter().filter_map(|pid| process::stat(*pid)).enumerate() {
            user += stat.user_ticks;
            system += stat.system_ticks;
            if index > 0 {
                pages += stat.resident_pages;
                threads += stat.threads;
                count += 1;
            }
        }
        let earlier = RuntimeDirectory(self.runtime_dir.join(id)).earlier_ticks();
        let (user, system) = (user.saturating_sub(earlier.0), system.saturating_sub(earlier.1));
        statistics.processes = Some(count);
        statistics.threads = Some(threads);
        statistics.cpus_user_time_secs = Some(user as f64 / self.ticks_per_second);
        statistics.cpus_system_time_secs = Some(system as f64 / self.ticks_per_second);
        statistics.mem_rss_bytes = Some(pages * self.page_bytes);
    }
}

#[cfg(test)]
mod tests {
    use agent_model::allocation::scalar;

    use super::*;

    #[test]
    fn a_running_process_uses_memory() {
        let mut statistics = v1::ResourceStatistics::default();
        let own_pid = std::process::id() as i32;
        ProcessUsage::new(PathBuf::new()).usage("c", &[1, own_pid], &mut statistics);
        assert_eq!(statistics.processes, Some(1));
        assert!(statistics.threads.is_some_and(|threads| threads > 0));
        assert!(statistics.mem_rss_bytes.is_some_and(|bytes| bytes > 0));
    }

    #[test]
    fn scalars_add_in_thousandths() {
        let cpus = |value| v1::Resource {
            name: "cpus".to_owned(),
            scalar: Some(v1::value::Scalar { value }),
            ..Default::default()
        };
        assert!((scalar(&[cpus(0.1), cpus(0.2)], "cpus") - 0.3).abs() < f64::EPSILON);
        assert_eq!(scalar(&[cpus(0.1)], "mem").to_string(), "0");
    }
}
