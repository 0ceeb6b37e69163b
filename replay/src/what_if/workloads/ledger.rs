//! Derives from the scheduler's events when each instance and each task of a job was requested, and when it ran.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use scheduler_core::model::{Instance, JobName, Needs, Path, Scale, Service, Uuid};
use scheduler_core::{Event, State, apply};
use statemachine::resources::Resources;
use statemachine::{TaskId, Time};

/// An instance, or an index of a run with all its attempts.
#[derive(Clone, Debug)]
pub(crate) struct Unit {
    /// The id of its service, or the name of its job.
    pub(crate) workload: Arc<str>,
    pub(crate) needs: Arc<Needs>,
    /// `None` if it was launched before the period.
    pub(crate) wanted: Option<Time>,
    pub(crate) held: Vec<(Time, Option<Time>)>,
    /// For an index, the task of each interval in `held`.
    pub(crate) tasks: Vec<TaskId>,
    /// The indexes of a run that were never launched share one unit.
    pub(crate) count: usize,
}

#[derive(Debug)]
struct OpenRun {
    wanted: Time,
    /// The unit of each index that was launched.
    units: BTreeMap<u32, usize>,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    pub(super) state: State,
    units: Vec<Unit>,
    runs: BTreeMap<(JobName, u64), OpenRun>,
    instances: BTreeMap<Uuid, usize>,
    /// Since when each missing instance has been missing.
    missing: BTreeMap<Path, VecDeque<Time>>,
    changed: BTreeSet<Path>,
    /// The tasks whose CPUs are revocable.
    pub(crate) revocable: BTreeSet<TaskId>,
}

impl Ledger {
    pub(crate) fn new(start: &State, from: Time) -> Self {
        let (units, runs, instances, missing) = Default::default();
        let mut ledger = Self {
            state: start.clone(),
            units,
            runs,
            instances,
            missing,
            revocable: BTreeSet::new(),
            changed: start.services.keys().cloned().collect(),
        };
        for service in start.services.values() {
            for instance in service.instances.values().filter(|instance| !instance.is_stopped()) {
                ledger.start_instance(&service.id, instance, from);
            }
        }
        for job in start.jobs.values() {
            for run in job.active.values() {
                ledger.runs.insert(
                    (job.name.clone(), run.number),
                    OpenRun { wanted: from, units: BTreeMap::new() },
                );
                for (index, attempt) in &run.running {
                    ledger.start_index(&job.name, run.number, *index, &attempt.task, from);
                }
            }
        }
        for unit in &mut ledger.units {
            unit.wanted = None;
        }
        ledger.end_entry(from);
        ledger
    }

    /// Notes the resources of a task, which the scheduler's events do not have.
    pub(crate) fn note_resources(&mut self, task: &TaskId, resources: &Resources) {
        self.revocable
            .extend(resources.iter().any(|resource| resource.revocable).then(|| task.clone()));
    }

    /// Applies an event.
    pub(super) fn note(&mut self, at: Time, event: &Event) {
        self.changed.extend(event.service().cloned());
        let _ = self.follow(at, event);
        apply(&mut self.state, at, event);
    }

    fn follow(&mut self, at: Time, event: &Event) -> Option<()> {
        match event {
            Event::DeploymentAdvanced { deployment } => {
                self.changed.extend(
                    self.state
                        .deployments
                        .get(deployment)?
                        .actions()
                        .map(|action| action.service.clone()),
                );
            }
            Event::InstanceLaunched { service, instance }
            | Event::InstanceAdopted { service, instance }
                if !instance.is_stopped() =>
            {
                self.start_instance(service, instance, at)?;
            }
            Event::InstanceStopped { instance, .. }
            | Event::InstanceRemoved { instance, .. }
            | Event::InstanceDetached { instance, .. } => {
                self.units[self.instances.remove(instance)?].held.last_mut()?.1 = Some(at);
            }
            Event::RunCreated { job, run, .. } => drop(
                self.runs
                    .insert((job.clone(), *run), OpenRun { wanted: at, units: BTreeMap::new() }),
            ),
            Event::RunEnded { job, run, .. } => drop(self.runs.remove(&(job.clone(), *run))),
            Event::AttemptLaunched { job, run, attempt, .. } => {
                self.start_index(job, *run, attempt.index, &attempt.task, at)?;
            }
            Event::AttemptEnded { job, run, index, .. } => self.end_index(job, *run, *index, at)?,
            Event::TaskSlotAdvanced { job, run, advance } => {
                let slot =
                    self.state.jobs.get(job)?.active.get(run)?.running.get(&advance.index)?;
                let (began, task) = (slot.launched_at, slot.task.clone());
                for (done, (finished, next)) in (1..).zip(advance.succeeded().zip(&advance.started))
                {
                    let switched = began.after_ms(
                        advance.started_at.since_ms(began) * done / advance.started.len() as u64,
                    );
                    self.end_index(job, *run, finished, switched);
                    self.start_index(job, *run, *next, &task, switched);
                }
            }
            _ => {}
        }
        Some(())
    }

