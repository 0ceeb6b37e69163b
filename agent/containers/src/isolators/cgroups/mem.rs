//! Isolator `cgroups/mem`: limits memory and reports OOM kills with usage figures.

use std::path::Path;
use std::sync::Arc;

use agent_model::allocation::Allocation;
use agent_model::exit::{Limitation, LimitedResource};
use agent_model::launch::IsolateError;
use agent_shim::cgroups::files::{self, Numbers};
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;
use agent_sys::kernel_files;
use cgroups_rs::memory::MemController;
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::v1;

use super::pressure::Pressure;
use super::{not_set, oom, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

const MEBIBYTE: u64 = 1 << 20;
/// Values from here on mean unlimited: cgroups v1 reports the largest multiple of the page size.
const NO_LIMIT: u64 = i64::MAX as u64 / 2;
/// Minimum memory limit. With less, not even a shell starts.
const LIMIT_MB_MIN: f64 = 32.0;
/// The `oom_score_adj` of the process that the kernel kills first when the host is out of memory. The default is 0.
const OOM_SCORE_MAX: f64 = 1000.0;

#[derive(Debug, Clone)]
pub(crate) struct Memory {
    cgroups: Arc<Cgroups>,
    pressure: Arc<Pressure>,
    /// Whether swap counts as memory.
    limits_swap: bool,
}

impl Memory {
    pub(crate) fn new(cgroups: Arc<Cgroups>, limits_swap: bool) -> Self {
        Self { cgroups, pressure: Arc::default(), limits_swap }
    }

    /// Also limits swap if `is_wanted` and the kernel accounts for it.
    pub(crate) fn limiting_swap_if_possible(self, is_wanted: bool) -> Self {
        let is_possible = self.cgroups.top(Subsystem::Memory).join(self.swap_file()).exists();
        Self { limits_swap: self.limits_swap || is_wanted && is_possible, ..self }
    }

    /// Fails if swap is to be limited but the kernel does not account for it.
    pub(crate) fn check_swap(&self) -> Result<(), String> {
        let file = self.swap_file();
        if self.limits_swap && !self.cgroups.top(Subsystem::Memory).join(file).exists() {
            return Err(format!("swap accounting is disabled in the kernel (no {file})"));
        }
        Ok(())
    }

    fn swap_file(&self) -> &'static str {
        if self.cgroups.is_unified() { "memory.swap.max" } else { "memory.memsw.limit_in_bytes" }
    }

    /// Sets the limits. The hard limit of a running container is never lowered, since that could OOM-kill it at once.
    fn apply(&self, id: &str, directory: &Path, share: &Allocation) -> Result<(), IsolateError> {
        if !self.cgroups.is_unified() {
            self.pressure.count(id, directory);
        }
        let controller = MemController::new(directory.to_owned(), self.cgroups.is_unified());
        let failed = not_set(directory);
        controller.set_soft_limit(soft_limit(share)).map_err(&failed)?;
        let hard = hard_limit(share);
        let current = self.limit(directory);
        if current.is_some_and(|current| hard.is_some_and(|hard| hard <= current)) {
            return Ok(());
        }
        let hard = hard.map_or(-1, |hard| hard as i64);
        // The limit for memory plus swap must never be below the memory limit.
        let is_raised = current.is_some();
        let limit_swap = || {
            let limit = if self.cgroups.is_unified() { hard.min(0) } else { hard };
            controller.set_memswap_limit(limit)
        };
        // The container may have been launched with different flags.
        if is_raised && read_limit(directory, self.swap_file()).is_some() {
            limit_swap().map_err(&failed)?;
        }
        controller.set_limit(hard).map_err(&failed)?;
        if !self.cgroups.is_unified() {
            // Socket buffers are accounted separately, if at all.
            let sockets = directory.join("memory.kmem.tcp.limit_in_bytes");
            let _ = kernel_files::write(sockets, &hard.to_string());
        }
        if self.limits_swap && !is_raised && hard >= 0 {
            limit_swap().map_err(&failed)?;
        }
        Ok(())
    }

    /// Returns whether the container has a memory limit.
    pub(super) fn limits(&self, container_id: &str) -> bool {
        let place = self.cgroups.limiting(Subsystem::Memory, container_id);
        place.is_some_and(|directory| self.limit(&directory).is_some())
    }

    /// Returns the current hard limit in bytes, or `None` if unlimited.
    fn limit(&self, directory: &Path) -> Option<u64> {
        let file = if self.cgroups.is_unified() { "memory.max" } else { "memory.limit_in_bytes" };
        read_limit(directory, file)
    }

    fn limitation(&self, directory: &Path) -> Limitation {
        let used =
            if self.cgroups.is_unified() { "memory.peak" } else { "memory.max_usage_in_bytes" };
        let limit_mb = self.limit(directory).unwrap_or_default() / MEBIBYTE;
        let used_mb = files::number(directory, used).map(|used| used.div_ceil(MEBIBYTE));
        let used = used_mb.map_or("unknown".to_owned(), |used| format!("{used}MB"));
        let message =
            format!("Memory limit exceeded: Requested: {limit_mb}MB Maximum Used: {used}");
        Limitation { resource: LimitedResource::Memory { limit_mb }, message }
    }
}

