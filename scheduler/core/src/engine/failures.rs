//! Remembers where workloads failed, so that their retries go elsewhere and their evictions do not loop.
//!
//! This is the leader's memory. A new leader starts from the latest failures in the replicated state.

use std::collections::BTreeMap;

use statemachine::{AgentId, Time};

use crate::event::Event;
use crate::jobs::{disk_pauses, launchable};
use crate::model::{Attempt, AttemptEnd, Job, State, Verdict, Workload};
use crate::placement::Avoidance;

/// How long an agent is avoided after the first failure. It doubles with each further one.
const AVOID_MS: u64 = 30_000;
/// The limit of those doublings, for a preference and for an exclusion.
const PREFERENCE_DOUBLINGS_MAX: u32 = 7;
const EXCLUSION_DOUBLINGS_MAX: u32 = 4;
/// Failures that are this far apart are unrelated.
const MEMORY_MS: u64 = 2 * 3_600_000;
/// The maximum number of agents that are remembered for one workload.
const AGENTS_MAX: usize = 256;
/// An eviction was wasted if the task that it made room for fails within this time.
const USEFUL_MS: u64 = 10 * 60_000;
/// The pause after each consecutive wasted eviction. The last one repeats.
const EVICTION_PAUSES_MS: [u64; 5] = [0, 60_000, 240_000, 960_000, 3_600_000];

/// A failed instance or attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Incident {
    pub(super) agent: AgentId,
    pub(super) launched_at: Time,
    pub(super) at: Time,
    pub(super) retry_at: Time,
}

/// The recent failures of all workloads.
#[derive(Debug, Default)]
pub(super) struct Failures(BTreeMap<Workload, History>);

#[derive(Debug, Default)]
struct History {
    agents: BTreeMap<AgentId, Streak>,
    /// The agent of the latest failure, until the next launch.
    latest: Option<AgentId>,
    /// The latest eviction that is not known to be wasted.
    evicted_at: Option<Time>,
    wasted_evictions: usize,
    evicts_at: Time,
    /// When the job may use each agent again that had no disk space for it.
    full: BTreeMap<AgentId, Time>,
}

/// The consecutive failures on one agent.
#[derive(Clone, Copy, Debug)]
struct Streak {
    last: Incident,
    is_repeated: bool,
    /// The number of times that a task failed which was launched after the preceding failure.
    relapses: u32,
}

impl Streak {
    fn duration_ms(&self, doublings_max: u32) -> u64 {
        AVOID_MS << self.relapses.min(doublings_max)
    }
}

impl Failures {
    /// Recovers the latest failures from a state.
    pub(super) fn of(state: &State) -> Self {
        let mut failures = Self::default();
        for service in state.services.values() {
            let Some(failure) = &service.last_failure else { continue };
            if service.instances.values().all(|it| it.launched_at < failure.at) {
                let (agent, at) = (failure.agent, failure.at);
                let retry_at = at.after_ms(service.backoff.map_or(0, |it| it.delay_ms));
                let incident = Incident { agent, launched_at: Time(0), at, retry_at };
                failures.add(&Workload::Service(service.id.clone()), incident);
            }
        }
        for job in state.jobs.values() {
            for attempt in job.started().flat_map(|it| it.retries.values()) {
                if let Some(end) = &attempt.end {
                    failures.end_attempt(&Workload::Job(job.name.clone()), attempt, end);
                }
            }
        }
        failures
    }

    pub(super) fn add(&mut self, workload: &Workload, incident: Incident) {
        let history = self.0.entry(workload.clone()).or_default();
        history.agents.retain(|_, it| incident.at.since_ms(it.last.retry_at) < MEMORY_MS);
        let earlier = history.agents.get(&incident.agent);
        let relapses = earlier.map_or(0, |it| {
            it.relapses.saturating_add(u32::from(incident.launched_at > it.last.at))
        });
        let streak = Streak { last: incident, is_repeated: earlier.is_some(), relapses };
        history.agents.insert(incident.agent, streak);
        if history.agents.len() > AGENTS_MAX
            && let Some(oldest) = history.agents.values().min_by_key(|it| it.last.at).copied()
        {
            history.agents.remove(&oldest.last.agent);
        }
        history.latest = Some(incident.agent);
        if incident.at.since_ms(incident.launched_at) >= USEFUL_MS {
            history.wasted_evictions = 0;
        } else if history.evicted_at.take_if(|at| *at <= incident.launched_at).is_some() {
            let last = EVICTION_PAUSES_MS.len() - 1;
            let pause_ms = EVICTION_PAUSES_MS[history.wasted_evictions.min(last)];
            history.evicts_at = incident.at.after_ms(pause_ms);
            history.wasted_evictions += 1;
        }
    }

