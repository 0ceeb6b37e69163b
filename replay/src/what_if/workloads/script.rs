//! Extracts what clients requested of the built-in scheduler. What the scheduler decided is decided again.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::model::{JobName, Path, RunCause, RunOutcome, Spec};
use scheduler_core::services::{Change, Definition};
use scheduler_core::{Event, Record, State};
use statemachine::{AgentId, FrameworkId, Time};

use super::durations::{Durations, RunId};
use super::ledger::Ledger;

/// Stands for the time in which proxies finish the requests of a withdrawn instance.
const ROUTED_WITHDRAWAL_MS: u64 = 1000;

#[derive(Debug)]
pub(super) enum Request {
    Deploy(Box<Change>),
    /// An event that does not depend on the scheduler's decisions.
    Fact(Box<Event>),
    /// An event about a recorded run, whose number can differ in the simulation.
    OfRun(RunId, Box<Event>),
    DeleteJob(JobName),
}

#[derive(Debug)]
pub(crate) struct Script {
    pub(super) start: State,
    /// The runs that were active at the start.
    pub(super) initial_runs: BTreeMap<(JobName, u64), RunId>,
    pub(super) requests: Vec<(Time, Request)>,
    pub(super) durations: Durations,
    /// Every framework that the scheduler has been.
    pub(crate) frameworks: Vec<FrameworkId>,
    /// The most memory that the services of each agent have used above their reservations.
    pub(crate) overuse_mb: BTreeMap<AgentId, u64>,
    /// The recorded outcome.
    pub(crate) ledger: Ledger,
}

impl Script {
    pub(crate) fn new(start: State, from: Time) -> Self {
        let mut durations = Durations::default();
        for job in start.jobs.values() {
            for run in job.history.iter().chain(job.active.values()) {
                durations.add_run(&job.name, run);
                for attempt in &run.results {
                    let after_ms =
                        attempt.end.as_ref().map_or(0, |end| end.at.since_ms(attempt.launched_at));
                    durations.add_end(
                        &job.name,
                        run.number,
                        attempt,
                        after_ms,
                        attempt.end.as_ref(),
                    );
                }
            }
        }
        let (frameworks, ledger) = (Vec::from_iter(start.framework), Ledger::new(&start, from));
        Self {
            start,
            initial_runs: durations.numbers.clone(),
            requests: Vec::new(),
            durations,
            frameworks,
            overuse_mb: BTreeMap::new(),
            ledger,
        }
    }

    /// Reads the scheduler's part of an entry.
    pub(crate) fn take(&mut self, at: Time, records: &[Record]) {
        // Each service that changes, and whether it restarts.
        let mut changed: BTreeMap<&Path, bool> = BTreeMap::new();
        let mut keeps = false;
        for event in records.iter().flat_map(|record| &record.events) {
            match event {
                Event::Platform(platform_state::Event::Usage(_)) => self.note_overuse(),
                Event::SchedulerRegistered { framework } => self.frameworks.push(*framework),
                Event::ServiceDefined { service, restarted_at, .. } => {
                    let known = self.ledger.state.services.get(service);
                    *changed.entry(service).or_default() |=
                        known.is_some_and(|known| known.current.restarted_at < *restarted_at);
                }
                Event::ServiceAutoscaled { service, .. }
                | Event::ServiceDeleted { service, .. } => {
                    keeps |= matches!(event, Event::ServiceDeleted { keeps_volumes: true, .. });
                    changed.entry(service).or_default();
                }
                _ => {}
            }
            self.durations.note(&self.ledger.state, at, event);
            self.ledger.note(at, event);
            let request = self.request_of(event);
            self.requests.extend(request.map(|request| (at, request)));
        }
        self.ledger.end_entry(at);
        if !changed.is_empty() {
            self.requests.push((at, Request::Deploy(Box::new(self.change(changed, keeps)))));
        }
    }

    fn note_overuse(&mut self) {
        for (agent, roles) in &self.ledger.state.platform.usage.agents {
            let peak = self.overuse_mb.entry(*agent).or_default();
            *peak = roles.values().map(|overuse| overuse.memory_mb).sum::<u64>().max(*peak);
        }
    }

    fn change(&self, changed: BTreeMap<&Path, bool>, keeps_volumes: bool) -> Change {
        let mut change = Change { force: true, keeps_volumes, ..Change::default() };
        for (id, restart) in changed {
            match self.ledger.state.service(id).map(|service| &service.current) {
                Some(version) => {
                    let spec = Arc::new(unattended(&version.spec));
                    change.services.push(Definition {
                        id: id.clone(),
                        spec,
                        scale: version.scale,
                        restart,
                        restores: None,
                    });
                }
                None => change.deleted.push(id.clone()),
            }
        }
        change
    }

    fn request_of(&mut self, event: &Event) -> Option<Request> {
        let copy = || Box::new(event.clone());
        match event {
            Event::RunCreated { job, run, cause, .. } => {
                let id =
                    self.durations.add_run(job, self.ledger.state.jobs.get(job)?.active.get(run)?);
                (*cause == RunCause::Manual).then(|| Request::OfRun(id, copy()))
            }
            Event::RunStopped { job, run, outcome: RunOutcome::Cancelled }
            | Event::RunEnded { job, run, outcome: RunOutcome::Cancelled }
            | Event::RunScaled { job, run, .. } => {
                Some(Request::OfRun(*self.durations.numbers.get(&(job.clone(), *run))?, copy()))
            }
            Event::JobDeleted { job } => Some(Request::DeleteJob(job.clone())),
            Event::JobDefined { .. }
            | Event::JobMarkedSuccessful { .. }
            | Event::GroupDefined { .. }
            | Event::PreemptibilitySet { .. }
            | Event::AgentHealthChanged { .. }
            | Event::RestoreConfirmed {}
            | Event::Platform(
                platform_state::Event::Namespaces(_)
                | platform_state::Event::Network(_)
                | platform_state::Event::Usage(_),
            ) => Some(Request::Fact(copy())),
            _ => None,
        }
    }

    /// Notes how long the tasks that still run at the end of the period have run.
    pub(crate) fn finish(&mut self, to: Time) {
        self.note_overuse();
        for job in self.ledger.state.jobs.values() {
            for run in job.started() {
                for attempt in run.running.values() {
                    self.durations.add_end(
                        &job.name,
                        run.number,
                        attempt,
                        to.since_ms(attempt.launched_at),
                        None,
                    );
                }
            }
        }
    }

    /// Iterates over the times of the requests.
    pub(crate) fn times(&self) -> impl Iterator<Item = Time> {
        self.requests.iter().map(|(at, _)| *at)
    }
}

/// Removes what needs an operator, a proxy or a measurement. The recorded rollbacks and scaling steps are requests.
fn unattended(spec: &Spec) -> Spec {
    let mut spec = spec.clone();
    (spec.update.canaries, spec.update.deadline_ms, spec.update.rolls_back) = (0, None, false);
    spec.lifecycle.autoscale = None;
    if !spec.template.routes.is_empty() {
        Arc::make_mut(&mut spec.template).routes.clear();
        spec.withdrawal_ms = spec.withdrawal_ms.min(ROUTED_WITHDRAWAL_MS);
    }
    spec
}
