//! Gives small services a normal CPU weight, and divides it between the busy ones of a namespace.
//!
//! A service is busy while it has a runnable thread. Its CPU time cannot show that: each of a hundred busy loops gets as
//! little as an idle server uses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_containers::isolators::has_explicit_weight;
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_sys::kernel_files;
use task_usage::load::{NORMAL_MILLICPUS, is_protected, weight};
use task_usage::prefix_of_task;

use super::workloads::{Workload, Workloads};
use crate::runtime::usage::IdleCache;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while no threads compete, and the longest one.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause for each container and thread that a check has read. It keeps the cost near a hundredth of a CPU.
const PAUSE_PER_READ: Duration = Duration::from_millis(5);
/// The number of checks over which a service counts as busy.
const SAMPLES: u32 = 4;

pub(super) struct WeightMonitor {
    cgroups: Arc<Cgroups>,
    workloads: Workloads,
    runtime_dir: PathBuf,
    /// For each busy container, one bit for each recent check that found it runnable.
    histories: BTreeMap<String, u8>,
    /// The weights that it has set.
    weights: IdleCache<u64>,
    checked_at: Option<Instant>,
}

/// A small service.
struct Member<'a> {
    workload: &'a Workload,
    cpu_ns: Option<u64>,
    /// Its weight, if it has not run since that was set.
    idle_weight: Option<u64>,
}

impl WeightMonitor {
    pub(super) fn new(cgroups: Arc<Cgroups>, workloads: Workloads, runtime_dir: PathBuf) -> Self {
        Self {
            cgroups,
            workloads,
            runtime_dir,
            histories: BTreeMap::new(),
            weights: IdleCache::default(),
            checked_at: None,
        }
    }

    /// Checks once, and returns the pause until the next check.
    pub(super) fn check(&mut self) -> Duration {
        // One of them is this thread.
        let is_contended = runnable_threads().is_none_or(|count| count > 2);
        let is_recent = self.checked_at.is_some_and(|time| time.elapsed() < IDLE_INTERVAL);
        if !is_contended && is_recent && self.histories.is_empty() {
            return INTERVAL;
        }
        self.checked_at = Some(Instant::now());
        self.weights.expire(Instant::now());
        let (_, budgets) = self.workloads.budgets();
        let all = self.workloads.list(&budgets);
        let (earlier, mut reads) = (std::mem::take(&mut self.histories), all.len());
        for (namespace, members) in self.groups(&all) {
            let mut samples = 0;
            for member in members.iter().filter(|_| members.len() > 1) {
                let id = &member.workload.id;
                let history = earlier.get(id).copied().unwrap_or(0);
                // A sleeping service takes nothing from the others until it has run.
                let is_asleep = member.idle_weight.is_some() && history.is_multiple_of(2);
                let is_runnable = is_contended
                    && !is_asleep
                    && self.is_runnable(&self.cgroups.directory(Subsystem::Cpu, id), &mut reads);
                let history = ((history << 1) | u8::from(is_runnable)) % (1_u8 << SAMPLES);
                samples += history.count_ones();
                self.histories.extend((history > 0).then(|| (id.clone(), history)));
            }
            let normal = namespace
                .map_or(0, |name| budgets.weights.get(name).copied().unwrap_or(NORMAL_MILLICPUS));
            for Member { workload, cpu_ns, idle_weight } in members {
                let busy = if self.histories.contains_key(&workload.id) {
                    f64::from(samples) / f64::from(SAMPLES)
                } else {
                    1.0
                };
                let wanted = weight(workload.reserved_millicpus(), normal, busy);
                if idle_weight == Some(wanted) {
                    continue;
                }
                match self.cgroups.set_weight(&workload.id, wanted) {
                    Ok(()) => self.weights.insert(&workload.id, cpu_ns, wanted),
                    Err(error) => {
                        tracing::debug!(task = workload.name, %error, "cannot set the CPU weight");
                    }
                }
            }
        }
        PAUSE_PER_READ.saturating_mul(reads as u32).clamp(INTERVAL, IDLE_INTERVAL)
    }

    /// Groups the small services by namespace. `None` has other frameworks' tasks that are only named like services.
    fn groups<'a>(&self, all: &'a [Workload]) -> BTreeMap<Option<&'a str>, Vec<Member<'a>>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for workload in all.iter().filter(|workload| !workload.is_borrower) {
            let reserved = workload.reserved_millicpus();
            if reserved >= NORMAL_MILLICPUS || !is_protected(&workload.name, reserved) {
                continue;
            }
            let cpu_ns = self.cgroups.cpu_ns(&workload.id);
            let idle_weight = self.weights.get(&workload.id, cpu_ns);
            // A launch may not have applied its parameters yet.
            let has_run = cpu_ns.is_some_and(|time| time >= 1_000_000);
            if has_run
                && (idle_weight.is_some() || !has_explicit_weight(&self.runtime_dir, &workload.id))
            {
                let namespace = workload
                    .is_protected()
                    .then(|| prefix_of_task(&workload.name).unwrap_or_default());
                groups.entry(namespace).or_default().push(Member { workload, cpu_ns, idle_weight });
            }
        }
        groups
    }

    /// Returns whether a thread of a cgroup or of its descendants runs, or waits for a CPU.
    fn is_runnable(&self, directory: &Path, reads: &mut usize) -> bool {
        let file = if self.cgroups.is_unified() { "cgroup.threads" } else { "tasks" };
        let threads = std::fs::read_to_string(directory.join(file)).unwrap_or_default();
        let has_own = threads.lines().any(|thread| {
            *reads += 1;
            let stat =
                std::fs::read(format!("/proc/{thread}/task/{thread}/stat")).unwrap_or_default();
            // The state follows the thread's name, which can have any bytes.
            stat.rsplit(|byte| *byte == b')').next().is_some_and(|rest| rest.starts_with(b" R"))
        });
        has_own
            || files::directories(directory)
                .unwrap_or_default()
                .iter()
                .any(|child| self.is_runnable(child, reads))
    }
}

fn runnable_threads() -> Option<u64> {
    let text = kernel_files::read("/proc/loadavg").ok()?;
    text.split_whitespace().nth(3)?.split_once('/')?.0.parse().ok()
}