impl Isolator for Memory {
    fn name(&self) -> &'static str {
        "cgroups/mem"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.oom_score = spec.oom_score.or(oom_score(&container.share, || {
            self.cgroups.shared_limits(Subsystem::Memory).iter().map(|(_, limit)| *limit).min()
        }));
        match prepare(&self.cgroups, Subsystem::Memory, container, spec)? {
            Some(directory) => self.apply(&container.id, &directory, &container.share),
            None => Ok(()),
        }
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let directory = self.cgroups.directory(Subsystem::Memory, container_id);
        let created = self.cgroups.make(Subsystem::Memory, container_id);
        created.map_err(super::failed(&directory))?;
        self.apply(container_id, &directory, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        match self.cgroups.resizable(Subsystem::Memory, container_id) {
            Some(directory) => self.apply(container_id, &directory, share),
            None => Ok(()),
        }
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        let directory = self.cgroups.limiting(Subsystem::Memory, container_id)?;
        let this = self.clone();
        let watched = async move {
            oom::killed(&directory, this.cgroups.is_unified()).await;
            this.limitation(&directory)
        };
        Some(watched.boxed())
    }

    fn exceeded_limit(&self, container_id: &str) -> Option<Limitation> {
        let directory = self.cgroups.limiting(Subsystem::Memory, container_id)?;
        oom::has_killed(&directory, self.cgroups.is_unified()).then(|| self.limitation(&directory))
    }

