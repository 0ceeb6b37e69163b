//! Has an agent extract the newest backup of some volumes on trial, as a restore would, and discard the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Backup, Volume};
use platform_state::restores::{Command, Drill, REQUEST_RETENTION_MS};
use scheduler_core::volumes::trials::drill_hosts;
use scheduler_core::volumes::units::{Part, Unit};
use statemachine::{AgentId, Time};

use super::context::{Context, HOUR_MS};
use super::orders::{AgentOrder, AgentStatus, Snapshot};

/// The time between two scheduled drills of the cluster.
pub(super) const INTERVAL_MS: u64 = 24 * HOUR_MS;
/// The delay of a cluster's first drill, whose volumes are still empty at first.
pub(super) const FIRST_DELAY_MS: u64 = HOUR_MS;
pub(super) const RETRY_MS: u64 = 6 * HOUR_MS;
/// How long an agent may take to confirm the order.
const SILENCE_MAX_MS: u64 = 30_000;
/// The timeout is an hour, and the time to read the backup at this rate.
const SLOWEST_BYTES_PER_MS: u64 = 1_000;

/// The running drill.
#[derive(Debug, Default)]
pub(super) struct Drills(Option<Attempt>);

#[derive(Debug)]
struct Attempt {
    at: Time,
    /// Unique, because an agent's report on an earlier order of this name would count.
    arrival: String,
    /// The fingerprint of the repository that it reads.
    access: String,
    backup: Arc<Backup>,
    /// The keys of the volumes whose newest backup this is.
    subjects: Vec<Arc<str>>,
    /// The first extracts it, and the others follow after a failure.
    agents: Vec<AgentId>,
}

impl Drills {
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_none()
    }

    /// A drill gives way to moves and restores, and starts again after them.
    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>, may_start: bool) {
        let reports = context.reports;
        let is_possible = context.state.running().next().is_none();
        let Some(access) = reports.access.as_ref().ok().filter(|_| is_possible) else {
            self.0 = None;
            return;
        };
        self.0.take_if(|attempt| attempt.access != *access);
        if self.0.is_none() && may_start {
            self.0 = Attempt::due(context, access);
        }
        self.0.take_if(|attempt| !attempt.continues(context));
    }
}

/// Returns whether the schedule calls for the next drill.
fn is_scheduled(context: &mut Context<'_, '_>) -> bool {
    let drills = &context.round.state.platform.restores.drills;
    if let Some(latest) = drills.values().map(|drill| drill.at).max() {
        return context.round.is_due(latest.after_ms(INTERVAL_MS));
    }
    // With a short retention, no backup gets that old.
    let first = context.state.catalog.values().find(|backup| !backup.volumes().is_empty());
    first.is_some_and(|backup| {
        context.round.is_due(backup.at.after_ms(FIRST_DELAY_MS))
            || context.round.has_uptime(INTERVAL_MS)
    })
}

/// Lists the newest backups of the existing volumes, each with those volumes and the unit of the first.
fn newest<'r, 'a>(context: &Context<'r, 'a>) -> Vec<(&'a Arc<Backup>, &'r Unit, Vec<Volume>)> {
    let (reports, state, mut existing) = (context.reports, context.state, BTreeMap::new());
    for unit in reports.units.iter() {
        let protected =
            unit.parts.iter().filter(|part| !part.is_marker() && !unit.is_excluded(part));
        let volumes = protected.flat_map(Part::volumes);
        existing.extend(volumes.map(|it| (it.key().into_owned(), (unit, it))));
    }
    let found = state.catalog.values().rev().filter_map(|backup| {
        let own = backup.volumes().iter().filter_map(|it| existing.remove(&*it.key()));
        let (units, volumes): (Vec<&Unit>, Vec<Volume>) = own.unzip();
        Some((backup, *units.first()?, volumes))
    });
    found.collect()
}

impl Attempt {
    /// Chooses the volumes that have waited longest, among those that are requested, have failed, or are next in the schedule.
    fn due(context: &mut Context<'_, '_>, access: &str) -> Option<Self> {
        let (scheduler, now) = (context.round.state, context.now);
        let (state, policy) = (&scheduler.platform.restores, context.state.policy.as_ref()?);
        let is_on = !policy.is_paused && !policy.is_rehearsal;
        let is_scheduled = is_on && is_scheduled(context);
        let failed = state.drills.iter().filter(|(_, drill)| is_on && drill.failure.is_some());
        let retried: Vec<&Arc<str>> = failed
            .filter(|(_, drill)| context.round.is_due(drill.at.after_ms(RETRY_MS)))
            .map(|(key, _)| key)
            .collect();
        let requests: Vec<_> =
            state.requests.iter().filter(|it| now.since_ms(*it.1) < REQUEST_RETENTION_MS).collect();
        if !is_scheduled && retried.is_empty() && requests.is_empty() {
            return None;
        }
        let last = |volume: &Volume| state.drills.get(&*volume.key()).map(|drill| drill.at);
        let is_due = |volume: &Volume| {
            is_scheduled
                || retried.iter().any(|key| ***key == *volume.key())
                || requests.iter().any(|(path, at)| {
                    (path.is_empty() || volume.is_under(path)) && last(volume) < Some(**at)
                })
        };
        let mut queue = newest(context);
        queue.retain(|(_, _, volumes)| volumes.iter().any(is_due));
        queue.sort_by_cached_key(|(_, _, volumes)| volumes.iter().map(last).min());
        queue.into_iter().find_map(|(backup, unit, volumes)| {
            let agents = drill_hosts(scheduler, context.round.view, unit);
            (!agents.is_empty()).then(|| Self {
                at: now,
                arrival: format!("drill-{}-{}", now.0, context.round.uptime_ms),
                access: access.to_owned(),
                backup: backup.clone(),
                subjects: volumes.iter().map(|it| it.key().into()).collect(),
                agents,
            })
        })
    }

    /// Repeats the order, and records its result. Returns false once it has ended.
    fn continues(&mut self, context: &mut Context<'_, '_>) -> bool {
        // The loss of the agent says nothing about the backup.
        let Some(agent) = self.agents.first().and_then(|it| context.connected(*it)) else {
            context.round.wake_in(0);
            return false;
        };
        let Backup { snapshot, bytes, details, .. } = &*self.backup;
        let bytes = details.allocated_bytes.unwrap_or(*bytes);
        let order = AgentOrder::Drill {
            arrival: self.arrival.clone(),
            volumes: self.backup.volumes().iter().map(|it| it.id().into()).collect(),
            snapshot: Snapshot { id: snapshot.clone(), bytes, ..Snapshot::default() },
        };
        let (timeout_ms, timer) = (
            HOUR_MS + bytes / SLOWEST_BYTES_PER_MS,
            format!("{} {} silent", agent.id.0, self.arrival),
        );
        let failure = match context.assign(agent.id, self.arrival.clone(), timeout_ms, order) {
            Some(AgentStatus::Running(_)) => return true,
            None if !context.round.has_lasted(timer, SILENCE_MAX_MS) => return true,
            None => Some("the agent does not respond, or runs Apache Mesos".into()),
            Some(AgentStatus::Failed(cause)) => Some(cause.into()),
            Some(AgentStatus::Done(_)) => None,
        };
        if failure.is_some() && self.agents.len() > 1 {
            self.agents.remove(0);
            context.round.wake_in(0);
            return true;
        }
        let host = agent.description.hostname.clone();
        let drill = Drill { at: self.at, backup_at: self.backup.at, host, failure };
        context.round.commit(Command::RecordDrill { subjects: self.subjects.clone(), drill });
        false
    }
}
