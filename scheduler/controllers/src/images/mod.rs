//! Collects unused pushed images, and keeps enough copies of the others' blobs on the agents.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{Backup, Policy};
use platform_state::images::{Command, SUPERSEDED_MS};
use scheduler_core::services::pushed::collection;
use statemachine::AgentId;

use crate::{Controller, Status};

type Round<'a> = crate::Round<'a, Order, ()>;

/// The numbers of inventories and of copies that run at a time, and of the copies that one order deletes.
const SURVEYS_MAX: usize = 32;
const TRANSFERS_MAX: usize = 4;
const DELETIONS_MAX: usize = 256;
/// How long a blob of unknown origin is kept. It can be from a push that began at the previous leader.
const UNCLAIMED_MS: u64 = 3_600_000;
/// How long a copy may be missing before it is replaced. A restart of an agent or a failover takes less.
const REPAIR_DELAY_MS: u64 = 5_000;
/// How long all copies may be missing before a blob is read from its backup.
const RESTORE_DELAY_MS: u64 = 2_000;
/// The minimum time between two transfers of a blob.
const RETRY_MS: u64 = 30_000;
/// An order may take this long, and a transfer also the time for its blob at the slowest rate.
const TIMEOUT_MS: u64 = 300_000;
const SLOWEST_BYTES_PER_MS: u64 = 64;

/// What the connected agents store.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    /// The time until the next inventory of each agent.
    pub agents: BTreeMap<AgentId, u64>,
    /// By `NAMESPACE/DIGEST`.
    pub blobs: BTreeMap<String, Blob>,
}

/// The copies of a blob.
#[derive(Clone, Debug, Default)]
pub struct Blob {
    pub bytes: u64,
    pub holders: Vec<AgentId>,
    /// The holders whose copies add no safety.
    pub surplus: Vec<AgentId>,
    /// Whether a further agent could hold a copy that is needed.
    pub is_short: bool,
    /// How much longer a push relies on it.
    pub lease_ms: u64,
}

/// A request to agents. The next reports show its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Requests an inventory.
    Survey(AgentId),
    /// Deletes copies, except those that a push has claimed since the reports.
    Delete(Vec<(AgentId, String)>),
    /// Adds copies of a blob until it has enough.
    Replicate(String),
    /// Uploads a blob from its backup.
    Restore { blob: String, backup: Arc<Backup>, policy: Arc<Policy> },
}

/// The controller of pushed images.
#[derive(Debug, Default)]
pub struct Images {
    /// The stored blobs that have had an image or a lease during this leadership.
    claimed: BTreeSet<String>,
    transfers: BTreeMap<String, Transfer>,
    /// The uptime from which each blob may be transferred again.
    retries: BTreeMap<String, u64>,
}

#[derive(Debug)]
struct Transfer {
    order: Order,
    bytes: u64,
}

impl Controller for Images {
    type Reports = Reports;
    type Order = Order;
    type Outcome = ();
    type Output = ();

    const NAME: &str = "images";
    const PAUSE_MS: u64 = 500;

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) {
        let mut images = round.state.platform.images.clone();
        match collection(round.state, round.view.now) {
            Some(Command::CollectImages { images: unused })
                if crate::planted("BlobDeletedUncommitted") =>
            {
                for (name, id) in unused {
                    images.repositories.entry(name).or_default().images.remove(&id);
                }
            }
            Some(command) => round.commit(command),
            None => {}
        }
        for superseded_at in images.all().filter_map(|(.., image)| image.superseded_at) {
            round.is_due(superseded_at.after_ms(SUPERSEDED_MS));
        }
        let wanted = images.blobs();
        survey(round, reports);
        self.delete(round, reports, &wanted);
        self.repair(round, reports, &wanted);
    }
}

fn survey(round: &mut Round<'_>, reports: &Reports) {
    let mut due = Vec::new();
    for (agent, remaining_ms) in &reports.agents {
        match remaining_ms {
            0 => due.push((format!("survey {}", agent.0), *agent)),
            later_ms => round.wake_in(*later_ms),
        }
    }
    let (running, waiting): (Vec<_>, Vec<_>) =
        due.into_iter().partition(|(key, _)| round.is_ordered(key));
    for (key, agent) in running.into_iter().chain(waiting).take(SURVEYS_MAX) {
        let _ = round.order(key, TIMEOUT_MS, || Order::Survey(agent));
    }
}

impl Images {
    fn delete(&mut self, round: &mut Round<'_>, reports: &Reports, wanted: &BTreeSet<String>) {
        self.claimed.retain(|name| reports.blobs.contains_key(name));
        let mut garbage = Vec::new();
        for (name, blob) in &reports.blobs {
            if blob.lease_ms > 0 {
                round.wake_in(blob.lease_ms);
            }
            let is_claimed = wanted.contains(name) || blob.lease_ms > 0;
            self.claimed.extend(is_claimed.then(|| name.clone()));
            let is_unused = !is_claimed
                && (self.claimed.contains(name)
                    || round.has_lasted(format!("unclaimed {name}"), UNCLAIMED_MS));
            let holders = if is_unused { &blob.holders } else { &blob.surplus };
            garbage.extend(holders.iter().map(|agent| (*agent, name.clone())));
        }
        garbage.truncate(DELETIONS_MAX);
        if !garbage.is_empty() || round.is_ordered("delete") {
            let _ = round.order("delete", TIMEOUT_MS, || Order::Delete(garbage));
        }
    }

    fn repair(&mut self, round: &mut Round<'_>, reports: &Reports, wanted: &BTreeSet<String>) {
        let backups = &round.state.platform.backups;
        let saved = backups.blobs();
        self.retries.retain(|_, uptime_ms| !round.has_uptime(*uptime_ms));
        for name in wanted {
            let transfer = match (
                reports.blobs.get(name),
                saved.get(name.as_str()).zip(backups.policy.as_ref()),
            ) {
                (Some(blob), _)
                    if blob.is_short
                        && round.has_lasted(format!("short {name}"), REPAIR_DELAY_MS) =>
                {
                    Transfer { order: Order::Replicate(name.clone()), bytes: blob.bytes }
                }
                (None, Some((&backup, policy)))
                    if !reports.agents.is_empty()
                        && round.has_lasted(format!("lost {name}"), RESTORE_DELAY_MS) =>
                {
                    let order = Order::Restore {
                        blob: name.clone(),
                        backup: backup.clone(),
                        policy: policy.clone(),
                    };
                    Transfer { order, bytes: backup.bytes }
                }
                (Some(blob), _) if !blob.is_short => {
                    self.retries.remove(name);
                    continue;
                }
                _ => continue,
            };
            if self.transfers.len() < TRANSFERS_MAX && !self.retries.contains_key(name) {
                self.transfers.entry(name.clone()).or_insert(transfer);
            }
        }
        self.transfers.retain(|name, Transfer { order, bytes }| {
            let timeout_ms = TIMEOUT_MS + *bytes / SLOWEST_BYTES_PER_MS;
            let is_running = round.order(name, timeout_ms, || order.clone()) == Status::Running;
            self.retries.extend((!is_running).then(|| (name.clone(), round.uptime_ms + RETRY_MS)));
            is_running
        });
    }
}