    fn explain_lost_process(&self, container_id: &str) -> Option<String> {
        let directory = self.cgroups.own(Subsystem::Memory, container_id)?;
        let file =
            if self.cgroups.is_unified() { "memory.events.local" } else { "memory.oom_control" };
        let is_victim = Numbers::read(&directory, file)?.get("oom_kill")? > 0;
        (is_victim && self.exceeded_limit(container_id).is_none())
            .then(|| "a process was OOM-killed because the host ran out of memory".to_owned())
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let Some(directory) = self.cgroups.own(Subsystem::Memory, container_id) else { return };
        statistics.mem_limit_bytes = self.limit(&directory);
        if self.cgroups.is_unified() {
            read_unified(&directory, statistics);
        } else {
            read_v1(&directory, statistics);
            self.pressure.read(container_id, statistics);
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.pressure.forget(container_id);
        Ok(())
    }
}

/// Reads a limit in bytes, or `None` if unlimited.
fn read_limit(directory: &Path, file: &str) -> Option<u64> {
    files::number(directory, file).filter(|limit| *limit < NO_LIMIT)
}

fn read_v1(directory: &Path, statistics: &mut v1::ResourceStatistics) {
    let number = |file| files::number(directory, file);
    statistics.mem_total_bytes = number("memory.usage_in_bytes");
    statistics.mem_total_memsw_bytes = number("memory.memsw.usage_in_bytes");
    statistics.mem_kmem_usage_bytes = number("memory.kmem.usage_in_bytes");
    statistics.mem_kmem_tcp_usage_bytes = number("memory.kmem.tcp.usage_in_bytes");
    // Newer kernels do not store a soft limit.
    let soft = read_limit(directory, "memory.soft_limit_in_bytes");
    statistics.mem_soft_limit_bytes = soft.or(statistics.mem_soft_limit_bytes);
    let Some(stat) = Numbers::read(directory, "memory.stat") else { return };
    let cache = stat.get("total_cache");
    let rss = stat.get("total_rss");
    statistics.mem_cache_bytes = cache;
    statistics.mem_file_bytes = cache;
    statistics.mem_rss_bytes = rss.or(statistics.mem_rss_bytes);
    statistics.mem_anon_bytes = rss;
    statistics.mem_mapped_file_bytes = stat.get("total_mapped_file");
    statistics.mem_swap_bytes = stat.get("total_swap");
    statistics.mem_unevictable_bytes = stat.get("total_unevictable");
}

fn read_unified(directory: &Path, statistics: &mut v1::ResourceStatistics) {
    let number = |file| files::number(directory, file);
    statistics.mem_total_bytes = number("memory.current");
    statistics.mem_swap_bytes = number("memory.swap.current");
    statistics.mem_total_memsw_bytes =
        statistics.mem_total_bytes.map(|memory| memory + statistics.mem_swap_bytes.unwrap_or(0));
    statistics.mem_soft_limit_bytes = number("memory.low");
    let Some(stat) = Numbers::read(directory, "memory.stat") else { return };
    statistics.mem_kmem_usage_bytes = stat.get("kernel");
    statistics.mem_kmem_tcp_usage_bytes = stat.get("sock");
    statistics.mem_cache_bytes = stat.get("file");
    statistics.mem_file_bytes = stat.get("file");
    statistics.mem_anon_bytes = stat.get("anon");
    statistics.mem_rss_bytes = stat.get("anon").or(statistics.mem_rss_bytes);
    statistics.mem_mapped_file_bytes = stat.get("file_mapped");
    statistics.mem_unevictable_bytes = stat.get("unevictable");
}

fn bytes(megabytes: f64) -> i64 {
    (megabytes.max(LIMIT_MB_MIN) * MEBIBYTE as f64) as i64
}

/// Returns the amount below which the container's memory is reclaimed last.
fn soft_limit(share: &Allocation) -> i64 {
    bytes(share.mem())
}

/// Returns the hard limit in bytes, or `None` if unlimited.
fn hard_limit(share: &Allocation) -> Option<u64> {
    let limit = share.limits.mem.unwrap_or_else(|| share.mem());
    limit.is_finite().then(|| bytes(limit) as u64)
}

/// Returns the OOM score of a container whose limit exceeds its request. It is killed before other containers, and the
/// smaller its request, the sooner. The kernel scales the score by the limit that is reached, so with the `shared_limit`
/// of all containers it ranks processes by their memory above the request.
fn oom_score(share: &Allocation, shared_limit: impl FnOnce() -> Option<u64>) -> Option<i32> {
    share.limits.mem.filter(|limit| *limit > share.mem())?;
    let pages = nix::unistd::sysconf(nix::unistd::SysconfVar::_PHYS_PAGES).ok().flatten()?;
    let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten()?;
    let total_mb = (pages as u64 * page as u64).min(shared_limit().unwrap_or(u64::MAX)) as f64
        / MEBIBYTE as f64;
    Some(score(share.mem(), total_mb))
}

fn score(requested_mb: f64, total_mb: f64) -> i32 {
    let share = OOM_SCORE_MAX * (1.0 - requested_mb / total_mb);
    // Above containers that stay within their requests, and below the maximum.
    share.clamp(2.0, OOM_SCORE_MAX - 1.0) as i32
}

#[cfg(test)]
mod tests {
    use agent_model::allocation::Limits;

    use super::*;

    fn check(mem: f64, limit: Option<f64>, soft_mb: u64, hard_mb: Option<u64>) {
        let share = Allocation {
            resources: vec![v1::Resource::scalar("mem", mem)],
            limits: Limits { cpus: None, mem: limit },
            unreserved: 0,
        };
        assert_eq!(soft_limit(&share), (soft_mb * MEBIBYTE) as i64);
        assert_eq!(hard_limit(&share), hard_mb.map(|limit| limit * MEBIBYTE));
    }

    #[test]
    fn the_limit_defaults_to_the_request() {
        check(64.0, None, 64, Some(64));
        check(64.0, Some(128.0), 64, Some(128));
        check(64.0, Some(f64::INFINITY), 64, None);
        check(1.0, None, 32, Some(32));
        check(0.0, Some(1.0), 32, Some(32));
    }

    #[test]
    fn burstable_containers_have_higher_oom_scores() {
        assert_eq!(score(500.0, 1000.0), 500);
        assert_eq!((score(1000.0, 1000.0), score(0.0, 1000.0)), (2, 999));
        assert_eq!(
            oom_score(&Allocation::default(), || None),
            None,
            "its limit equals its request"
        );
    }
}
