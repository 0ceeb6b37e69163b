//! Derives the order of the queue from the replicated state.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::Time;

use super::shares::{shared_total, used_by};
use crate::host::View;
use crate::jobs::{head, launchable};
use crate::model::{Amounts, Job, Run, Service, Spec, State, Urgency, Workload};
use crate::placement::Demand;
use crate::services::{Hold, status};
use crate::volumes::restore::blocking_stray;

/// The maximum number of entries that are listed.
pub(super) const ENTRIES_MAX: usize = 200;

/// How close waiting work is to its launch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It needs only resources.
    Placeable,
    /// It waits for this time after a failure.
    Delayed(Time),
    /// It waits for earlier runs, of which this many may be active.
    Behind(usize),
}

/// A service with waiting instances, or a run with waiting tasks.
pub(super) struct Item<'a> {
    pub(super) workload: Workload,
    pub(super) run: Option<(&'a Job, &'a Run)>,
    /// The waiting instances of a service.
    pub(super) demand: Option<Demand>,
    pub(super) spec: &'a Arc<Spec>,
    pub(super) urgency: Urgency,
    pub(super) stage: Stage,
    /// The number of earlier items of its job, each of which takes a turn first.
    pub(super) round: usize,
    pub(super) tasks: usize,
    pub(super) since: Time,
    turn: Time,
    pub(super) is_visible: bool,
}

impl Item<'_> {
    /// Returns the latest end of its job's started runs, if they have time limits and nothing left to launch.
    pub(super) fn previous_end(&self) -> Option<Time> {
        let (job, _) = self.run?;
        job.started().try_fold(Time(0), |latest, run| {
            let duration_ms = job.spec_of(run).duration_ms().filter(|_| !run.has_work())?;
            let ends = run.running.values().map(|it| it.launched_at.after_ms(duration_ms));
            Some(ends.fold(latest, Time::max))
        })
    }
}

/// Returns when a workload joined the back of the queue: when it was requested, or at its latest launch.
pub(crate) fn waiting_since(state: &State, now: Time, workload: &Workload) -> Time {
    let since = match workload {
        Workload::Service(id) => state.services.get(id).map(|it| latest_change(it)),
        Workload::Job(name) => {
            state.jobs.get(name).and_then(|job| Some(latest_launch(job).max(head(job, now)?.due)))
        }
    };
    since.unwrap_or(now)
}

fn latest_change(service: &Service) -> Time {
    let launches = service.instances.values().map(|it| it.launched_at);
    launches.chain(service.last_failure.iter().map(|it| it.at)).fold(service.current.at, Time::max)
}

fn latest_launch(job: &Job) -> Time {
    let attempts = job.started().flat_map(|it| it.running.values().chain(it.results.last()));
    let previous = job.history.last().and_then(|it| it.started_at);
    attempts.map(|it| it.launched_at).chain(previous).max().unwrap_or_default()
}

/// Returns the first items of every workload in the order of the queue, and the number of all visible items.
pub(super) fn items<'a>(
    (state, view): (&'a State, View<'a>),
    is_visible: &dyn Fn(&Workload) -> bool,
) -> (Vec<Item<'a>>, usize) {
    let services = state.services.values().filter_map(|it| of_service((state, view), it));
    let mut items: Vec<Item<'a>> =
        services.map(|it| Item { is_visible: is_visible(&it.workload), ..it }).collect();
    let mut unlisted = 0;
    for job in state.jobs.values().filter(|it| !it.active.is_empty()) {
        let is_visible = is_visible(&Workload::Job(job.name.clone()));
        add_runs((state, view), job, is_visible, &mut items);
        unlisted += usize::from(is_visible) * job.queued_count().saturating_sub(ENTRIES_MAX);
    }
    let (capacity, mut usages) = (Amounts::of(&shared_total(view)), BTreeMap::new());
    items.sort_by_cached_key(|it| {
        let usage = *usages
            .entry(it.workload.clone())
            .or_insert_with(|| used_by(state, &it.workload).share_of(capacity));
        let is_placeable = it.stage == Stage::Placeable;
        let is_holder = it.round == 0 && state.holds.contains_key(&it.workload);
        (Reverse((is_placeable, it.urgency, is_holder)), it.round, usage, it.turn)
    });
    let total = unlisted + items.iter().filter(|it| it.is_visible).count();
    (items, total)
}

fn of_service<'a>((state, view): (&State, View<'_>), service: &'a Service) -> Option<Item<'a>> {
    let (status, spec) = (status(state, view, service), &service.current.spec);
    let (phase, urgency, tasks) = match (&status.demand, status.hold) {
        (Some(demand), _) => (Stage::Placeable, demand.urgency(), demand.len()),
        (None, Some(Hold::Backoff(until))) => {
            let urgency = Urgency { priority: spec.priority, is_replacement: true };
            (Stage::Delayed(until), urgency, status.waiting)
        }
        (None, _) => return None,
    };
    let since = latest_change(service);
    Some(Item {
        workload: Workload::Service(service.id.clone()),
        run: None,
        demand: status.demand,
        spec,
        urgency,
        stage: phase,
        round: 0,
        tasks,
        since,
        turn: since,
        is_visible: true,
    })
}

fn add_runs<'a>(
    (state, view): (&State, View<'_>),
    job: &'a Job,
    is_visible: bool,
    items: &mut Vec<Item<'a>>,
) {
    let (now, is_blocked) = (view.now, blocking_stray(state, view.cluster, job).is_some());
    let counts: BTreeMap<u64, usize> = launchable(job, now).map(|(it, n)| (it.number, n)).collect();
    let (launched_at, first) = (latest_launch(job), items.len());
    for run in job.started().chain(job.queued().take(ENTRIES_MAX)) {
        let retry_at = run.retries.keys().next().map(|(at, _)| *at).filter(|it| *it > now);
        let phase = match (counts.get(&run.number), retry_at) {
            _ if run.stopping.is_some() || run.is_interrupted || !run.has_work() => continue,
            (None, _) => Stage::Behind(job.spec.concurrency()),
            (Some(0), Some(at)) => Stage::Delayed(at),
            // All tasks that it may have at a time are running.
            (Some(0), None) => continue,
            (Some(_), _) if is_blocked => Stage::Behind(job.spec.concurrency()),
            (Some(_), _) => Stage::Placeable,
        };
        let spec = &job.spec_of(run).task;
        items.push(Item {
            workload: Workload::Job(job.name.clone()),
            run: Some((job, &**run)),
            demand: None,
            spec,
            urgency: Urgency { priority: spec.priority, is_replacement: false },
            stage: phase,
            round: items.len() - first,
            tasks: run.fresh_count() as usize + run.retries.len(),
            since: run.due,
            turn: run.due.max(launched_at),
            is_visible,
        });
    }
}
