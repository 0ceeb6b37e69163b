//! Evicts for memory and PIDs, before the kernel kills or rejects a process of its own choice.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_config::Flags;
use agent_model::exit::LimitedResource;
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_sys::kernel_files;
use task_usage::shortage::{Consumer, Kind, host_victims, reclaimable, victims};
use task_usage::{Budgets, Report, Usage, heaviest, prefix_of_task};

use super::excesses::{self, ExcessMeter};
use super::readings::{Reading, Readings};
use super::seniority::Seniority;
use super::workloads::{Workload, Workloads};

const HOST_RESERVE_BYTES: u64 = 1 << 30;
const HOST_RESERVE_DIVISOR: u64 = 8;
/// Eviction begins when less than this part of a limit is free, or less than the maximum of a large one.
const MARGIN_DIVISOR: u64 = 10;
const MARGIN_MB_MAX: u64 = 256;
/// The fastest consumption that the pauses allow for, per millisecond.
const MB_RATE: u64 = 2;
const PID_RATE: u64 = 5;
const PAUSE_MS: (u64, u64) = (20, excesses::INTERVAL_MIN.as_millis() as u64);
const QUOTA_INTERVAL: Duration = Duration::from_secs(1);
const REMOVAL_TIMEOUT: Duration = Duration::from_millis(500);
const OUTSIDE_SHORTAGE: &str = "the host is short of memory, and no eviction would end that; check the programs outside containers";

pub(super) struct MemoryMonitor {
    cgroups: Arc<Cgroups>,
    workloads: Workloads,
    /// The limit for all containers, until it is set.
    pending_limit: Option<u64>,
    quotas_checked_at: Instant,
    excesses: ExcessMeter,
    seniority: Seniority,
    readings: Readings,
}

/// What is free under the tightest of some limits.
#[derive(Debug, Clone, Copy)]
struct Headroom {
    limit: u64,
    free: u64,
    margin: u64,
}

impl Headroom {
    fn tightest(limits: impl Iterator<Item = (u64, u64)>, margin_max: u64) -> Self {
        let all = limits.map(|(limit, free)| Self {
            limit,
            free,
            margin: margin_max.min(limit / MARGIN_DIVISOR),
        });
        let tightest = all.min_by_key(|it| i128::from(it.free) - i128::from(it.margin));
        tightest.unwrap_or(Self { limit: u64::MAX, free: u64::MAX, margin: 0 })
    }

    fn deficit(self) -> u64 {
        self.margin.saturating_sub(self.free)
    }

    fn spare(self) -> u64 {
        self.free.saturating_sub(self.margin)
    }
}

impl MemoryMonitor {
    pub(super) fn new(config: &Flags, cgroups: Arc<Cgroups>, workloads: Workloads) -> Self {
        let pending_limit = host_memory_mb().and_then(|(total_mb, _)| {
            let total = total_mb << 20;
            let default = HOST_RESERVE_BYTES.min(total / HOST_RESERVE_DIVISOR);
            let limit = total.saturating_sub(config.eviction.host_memory_reserve.unwrap_or(default));
            let error = cgroups.limit_total_memory(limit).err()?;
            tracing::warn!(%error, limit, "cannot limit the memory of all containers (--host-memory-reserve)");
            Some(limit)
        });
        Self {
            cgroups,
            workloads,
            pending_limit,
            quotas_checked_at: Instant::now(),
            excesses: ExcessMeter::default(),
            seniority: Seniority::default(),
            readings: Readings::default(),
        }
    }