    fn start_instance(&mut self, id: &Path, instance: &Instance, at: Time) -> Option<()> {
        (!self.instances.contains_key(&instance.id)).then_some(())?;
        let needs = self.state.services.get(id)?.version_of(instance).spec.needs.clone();
        let wanted = self.missing.get_mut(id).and_then(VecDeque::pop_front).or(Some(at));
        self.instances.insert(instance.id, self.units.len());
        self.units.push(Unit {
            workload: id.as_str().into(),
            needs,
            wanted,
            held: vec![(at, None)],
            tasks: Vec::new(),
            count: 1,
        });
        Some(())
    }

    fn start_index(
        &mut self,
        job: &JobName,
        run: u64,
        index: u32,
        task: &TaskId,
        at: Time,
    ) -> Option<()> {
        let (needs, open) = (
            self.state.spec_of_run(job, run)?.task.needs.clone(),
            self.runs.get_mut(&(job.clone(), run))?,
        );
        let position = *open.units.entry(index).or_insert(self.units.len());
        if position == self.units.len() {
            self.units.push(Unit {
                workload: job.clone(),
                needs,
                wanted: Some(open.wanted),
                held: Vec::new(),
                tasks: Vec::new(),
                count: 1,
            });
        }
        self.units[position].held.push((at, None));
        self.units[position].tasks.push(task.clone());
        Some(())
    }

    fn end_index(&mut self, job: &JobName, run: u64, index: u32, at: Time) -> Option<()> {
        let (began, ended) =
            self.units[*self.runs.get(&(job.clone(), run))?.units.get(&index)?].held.last_mut()?;
        ended.get_or_insert(at.max(*began));
        Some(())
    }

    /// Notes the instances that are still missing after all events of one moment.
    pub(super) fn end_entry(&mut self, at: Time) {
        for id in std::mem::take(&mut self.changed) {
            let count =
                self.state.service(&id).and_then(|service| missing_instances(service)).unwrap_or(0);
            self.missing.entry(id).or_default().resize(count, at);
        }
    }

    /// Returns whether a run that was requested by `until` has an index that was never launched.
    pub(crate) fn has_queue(&self, until: Time) -> bool {
        self.queued().any(|unit| unit.wanted <= Some(until))
    }

    fn queued(&self) -> impl Iterator<Item = Unit> {
        self.runs.iter().filter_map(|((name, number), open)| {
            let job = self.state.jobs.get(name)?;
            let run = job
                .active
                .get(number)
                .filter(|run| run.stopping.is_none() && !run.is_interrupted)?;
            let returned = run.retries.values().filter(|attempt| attempt.is_unstarted()).count();
            let assigned: usize = run
                .running
                .values()
                .filter_map(|attempt| Some(attempt.open_slot()?.queued.len()))
                .sum();
            let (count, needs) = (
                run.fresh_count() as usize + returned + assigned,
                job.spec_of(run).task.needs.clone(),
            );
            (count > 0).then(|| Unit {
                workload: name.clone(),
                needs,
                wanted: Some(open.wanted),
                held: Vec::new(),
                tasks: Vec::new(),
                count,
            })
        })
    }

    /// Lists what was launched, and what still waits.
    pub(crate) fn units(&self) -> Vec<Unit> {
        let mut units: Vec<Unit> = self.units.iter().cloned().chain(self.queued()).collect();
        for service in self.state.services.values() {
            units.extend(self.missing.get(&service.id).into_iter().flatten().map(|since| Unit {
                workload: service.id.as_str().into(),
                needs: service.current.spec.needs.clone(),
                wanted: Some(*since),
                held: Vec::new(),
                tasks: Vec::new(),
                count: 1,
            }));
        }
        units
    }
}

fn missing_instances(service: &Service) -> Option<usize> {
    let lifecycle = &service.current.spec.lifecycle;
    let is_due = !lifecycle.stopped && (!lifecycle.step || service.active_rollout().is_some());
    let Scale::Count(count) = service.target().filter(|_| is_due)?.scale else { return None };
    let exited = service.exits.as_ref().map_or(0, |exits| exits.succeeded + exits.failed);
    (count.saturating_sub(exited) as usize)
        .checked_sub(service.instances.values().filter(|instance| !instance.is_stopped()).count())
}
