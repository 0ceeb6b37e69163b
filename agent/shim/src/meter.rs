//! Measures the CPU time and peak memory of a job's indexes.
//!
//! A cgroup's own peak includes the page cache, and that of a slot's earlier indexes. The peak is therefore the larger of
//! the largest process, which is exact, and samples of the whole container.

use std::fs::File;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use task_slots::{Accounting, Usage};

use crate::container::spec::Spec;
use crate::counters::{self, number};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The usage of the running index.
pub(crate) struct Meter {
    /// `cpuacct.usage` of cgroups v1, or `cpu.stat` of v2.
    cpu: Option<File>,
    memory: Option<File>,
    cpu_before_us: u64,
    memory_kb: u64,
    sampled_at: Instant,
}

impl Meter {
    /// Call it just before the container starts.
    pub(crate) fn new(spec: &Spec) -> Self {
        let open = |name: &str| counters::open(spec, name);
        let (cpu, memory) =
            (open("cpuacct.usage").or_else(|| open("cpu.stat")), open("memory.stat"));
        let mut meter =
            Self { cpu, memory, cpu_before_us: 0, memory_kb: 0, sampled_at: Instant::now() };
        meter.cpu_before_us = meter.cpu_us();
        meter
    }

    pub(crate) fn next_sample(&self) -> Option<Instant> {
        self.memory.as_ref().map(|_| self.sampled_at + SAMPLE_INTERVAL)
    }

    /// Notes the peak of some reaped processes, and takes a sample if one is due.
    pub(crate) fn observe(&mut self, reaped_kb: u64) {
        self.memory_kb = self.memory_kb.max(reaped_kb);
        if let Some(stat) = &self.memory
            && self.sampled_at.elapsed() >= SAMPLE_INTERVAL
        {
            let read =
                |v1: &str, v2: &str| number(stat, v1).or_else(|| number(stat, v2)).unwrap_or(0);
            let bytes = read("total_rss ", "anon ") + read("total_shmem ", "shmem ");
            (self.memory_kb, self.sampled_at) = (self.memory_kb.max(bytes >> 10), Instant::now());
        }
    }

    /// Returns the numbers of the index that has exited with this wait status, and starts those of the next.
    pub(crate) fn finish(&mut self, status: i32) -> Accounting {
        let total_us = self.cpu_us();
        let cpu_us = total_us.saturating_sub(std::mem::replace(&mut self.cpu_before_us, total_us));
        let usage = Usage { cpu_us, memory_kb: std::mem::take(&mut self.memory_kb) };
        self.sampled_at = Instant::now();
        let code = if libc::WIFEXITED(status) {
            libc::WEXITSTATUS(status)
        } else {
            128 + libc::WTERMSIG(status)
        };
        Accounting { exit_code: u8::try_from(code).ok(), usage: Some(usage), earlier: Vec::new() }
    }

    /// Prefers the cgroup, which also counts the processes that nothing has waited for.
    fn cpu_us(&self) -> u64 {
        let read = |file: &File| {
            number(file, "").map(|ns| ns / 1000).or_else(|| number(file, "usage_usec "))
        };
        let of_children = || cpu_of_children().iter().sum::<Duration>().as_micros() as u64;
        self.cpu.as_ref().and_then(read).unwrap_or_else(of_children)
    }
}

/// Returns the user and system CPU time of all processes that this one has reaped.
pub(crate) fn cpu_of_children() -> [Duration; 2] {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_CHILDREN) else { return Default::default() };
    let times = [usage.user_time(), usage.system_time()];
    times.map(|it| Duration::from_micros(it.num_microseconds() as u64))
}
