//! Evicts for disk space. It deletes only the copies of destroyed volumes, logs and the sandboxes of terminated containers: a volume
//! or a kept layer is closed to writers instead, and the results of jobs stop their owner's jobs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_model::exit::LimitedResource;
use agent_sys::du::scarce_inode_bytes;
use nix::sys::statvfs::statvfs;
use task_slots::{Assignment, Next};
use task_usage::{Budget, Budgets, Usage, heaviest, is_job_task, prefix_of_task};

use super::census::{Census, docker_volumes, name_of};
use super::disk_outcomes::{Outcome, Outcomes, Scope};
use super::disk_scan::{DiskUser, Inventory, Kind, SizedSandboxes};
use super::results;
use super::walks::SPACING;
use super::workloads::{Workload, Workloads};
use crate::runtime::logs;

/// Data that gives way before anything is evicted.
pub(crate) trait Expendable: std::fmt::Debug + Send + Sync {
    /// Deletes such data from the disk of a directory while `is_short` holds.
    fn give_way(&self, directory: &Path, is_short: &mut dyn FnMut() -> bool);
}

const RESERVE_BYTES: u64 = 2 << 30;
const RESERVE_DIVISOR: u64 = 10;
/// A user with a smaller part of the reserve as its excess is not the cause of the host's shortage.
const EXCESS_MIN_DIVISOR: u64 = 16;
/// With less than this part of the reserve free, results weigh by their size instead of their growth.
const LAST_RESORT_DIVISOR: u64 = 4;
/// With less than this part of the reserve free, writers are stopped even if other files began the shortage.
const CRITICAL_DIVISOR: u64 = 2;
/// The interval between scans while the free space and the budgets stay the same.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Under a quota, data weighs by its growth in the last one or two of these periods.
const GROWTH_PERIOD: Duration = Duration::from_secs(60);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const HOST_SHORTAGE: &str = "the host ran out of disk space";

/// Returns the free space that eviction maintains, or 0 if it is disabled.
pub(crate) fn reserve_bytes(config: &Flags) -> u64 {
    let flags = &config.eviction;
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
    let share = scarce_inode_bytes(&disk);
    Some((size, share.map_or(free, |share| free.min(share * disk.files_available()))))
}

fn has_scarce_inodes(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|disk| scarce_inode_bytes(&disk).is_some())
}

/// Returns whether [`space`] is limited by the free inodes, so that its amounts differ from those of `df`.
fn lacks_inodes(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|disk| {
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        scarce_inode_bytes(&disk).is_some_and(|share| share * disk.files_available() < free / 2)
    })
}

fn is_new(directory: &Path) -> bool {
    let created = directory.metadata().and_then(|it| it.created());
    created.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < GROWTH_PERIOD))
}

/// The work directory's disk.
#[derive(Clone)]
pub(super) struct Disk {
    work_dir: PathBuf,
    docker_volumes: PathBuf,
    copies: Arc<dyn Expendable>,
    pub(super) reserve_mb: u64,
}

impl Disk {
    pub(super) fn of(config: &Flags, copies: Arc<dyn Expendable>) -> Self {
        let (work_dir, reserve_mb) = (config.work_dir.clone(), reserve_bytes(config) >> 20);
        Self { work_dir, docker_volumes: docker_volumes(config), copies, reserve_mb }
    }

    pub(super) fn free_mb(&self) -> u64 {
        space(&self.work_dir).map_or(u64::MAX, |(_, free)| free >> 20)
    }

    /// Returns the share of the size that the free inodes stand for. Empty files use it up long before [`space`] shows that.
    pub(super) fn free_inodes_mb(&self) -> u64 {
        let disk = statvfs(&self.work_dir).ok().filter(|disk| disk.files() > 0);
        disk.map_or(u64::MAX, |disk| {
            let share = disk.blocks().saturating_mul(disk.fragment_size()) / disk.files();
            share.saturating_mul(disk.files_available()) >> 20
        })
    }
}

/// The free space and the budgets at one check.
pub(super) struct Reading {
    pub(super) free_mb: u64,
    /// This agent's number.
    pub(super) agent: String,
    pub(super) budgets: Budgets,
}

/// Enforces the quota of one namespace, or the host's reserve.
pub(super) struct DiskMonitor {
    disk: Disk,
    workloads: Workloads,
    inventory: Inventory,
    outcomes: Arc<Outcomes>,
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
    /// Its duration without the walks, which have schedules of their own.
    overhead: Duration,
    /// The duration that the next scan is spaced by.
    cost: Duration,
    reading: Arc<Reading>,
    /// Whether it has found a shortage, or has reused sizes from before a change.
    needs_another: bool,
}

/// What one scan has decided.
#[derive(Default)]
struct Relief<'a> {
    evicted: Vec<&'a Workload>,
    has_deleted: bool,
    /// The tasks that must start no further index.
    slots: Vec<&'a Workload>,
    full_volumes: BTreeMap<PathBuf, String>,
    full_results: BTreeMap<String, String>,
    is_needed: bool,
}

