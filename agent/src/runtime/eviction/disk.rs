//! Evicts for disk space. It deletes only logs and the sandboxes of terminated containers: a volume or a kept layer is closed to
//! writers instead, and the results of jobs stop their owner's jobs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_model::exit::LimitedResource;
use nix::sys::statvfs::statvfs;
use task_slots::{Assignment, Next};
use task_usage::{Budgets, Report, Usage, heaviest, is_job_task, prefix_of_task};

use super::disk_scan::{DiskUser, Inventory, Kind, Sandboxes, name_of};
use super::results;
use super::workloads::{Workload, Workloads};
use crate::runtime::logs;

const RESERVE_BYTES: u64 = 2 << 30;
const RESERVE_DIVISOR: u64 = 10;
/// A user with a smaller part of the reserve as its excess is not the cause of the host's shortage.
const EXCESS_MIN_DIVISOR: u64 = 16;
/// With less than this part of the reserve free, results weigh by their size instead of their growth.
const LAST_RESORT_DIVISOR: u64 = 4;
/// With less than this part of the reserve free, writers are stopped even if other files began the shortage.
const CRITICAL_DIVISOR: u64 = 2;
/// The pauses allow for a writer of a megabyte per millisecond.
const PAUSE_MS: (u64, u64) = (250, 5000);
const QUOTA_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between scans while the free space and the budgets stay the same.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// While the host has space, scans are spaced by this multiple of their duration.
const SCAN_SPACING: u32 = 20;
/// Under a quota, data weighs by its growth in the last one or two of these periods.
const GROWTH_PERIOD: Duration = Duration::from_secs(60);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const HOST_SHORTAGE: &str = "the host ran out of disk space";

/// Returns the free space that eviction maintains, or 0 if it is disabled.
pub(crate) fn reserve_bytes(config: &Flags) -> u64 {
    let flags = &config.options.eviction;
    let size = space(&config.work_dir).filter(|_| flags.is_enabled());
    size.map_or(0, |(size, _)| {
        flags.host_disk_reserve.unwrap_or(RESERVE_BYTES.min(size / RESERVE_DIVISOR))
    })
}

/// Returns the size and the free bytes of a disk. Each free inode stands for its share of the size at most.
fn space(directory: &Path) -> Option<(u64, u64)> {
    let disk = statvfs(directory).ok().filter(|disk| disk.blocks() > 0)?;
    let [size, free] =
        [disk.blocks(), disk.blocks_available()].map(|it| it.saturating_mul(disk.fragment_size()));
    let is_scarce = disk.files_available() < disk.files() / RESERVE_DIVISOR;
    Some((
        size,
        if is_scarce { free.min(size / disk.files() * disk.files_available()) } else { free },
    ))
}

/// Returns whether [`space`] is limited by the free inodes, so that its amounts differ from those of `df`.
fn lacks_inodes(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|disk| {
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        disk.files_available() < disk.files() / RESERVE_DIVISOR
            && space(directory).is_some_and(|(_, usable)| usable < free / 2)
    })
}

fn is_new(directory: &Path) -> bool {
    let created = directory.metadata().and_then(|it| it.created());
    created.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < GROWTH_PERIOD))
}

pub(super) struct DiskMonitor {
    workloads: Workloads,
    inventory: Inventory,
    reserve_mb: u64,
    /// The megabytes of each [`DiskUser::data`] before the host's shortage.
    baselines: BTreeMap<PathBuf, u64>,
    /// When the current period of each of them began, and its megabytes at the start of the previous one and of this one.
    periods: BTreeMap<PathBuf, (Instant, u64, u64)>,
    last: Option<LastScan>,
    /// The megabytes of files that belong to no task or volume, if those use most of the disk.
    outside_mb: Option<u64>,
}

struct LastScan {
    ended_at: Instant,
    duration: Duration,
    free_mb: u64,
    budgets: Budgets,
    was_short: bool,
    full_results: BTreeMap<String, String>,
}

/// What one scan has decided.
#[derive(Default)]
struct Relief<'a> {
    evicted: Vec<&'a Workload>,
    deleted: Vec<&'a Path>,
    /// The tasks that must start no further index.
    slots: Vec<&'a Workload>,
    full_volumes: BTreeMap<PathBuf, String>,
    full_results: BTreeMap<String, String>,
    is_needed: bool,
}

impl DiskMonitor {
    pub(super) fn new(config: &Flags, workloads: Workloads) -> Self {
        let (inventory, reserve_mb) = (Inventory::new(config), reserve_bytes(config) >> 20);
        Self {
            workloads,
            inventory,
            reserve_mb,
            baselines: BTreeMap::new(),
            periods: BTreeMap::new(),
            last: None,
            outside_mb: None,
        }
    }