    /// Checks once, and returns the pause until the next check.
    pub(super) fn check(&mut self) -> Duration {
        self.pending_limit =
            self.pending_limit.filter(|limit| self.cgroups.limit_total_memory(*limit).is_err());
        let (memory, pids, (agent, budgets)) =
            (self.memory(), self.pids(), self.workloads.budgets());
        let has_quotas = !budgets.memory.is_empty();
        let are_quotas_due = has_quotas && self.quotas_checked_at.elapsed() >= QUOTA_INTERVAL;
        let mut pause_ms = (memory.spare() / MB_RATE).min(pids.spare() / PID_RATE);
        let mut shortage = "";
        if are_quotas_due || memory.deficit() > 0 || pids.deficit() > 0 {
            let all = self.list(&budgets);
            let mut evicted = self.relieve_memory(&all);
            if evicted.is_empty() && memory.deficit() > 0 && self.memory().deficit() > 0 {
                shortage = OUTSIDE_SHORTAGE;
            }
            evicted.extend(self.relieve_pids(&all));
            if are_quotas_due && evicted.is_empty() {
                self.quotas_checked_at = Instant::now();
                evicted = self.enforce_quotas(&all, &agent, &budgets);
            }
            // The leader must not fill again what the victims free.
            self.report_excesses(&budgets);
            self.workloads.await_removal(&evicted, REMOVAL_TIMEOUT);
            // Bounds the cost of a shortage that no workload has caused.
            pause_ms = pause_ms.max(all.len() as u64);
        }
        self.workloads.feed.report(|all| &mut all.memory_shortage, &shortage.to_owned());
        self.report_excesses(&budgets);
        let pause = Duration::from_millis(pause_ms.clamp(PAUSE_MS.0, PAUSE_MS.1));
        if has_quotas {
            return pause.min(QUOTA_INTERVAL);
        }
        self.workloads.feed.report(|all| &mut all.memory, &Report::new());
        pause
    }

    /// Lists the workloads, and updates their readings and the seniority of their services.
    fn list(&mut self, budgets: &Budgets) -> Vec<Workload> {
        let all = self.workloads.list(budgets);
        self.readings.update(&self.cgroups, &all);
        let containers: Vec<_> = all
            .iter()
            .filter_map(|workload| {
                Some((workload.service()?, self.readings.get(&workload.id).cgroup_number?))
            })
            .collect();
        self.seniority.observe(Instant::now(), containers);
        all
    }

    fn report_excesses(&mut self, budgets: &Budgets) {
        if self.excesses.is_due(&self.cgroups) {
            let all = self.list(budgets);
            let report = self.excesses.measure(&self.cgroups, &all, &self.readings);
            self.workloads.feed.report(|all| &mut all.excesses, &report);
        }
    }

    fn memory(&self) -> Headroom {
        let limits =
            self.cgroups.shared_limits(Subsystem::Memory).into_iter().map(|(path, limit)| {
                (limit >> 20, limit.saturating_sub(self.cgroups.used_bytes(&path)) >> 20)
            });
        Headroom::tightest(limits.chain(host_memory_mb()), MARGIN_MB_MAX)
    }

    fn pids(&self) -> Headroom {
        let mut limits = self.cgroups.shared_limits(Subsystem::Pids);
        let threads = files::number(Path::new("/proc/sys/kernel"), "threads-max");
        limits.extend(threads.map(|limit| (self.cgroups.top(Subsystem::Pids), limit)));
        let free =
            limits.into_iter().map(|(path, limit)| (limit, limit.saturating_sub(pids_in(&path))));
        Headroom::tightest(free, u64::MAX)
    }