fn total_bytes(users: &[DiskUser]) -> u64 {
    users.iter().map(|user| user.bytes).fold(0, u64::saturating_add)
}

impl DiskMonitor {
    pub(super) fn new(
        scope: Scope,
        disk: Disk,
        workloads: Workloads,
        outcomes: Arc<Outcomes>,
    ) -> Self {
        Self {
            // The monitors of quotas have measured their users before the host became short of space.
            baselines: if scope.is_none() { outcomes.sizes() } else { BTreeMap::new() },
            inventory: Inventory::new(scope, disk.work_dir.clone(), disk.docker_volumes.clone()),
            disk,
            workloads,
            outcomes,
            periods: BTreeMap::new(),
            last: None,
            outside_mb: None,
        }
    }

    pub(super) fn is_due(&self, now: &Reading) -> bool {
        self.last.as_ref().is_none_or(|last| {
            let before = &last.reading;
            let has_changed = || {
                last.needs_another || before.free_mb != now.free_mb || before.budgets != now.budgets
            };
            let is_urgent = self.inventory.scope.is_none()
                && now.free_mb < self.disk.reserve_mb.min(before.free_mb);
            let age = last.ended_at.elapsed();
            age >= last.cost * if is_urgent { 1 } else { SPACING }
                && (age >= IDLE_INTERVAL || has_changed())
        })
    }

    /// Measures the users of its scope, and relieves a shortage. Blocks.
    pub(super) fn scan(&mut self, reading: &Arc<Reading>, census: &Census) {
        let (began, scope) = (Instant::now(), self.inventory.scope.clone());
        let Reading { free_mb, agent, budgets } = &**reading;
        let quota = scope.as_deref().and_then(|name| Some((name, budgets.disk.get(name)?)));
        let counts_inodes = scope.is_none() && has_scarce_inodes(&self.disk.work_dir);
        if std::mem::replace(&mut self.inventory.counts_inodes, counts_inodes) != counts_inodes {
            // Otherwise a volume with many files would seem to have grown.
            self.baselines.clear();
        }
        self.inventory.walks.begin_scan(*free_mb);
        // No user is stopped for the sizes of earlier scans.
        self.inventory.walks.is_exact = scope.is_none() && *free_mb < self.disk.reserve_mb;
        let mut users = self.inventory.scan(&self.workloads, census, budgets);
        if quota.is_some_and(|(_, budget)| budget.deficit(agent, total_bytes(&users) >> 20) > 0) {
            self.inventory.walks.is_exact = true;
            users = self.inventory.scan(&self.workloads, census, budgets);
        }
        let is_behind = self.inventory.walks.end_scan() || census.is_behind;
        let (duration, ended_at) = (began.elapsed(), Instant::now());
        let (mut relief, mut usage) = (Relief::default(), Usage::default());
        if let Some(quota) = quota {
            usage = self.enforce_quota(&users, agent, quota, &mut relief);
        } else {
            self.warn(&users);
            self.relieve_host(&users, *free_mb, &mut relief);
            self.stop_largest_results(&users, &mut relief);
        }
        let Relief { evicted, has_deleted, slots, full_volumes, full_results, is_needed } = relief;
        let sizes =
            users.iter().filter_map(|it| Some((it.data.clone()?, it.bytes >> 20))).collect();
        self.outcomes.set(&scope, Outcome { full_volumes, full_results, usage, sizes });
        self.close_slots(&slots);
        self.workloads.await_removal(&evicted, REMOVAL_TIMEOUT);
        let overhead = duration.saturating_sub(self.inventory.walks.spent);
        let cost = if self.inventory.walks.is_exact && evicted.is_empty() && !has_deleted {
            // While a shortage lasts, each scan walks all trees.
            duration
        } else {
            // One slow scan, such as the first with a large image, causes no long pause.
            self.last.as_ref().map_or(Duration::ZERO, |last| last.overhead.min(overhead))
        };
        let (reading, needs_another) = (Arc::clone(reading), is_needed || is_behind);
        self.last = Some(LastScan { ended_at, overhead, cost, reading, needs_another });
    }

    /// Reports that the disk is almost full, and what fills it.
    fn warn(&mut self, users: &[DiskUser]) {
        let own = total_bytes(users);
        let used = space(&self.disk.work_dir).map_or(0, |(size, free)| size.saturating_sub(free));
        self.outside_mb = (used / 2 > own).then(|| (used - own) >> 20);
        let owner = if self.outside_mb.is_some() {
            "files outside tasks and volumes"
        } else {
            "tasks and volumes"
        };
        let cause = if lacks_inodes(&self.disk.work_dir) {
            format!(
                "the work directory's disk is almost out of inodes, and {owner} use most of them"
            )
        } else {
            format!(
                "less than {}MB of the work directory's disk is free, and {owner} use most of it; eviction begins below {}MB",
                2 * self.disk.reserve_mb,
                self.disk.reserve_mb
            )
        };
        self.workloads.feed.report(|all| &mut all.disk_shortage, &cause);
    }