    /// Notes a scheduler event that is about to be applied to `state`.
    pub(super) fn note(&mut self, state: &State, now: Time, event: &Event) -> Option<()> {
        match event {
            Event::TasksPreempted { eviction } => {
                self.0.entry(eviction.claimant.clone()).or_default().evicted_at.get_or_insert(now);
            }
            Event::InstanceLaunched { .. } | Event::AttemptLaunched { .. } => {
                self.0.get_mut(&event.workload()?)?.latest = None;
            }
            Event::AttemptEnded { job, run, index, end, .. } => {
                let run = state.jobs.get(job)?.active.get(run)?;
                // Only the first task of a gang that fails says anything about its agent.
                let cause = run.gang_ends.iter().find(|(_, it)| it.verdict != Verdict::Succeeded);
                if cause.is_none_or(|(rank, _)| rank == index) {
                    self.end_attempt(&Workload::Job(job.clone()), run.running.get(index)?, end);
                }
            }
            Event::TaskSlotAdvanced { job, advance, .. } if !advance.started.is_empty() => {
                self.end_attempt(
                    &Workload::Job(job.clone()),
                    &advance.attempt(advance.index),
                    &advance.success(),
                );
            }
            // The failures of one definition say nothing about the next.
            Event::ServiceDefined { spec: Some(_), .. }
            | Event::BackoffChanged { backoff: None, .. }
            | Event::JobDefined { .. }
            | Event::ServiceTerminated { .. }
            | Event::JobTerminated { .. } => drop(self.0.remove(&event.workload()?)),
            _ => {}
        }
        Some(())
    }

    fn end_attempt(&mut self, job: &Workload, attempt: &Attempt, end: &AttemptEnd) {
        if let Some(until) = end.disk_pause_end(attempt.number) {
            let full = &mut self.0.entry(job.clone()).or_default().full;
            full.retain(|_, earlier| *earlier > end.at);
            let known = full.entry(attempt.agent).or_insert(until);
            *known = until.max(*known);
            return;
        }
        let retry_at = match end.verdict {
            _ if end.is_in_doubt => return,
            Verdict::Retry(at) => at,
            Verdict::Failed if end.state != statemachine::TaskState::Killed => end.at,
            Verdict::Failed | Verdict::Displaced => return,
            Verdict::Succeeded => {
                if let Some(history) = self.0.get_mut(job) {
                    history.agents.remove(&attempt.agent);
                    (history.evicted_at, history.evicts_at) = (None, Time(0));
                    history.wasted_evictions = 0;
                }
                return;
            }
        };
        let (agent, launched_at) = (attempt.agent, attempt.launched_at);
        self.add(job, Incident { agent, launched_at, at: end.at, retry_at });
    }

    /// Returns whether a workload may evict tasks, or must pause because it wasted its latest evictions.
    pub(super) fn may_evict(&self, workload: &Workload, now: Time) -> bool {
        self.0.get(workload).is_none_or(|it| it.evicts_at <= now)
    }

    /// Returns the agents that a workload uses only if no other has room.
    pub(super) fn avoidance(&self, workload: &Workload, now: Time) -> Avoidance {
        let Some(history) = self.0.get(workload) else { return Avoidance::default() };
        let is_recent = |it: &&Streak| {
            now < it.last.retry_at.after_ms(it.duration_ms(PREFERENCE_DOUBLINGS_MAX))
        };
        let failed = history.agents.values().filter(is_recent).map(|it| it.last.agent).collect();
        Avoidance { failed, latest: history.latest, ..Avoidance::default() }
    }

    /// Returns the agents that had no disk space for a job, each with the end of its pause. The state shows only those
    /// whose indexes have not started elsewhere.
    pub(super) fn disk_pauses(&self, job: &Job, now: Time) -> Vec<(AgentId, Time)> {
        let history = self.0.get(&Workload::Job(job.name.clone()));
        let remembered = history.into_iter().flat_map(|it| it.full.clone());
        let shown = job.started().flat_map(|run| disk_pauses(run, now));
        remembered.filter(|(_, until)| *until > now).chain(shown).collect()
    }

    /// Returns the agents that a job does not use even if no other has room, each with the end of its exclusion.
    ///
    /// An agent where tasks fail at once always has room, and would take all of an array. It is excluded only while the
    /// job works elsewhere, because otherwise the job is the likely cause.
    pub(super) fn exclusions(&self, job: &Job, now: Time) -> Vec<(AgentId, Time)> {
        let Some(history) = self.0.get(&Workload::Job(job.name.clone())) else { return Vec::new() };
        let has_only_retries = launchable(job, now).all(|(it, _)| it.fresh_count() == 0);
        let exclusion = |streak: &Streak| {
            let Incident { agent, at, retry_at, .. } = streak.last;
            let repeated = at.after_ms(streak.duration_ms(EXCLUSION_DOUBLINGS_MAX));
            let repeated = streak.is_repeated.then_some(repeated);
            let until = repeated.max(has_only_retries.then(|| retry_at.after_ms(AVOID_MS)))?;
            (until > now).then_some((agent, until))
        };
        let exclusions: Vec<_> = history.agents.values().filter_map(exclusion).collect();
        let mut witnesses = job.started().flat_map(|run| {
            run.running.values().chain(run.results.iter().filter(|it| it.has_succeeded()))
        });
        let works_elsewhere =
            !exclusions.is_empty() && witnesses.any(|it| !history.agents.contains_key(&it.agent));
        if works_elsewhere { exclusions } else { Vec::new() }
    }
}