    fn free_mb(&self) -> u64 {
        space(&self.inventory.work_dir).map_or(u64::MAX, |(_, free)| free >> 20)
    }

    /// Checks once, and returns the pause until the next check.
    pub(super) fn check(&mut self) -> Duration {
        let (free_mb, (agent, budgets)) = (self.free_mb(), self.workloads.budgets());
        let spare_mb = free_mb.saturating_sub(2 * self.reserve_mb);
        let pause = Duration::from_millis(spare_mb.clamp(PAUSE_MS.0, PAUSE_MS.1));
        self.workloads.containerizer.disk_gate().set_budgets(&budgets);
        if spare_mb > 0 {
            self.workloads.feed.report(|all| &mut all.disk_shortage, &String::new());
        }
        if spare_mb > 0 && budgets.disk.is_empty() {
            self.workloads.containerizer.disk_gate().set_full_results(BTreeMap::new());
            (self.last, self.baselines) = (None, BTreeMap::new());
            self.inventory.host_paths.clear();
            self.workloads.containerizer.set_full_volumes(BTreeMap::new());
            self.workloads.feed.report(|all| &mut all.disk, &Report::new());
            return pause;
        }
        let is_due = self.last.as_ref().is_none_or(|last| {
            let has_changed = last.was_short || last.free_mb != free_mb || last.budgets != budgets;
            let spacing =
                if free_mb < self.reserve_mb.min(last.free_mb) { 1 } else { SCAN_SPACING };
            let age = last.ended_at.elapsed();
            age >= last.duration * spacing && (has_changed || age >= IDLE_INTERVAL)
        });
        if is_due {
            let began = Instant::now();
            let users = self.inventory.scan(&mut self.workloads, &budgets, spare_mb == 0);
            let (duration, ended_at, mut relief) =
                (began.elapsed(), Instant::now(), Relief::default());
            if spare_mb == 0 {
                self.warn(&users);
            }
            self.enforce_quotas(&users, (&agent, &budgets), &mut relief);
            self.relieve_host(&users, free_mb, &mut relief);
            self.stop_largest_results(&users, &mut relief);
            self.inventory.note_deleted(&relief.deleted);
            self.workloads.containerizer.set_full_volumes(relief.full_volumes);
            for (owner, cause) in &relief.full_results {
                if self.last.as_ref().and_then(|last| last.full_results.get(owner)) != Some(cause) {
                    tracing::warn!(owner, "rejecting further tasks of jobs: {cause}");
                }
            }
            self.workloads.containerizer.disk_gate().set_full_results(relief.full_results.clone());
            self.close_slots(&relief.slots);
            self.workloads.await_removal(&relief.evicted, REMOVAL_TIMEOUT);
            self.last = Some(LastScan {
                ended_at,
                duration,
                free_mb,
                budgets,
                was_short: relief.is_needed,
                full_results: relief.full_results,
            });
        }
        pause.min(QUOTA_INTERVAL)
    }

    /// Reports that the disk is almost full, and what fills it.
    fn warn(&mut self, users: &[DiskUser]) {
        let own = users.iter().map(|user| user.bytes).fold(0, u64::saturating_add);
        let used =
            space(&self.inventory.work_dir).map_or(0, |(size, free)| size.saturating_sub(free));
        self.outside_mb = (used / 2 > own).then(|| (used - own) >> 20);
        let owner = if self.outside_mb.is_some() {
            "files outside tasks and volumes"
        } else {
            "tasks and volumes"
        };
        let cause = if lacks_inodes(&self.inventory.work_dir) {
            format!(
                "the work directory's disk is almost out of inodes, and {owner} use most of them"
            )
        } else {
            format!(
                "less than {}MB of the work directory's disk is free, and {owner} use most of it; eviction begins below {}MB",
                2 * self.reserve_mb,
                self.reserve_mb
            )
        };
        self.workloads.feed.report(|all| &mut all.disk_shortage, &cause);
    }