    /// Returns the usage to report.
    fn enforce_quota<'a>(
        &mut self,
        users: &'a [DiskUser],
        agent: &str,
        (namespace, budget): (&str, &Budget),
        relief: &mut Relief<'a>,
    ) -> Usage {
        let periods = std::mem::take(&mut self.periods);
        // The team's large database must not give way to its runaway writer.
        let weight = |user: &DiskUser| {
            let Some(path) = &user.data else { return user.excess_mb() };
            let settled = periods.get(path).map_or(0, |period| period.1);
            user.excess_mb().min((user.bytes >> 20).saturating_sub(settled))
        };
        let mut remaining: Vec<&DiskUser> = users.iter().collect();
        let mut deficit = budget.deficit(agent, total_bytes(users) >> 20);
        for user in users {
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
        let freed = shorten_logs(users.iter(), deficit, &shortage);
        deficit = deficit.saturating_sub(freed >> 20);
        for victim in heaviest(users.iter().map(|user| (weight(user), user)), deficit) {
            self.stop(victim, users.iter(), (&shortage, deficit), relief);
            deficit = deficit.saturating_sub(weight(victim));
            // Otherwise the leader could choose another agent for the same shortage.
            remaining.retain(|user| user.data.is_some() || !std::ptr::eq(*user, victim));
        }
        let used = remaining.iter().map(|user| user.bytes).fold(0, u64::saturating_add);
        let used = used.saturating_sub(freed) >> 20;
        let mut usage = Usage::new(used, remaining.into_iter().map(weight));
        usage.layers = std::mem::take(&mut self.inventory.layers);
        usage
    }

    /// Relieves a shortage that lasted from before the scan, when `free_mb` were free, until now.
    fn relieve_host<'a>(&mut self, users: &'a [DiskUser], free_mb: u64, relief: &mut Relief<'a>) {
        let mut now_mb = self.disk.free_mb();
        // The last measurement also decides about evictions, so none begins while a copy could give way.
        self.disk.copies.give_way(&self.disk.work_dir, &mut || {
            now_mb = self.disk.free_mb();
            now_mb < self.disk.reserve_mb
        });
        let mut deficit = self.disk.reserve_mb.saturating_sub(free_mb.max(now_mb));
        let (before, mut suspects) = (std::mem::take(&mut self.baselines), Vec::new());
        for user in users {
            let mut excess = user.excess_mb();
            if let Some(path) = &user.data {
                let used = user.bytes >> 20;
                // A new container can fill the disk before its first scan.
                let is_sudden = matches!(user.kind, Kind::Running(..))
                    && used >= self.disk.reserve_mb
                    && is_new(path);
                let earlier = before.get(path).copied().or(is_sudden.then_some(0));
                // A host path has no size to stay within, so it also weighs by its growth before the shortage.
                let baseline = earlier
                    .filter(|_| {
                        now_mb < self.disk.reserve_mb || matches!(user.kind, Kind::HostPath(_))
                    })
                    .map_or(used, |earlier| used.min(earlier));
                self.baselines.insert(path.clone(), baseline);
                excess = excess.min(used - baseline);
            }
            if excess >= self.disk.reserve_mb / EXCESS_MIN_DIVISOR {
                suspects.push((excess, (excess, user)));
            }
        }
        let is_futile = suspects.iter().map(|suspect| suspect.0).sum::<u64>() < deficit;
        if is_futile && now_mb >= self.disk.reserve_mb / CRITICAL_DIVISOR {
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
        if !relief.evicted.is_empty() || relief.has_deleted {
            return;
        }
        let deficit =
            (self.disk.reserve_mb / LAST_RESORT_DIVISOR).saturating_sub(self.disk.free_mb());
        let results = users.iter().filter(|user| matches!(user.kind, Kind::Results(..)));
        let suspects = results
            .map(|user| (user.excess_mb(), user))
            .filter(|(used, _)| *used >= self.disk.reserve_mb / EXCESS_MIN_DIVISOR);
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
        let mut text = self.outside_mb.map_or_default(describe);
        if lacks_inodes(&self.disk.work_dir) {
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

fn delete_largest(
    sandboxes: &SizedSandboxes,
    (cause, deficit_mb): (&str, u64),
    relief: &mut Relief<'_>,
) {
    let all = sandboxes.iter().map(|(bytes, sandbox)| (*bytes, sandbox));
    let largest = heaviest(all, deficit_mb.saturating_mul(1 << 20));
    tracing::warn!(
        count = largest.len(),
        "removing the largest sandboxes of terminated tasks: {cause}"
    );
    relief.is_needed = true;
    for sandbox in largest {
        match sandbox.delete(|path| results::delete(path, cause, REMOVAL_TIMEOUT)) {
            Some(Err(error)) => {
                tracing::warn!(sandbox = %sandbox.path.display(), %error, "cannot remove sandbox");
            }
            _ => relief.has_deleted = true,
        }
    }
}