    fn measure<'a>(&self, workload: &'a Workload) -> Consumer<'a> {
        self.consumer(workload, Reading::of(&self.cgroups, &workload.id))
    }

    fn consumer<'a>(&self, workload: &'a Workload, reading: Reading) -> Consumer<'a> {
        let number = reading.cgroup_number.unwrap_or(u64::MAX);
        Consumer {
            id: &workload.id,
            kind: workload.kind(),
            namespace: prefix_of_task(&workload.name).unwrap_or_default(),
            used: reading.used_mb,
            reserved: workload.reserved("mem"),
            start_order: workload
                .service()
                .map_or(number, |service| self.seniority.start_order(&service, number)),
        }
    }

    fn evict<'a>(
        &mut self,
        all: &'a [Workload],
        victim: &Consumer<'_>,
        shortage: &str,
    ) -> Option<&'a Workload> {
        let Consumer { id, kind, used, reserved: reserved_mb, .. } = *victim;
        let workload = all.iter().find(|workload| workload.id == id)?;
        let cause = if kind == Kind::Job && victim.is_requeueable() {
            format!("{shortage}, and jobs yield to services that grow")
        } else {
            format!("{shortage}, and this task used {used}MB with {reserved_mb}MB reserved")
        };
        let resource = if victim.is_requeueable() {
            LimitedResource::Borrowed
        } else {
            LimitedResource::UnreservedMemory { reserved_mb }
        };
        self.workloads.evict(workload, resource, &cause);
        self.excesses.hold(workload, victim.excess());
        if let Some(service) = workload.service() {
            self.seniority.demote(Instant::now(), service);
        }
        Some(workload)
    }

    fn relieve_memory<'a>(&mut self, all: &'a [Workload]) -> Vec<&'a Workload> {
        let before = self.memory();
        let consumers: Vec<_> = all
            .iter()
            .filter(|_| before.deficit() > 0)
            .map(|workload| self.measure(workload))
            .collect();
        // The heaviest user may have exited meanwhile.
        let chosen = host_victims(&consumers, before.deficit().min(self.memory().deficit()));
        // An agent may offer its margin too, so a requeued job would otherwise return into the same shortage.
        let grown = all.iter().zip(&consumers).filter(|(_, consumer)| consumer.displaces_jobs());
        if chosen.iter().any(|victim| victim.kind == Kind::Job && victim.is_requeueable())
            && let Some((workload, service)) = grown.max_by_key(|(_, service)| service.excess())
        {
            self.excesses.hold(workload, service.excess() + before.margin);
        }
        chosen
            .iter()
            .filter_map(|victim| self.evict(all, victim, "the host ran out of memory"))
            .collect()
    }

    /// A workload without a `pids` resource has an equal share reserved.
    fn relieve_pids<'a>(&self, all: &'a [Workload]) -> Vec<&'a Workload> {
        let pids = self.pids();
        let share = (pids.limit - pids.margin) / all.len().max(1) as u64;
        let users = all.iter().filter(|_| pids.deficit() > 0).map(|workload| {
            let used = pids_in(&self.cgroups.directory(Subsystem::Pids, &workload.id));
            let reserved = share.max(workload.reserved("pids"));
            (used.saturating_sub(reserved), (workload, used, reserved))
        });
        let (users, mut evicted): (Vec<_>, _) = (users.collect(), Vec::new());
        if users.iter().map(|(excess, _)| excess).sum::<u64>() < pids.deficit() {
            return evicted;
        }
        for (workload, used, reserved) in heaviest(users, pids.deficit()) {
            let cause = format!(
                "the host ran out of processes, and this task had {used} with {reserved} reserved"
            );
            self.workloads.evict(workload, LimitedResource::Custom, &cause);
            evicted.push(workload);
        }
        evicted
    }

    fn enforce_quotas<'a>(
        &mut self,
        all: &'a [Workload],
        agent: &str,
        budgets: &Budgets,
    ) -> Vec<&'a Workload> {
        let (mut report, mut evicted) = (Report::new(), Vec::new());
        for (namespace, budget) in &budgets.memory {
            let own = all.iter().filter(|it| it.namespace.as_ref() == Some(namespace));
            let total =
                |all: &[Consumer<'_>]| all.iter().map(|consumer| consumer.used).sum::<u64>();
            let mut consumers: Vec<_> =
                own.clone().map(|it| self.consumer(it, self.readings.get(&it.id))).collect();
            let mut used = total(&consumers);
            if budget.deficit(agent, used) > 0 {
                consumers = own.map(|workload| self.measure(workload)).collect();
                used = total(&consumers);
            }
            // A quota is enforced as far as possible, also if reservations alone exceed it.
            let local = budget.deficit(agent, used).min(reclaimable(&consumers));
            for victim in victims(&consumers, local.max(budget.assigned_deficit(agent, used))) {
                let shortage =
                    format!("namespace '{namespace}' exceeded its quota of mem:{}", budget.quota);
                evicted.extend(self.evict(all, &victim, &shortage));
                // Otherwise the leader could choose another agent for the same shortage.
                consumers.retain(|consumer| consumer.id != victim.id);
                used -= victim.used;
            }
            if used > 0 {
                let jobs = consumers.iter().filter(|consumer| consumer.is_requeueable());
                let requeueable = jobs.map(|job| job.used).reduce(u64::saturating_add);
                report.insert(
                    namespace.clone(),
                    Usage {
                        requeueable,
                        ..Usage::new(used, consumers.iter().map(Consumer::excess))
                    },
                );
            }
        }
        self.workloads.feed.report(|all| &mut all.memory, &report);
        evicted
    }
}

fn pids_in(cgroup: &Path) -> u64 {
    files::number(cgroup, "pids.current").unwrap_or(0)
}

/// Returns the host's memory, and what is available of it and of swap.
fn host_memory_mb() -> Option<(u64, u64)> {
    let text = kernel_files::read("/proc/meminfo").ok()?;
    let field = |name: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(name))?;
        Some(value.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
    };
    Some((field("MemTotal:")?, field("MemAvailable:")? + field("SwapFree:").unwrap_or(0)))
}