    fn enforce_quotas<'a>(
        &mut self,
        users: &'a [DiskUser],
        (agent, budgets): (&str, &Budgets),
        relief: &mut Relief<'a>,
    ) {
        let (mut report, periods) = (Report::new(), std::mem::take(&mut self.periods));
        // The team's large database must not give way to its runaway writer.
        let weight = |user: &DiskUser| {
            let Some(path) = &user.data else { return user.excess_mb() };
            let settled = periods.get(path).map_or(0, |period| period.1);
            user.excess_mb().min((user.bytes >> 20).saturating_sub(settled))
        };
        for (namespace, budget) in &budgets.disk {
            let own = || users.iter().filter(|user| user.namespace.as_ref() == Some(namespace));
            let used = own().map(|user| user.bytes).fold(0, u64::saturating_add) >> 20;
            let mut remaining: Vec<&DiskUser> = own().collect();
            let mut deficit = budget.deficit(agent, used);
            for user in own() {
                let Some(path) = &user.data else { continue };
                let (now, size) = (Instant::now(), user.bytes >> 20);
                let (began, earlier, later) = periods.get(path).copied().unwrap_or((now, 0, size));
                let is_over = deficit == 0 && began.elapsed() >= GROWTH_PERIOD;
                let period = if is_over {
                    (now, later, size)
                } else {
                    (began, earlier.min(size), later.min(size))
                };
                self.periods.insert(path.clone(), period);
            }
            let shortage =
                format!("namespace '{namespace}' exceeded its quota of disk:{}", budget.quota);
            let freed = shorten_logs(own(), deficit, &shortage);
            deficit = deficit.saturating_sub(freed >> 20);
            for victim in heaviest(own().map(|user| (weight(user), user)), deficit) {
                self.stop(victim, own(), (&shortage, deficit), relief);
                deficit = deficit.saturating_sub(weight(victim));
                // Otherwise the leader could choose another agent for the same shortage.
                remaining.retain(|user| user.data.is_some() || !std::ptr::eq(*user, victim));
            }
            let used = remaining.iter().map(|user| user.bytes).fold(0, u64::saturating_add);
            let used = used.saturating_sub(freed) >> 20;
            let mut usage = Usage::new(used, remaining.into_iter().map(weight));
            usage.layers = self.inventory.layers.remove(namespace).unwrap_or_default();
            if usage != Usage::default() {
                report.insert(namespace.clone(), usage);
            }
        }
        self.workloads.feed.report(|all| &mut all.disk, &report);
    }

    /// Relieves a shortage that lasted from before the scan, when `free_mb` were free, until now.
    fn relieve_host<'a>(&mut self, users: &'a [DiskUser], free_mb: u64, relief: &mut Relief<'a>) {
        let now_mb = self.free_mb();
        let mut deficit = self.reserve_mb.saturating_sub(free_mb.max(now_mb));
        let (before, mut suspects) = (std::mem::take(&mut self.baselines), Vec::new());
        for user in users {
            let mut excess = user.excess_mb();
            if let Some(path) = &user.data {
                let used = user.bytes >> 20;
                // A new container can fill the disk before its first scan.
                let is_sudden = matches!(user.kind, Kind::Running(..))
                    && used >= self.reserve_mb
                    && is_new(path);
                let earlier = before.get(path).copied().or(is_sudden.then_some(0));
                // A host path has no size to stay within, so it also weighs by its growth before the shortage.
                let baseline = earlier
                    .filter(|_| now_mb < self.reserve_mb || matches!(user.kind, Kind::HostPath(_)))
                    .map_or(used, |earlier| used.min(earlier));
                self.baselines.insert(path.clone(), baseline);
                excess = excess.min(used - baseline);
            }
            if excess >= self.reserve_mb / EXCESS_MIN_DIVISOR {
                suspects.push((excess, (excess, user)));
            }
        }
        let is_futile = suspects.iter().map(|suspect| suspect.0).sum::<u64>() < deficit;
        if is_futile && now_mb >= self.reserve_mb / CRITICAL_DIVISOR {
            suspects
                .retain(|(_, (_, user))| matches!(user.kind, Kind::Logs(_) | Kind::Terminated(_)));
        }
        for (excess, victim) in heaviest(suspects, deficit) {
            self.stop(victim, users.iter(), (HOST_SHORTAGE, deficit), relief);
            deficit = deficit.saturating_sub(excess);
        }
    }

    /// Stops the jobs of the owners that have the most results, if the host is almost full and nothing else has given way.
    fn stop_largest_results<'a>(&self, users: &'a [DiskUser], relief: &mut Relief<'a>) {
        if !relief.evicted.is_empty() || !relief.deleted.is_empty() {
            return;
        }
        let deficit = (self.reserve_mb / LAST_RESORT_DIVISOR).saturating_sub(self.free_mb());
        let results = users.iter().filter(|user| matches!(user.kind, Kind::Results(..)));
        let suspects = results
            .map(|user| (user.excess_mb(), user))
            .filter(|(used, _)| *used >= self.reserve_mb / EXCESS_MIN_DIVISOR);
        for victim in heaviest(suspects, deficit) {
            self.stop(victim, users.iter(), (HOST_SHORTAGE, deficit), relief);
        }
    }

    /// Returns the queued indexes of slots to the scheduler. Their running indexes continue.
    fn close_slots(&self, slots: &[&Workload]) {
        for slot in slots {
            let (task, indexes) = (slot.name.clone(), Vec::new());
            let close =
                Assignment { task, position: 0, indexes, next: Next::Close, recorded: None };
            self.workloads.containerizer.assign(&slot.id, close);
        }
    }

    /// Returns the end of the cause of an eviction for the host's shortage.
    fn circumstances(&self) -> String {
        let describe = |used| format!(", while files outside tasks and volumes used {used}MB");
        let mut text = self.outside_mb.map(describe).unwrap_or_default();
        if lacks_inodes(&self.inventory.work_dir) {
            text.push_str(" (the disk lacks inodes, so each file counts as its share of the size)");
        }
        text
    }

    /// Stops one user of the disk. For a volume or a host path, that evicts its writers among `neighbors`.
    fn stop<'a>(
        &self,
        victim: &'a DiskUser,
        neighbors: impl Iterator<Item = &'a DiskUser>,
        (shortage, deficit_mb): (&str, u64),
        relief: &mut Relief<'a>,
    ) {
        let limit_mb = victim.reserved_mb;
        let outside = if shortage == HOST_SHORTAGE { self.circumstances() } else { String::new() };
        let amounts = format!("used {}MB with {limit_mb}MB reserved{outside}", victim.bytes >> 20);
        relief.is_needed = true;
        match &victim.kind {
            Kind::Running(workload, _) => {
                let cause = format!("{shortage}, and this task {amounts}");
                self.workloads.evict(workload, LimitedResource::Disk { limit_mb }, &cause);
                relief.evicted.push(workload);
                relief.full_volumes.extend(victim.data.clone().map(|layer| (layer, cause)));
            }
            Kind::Layer(path) => {
                let cause =
                    format!("{shortage}, and its container used {}MB{outside}", victim.bytes >> 20);
                relief.full_volumes.insert(path.clone(), cause);
            }
            Kind::Volume(path) | Kind::HostPath(path) => {
                let name = if matches!(victim.kind, Kind::HostPath(_)) {
                    format!("host path '{}'", path.display())
                } else {
                    // The scheduler's ids have the volume's name in the middle.
                    let id = name_of(path, 0);
                    format!("volume '{}'", id.split('#').nth(1).unwrap_or(id))
                };
                let cause = format!("{shortage}, and the {name} {amounts}");
                for neighbor in neighbors {
                    if let Kind::Running(workload, mounts) = &neighbor.kind
                        && mounts.iter().any(|mount| mount.starts_with(path))
                    {
                        self.workloads.evict(
                            workload,
                            LimitedResource::Volume { limit_mb },
                            &cause,
                        );
                        relief.evicted.push(workload);
                    }
                }
                relief.full_volumes.insert(path.clone(), cause);
            }
            Kind::Logs(all) => {
                logs::shrink(all, (deficit_mb.saturating_mul(1 << 20), 0), shortage);
            }
            Kind::Terminated(sandboxes) => {
                delete_largest(sandboxes, (shortage, deficit_mb), relief);
            }
            Kind::Results(owner) => {
                for neighbor in neighbors {
                    if let Kind::Running(workload, _) = &neighbor.kind
                        && is_job_task(&workload.name)
                        && prefix_of_task(&workload.name).unwrap_or_default() == owner
                    {
                        relief.slots.push(workload);
                    }
                }
                let used = victim.bytes >> 20;
                let cause = format!(
                    "{shortage}, and the results of finished tasks use {used}MB on this host"
                );
                relief.full_results.insert(owner.clone(), cause);
            }
        }
    }
}

/// Deletes old lines before any task gives way. Returns the freed bytes.
fn shorten_logs<'a>(
    users: impl Iterator<Item = &'a DiskUser>,
    deficit_mb: u64,
    cause: &str,
) -> u64 {
    let shorten = |user: &DiskUser| match &user.kind {
        Kind::Logs(all) => logs::shrink(all, (deficit_mb.saturating_mul(1 << 20), 1), cause),
        _ => 0,
    };
    users.map(shorten).sum()
}

fn delete_largest<'a>(
    sandboxes: &'a Sandboxes,
    (cause, deficit_mb): (&str, u64),
    relief: &mut Relief<'a>,
) {
    let all = sandboxes.iter().map(|(bytes, path)| (*bytes, path));
    let largest = heaviest(all, deficit_mb.saturating_mul(1 << 20));
    tracing::warn!(
        count = largest.len(),
        "removing the largest sandboxes of terminated tasks: {cause}"
    );
    relief.is_needed = true;
    for path in largest {
        match results::delete(path, cause, REMOVAL_TIMEOUT) {
            Ok(()) => relief.deleted.push(path),
            Err(error) => {
                tracing::warn!(sandbox = %path.display(), %error, "cannot remove sandbox");
            }
        }
    }
}
