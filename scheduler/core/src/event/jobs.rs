//! Applies the events of jobs.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use platform_state::namespaces::prefix_of_job;
use statemachine::Time;

use crate::model::{
    Attempt, AttemptEnd, HISTORY_MAX, Images, Input, Job, JobName, JobSpec, Owner, RESULTS_MAX,
    Round, Rounds, Run, RunCause, RunOutcome, Selection, Skip, State, Totals, Trail, Usage,
    Verdict,
};

impl State {
    pub(super) fn job_mut(&mut self, name: &str) -> Option<&mut Job> {
        self.jobs.get_mut(name).map(Arc::make_mut)
    }

    pub(super) fn run_mut(&mut self, job: &str, run: u64) -> Option<&mut Run> {
        self.job_mut(job)?.active.get_mut(&run).map(Arc::make_mut)
    }

    pub(super) fn define_job(
        &mut self,
        name: &JobName,
        at: Time,
        spec: &Arc<JobSpec>,
        next: Option<Time>,
    ) {
        self.unlink_job(name);
        let job = Arc::make_mut(self.jobs.entry(name.clone()).or_insert_with(|| {
            Arc::new(Job {
                name: name.clone(),
                spec: spec.clone(),
                defined_at: at,
                author: None,
                is_removed: false,
                next,
                handled_until: Time(0),
                satisfied: OrdSet::new(),
                active: OrdMap::new(),
                history: Vector::new(),
                skips: Vector::new(),
                totals: Totals::default(),
                revisions: OrdMap::new(),
                archive: OrdMap::new(),
                rounds: Rounds::default(),
                active_bytes: 0,
            })
        }));
        job.retire_definition();
        let has_other_parents = job.spec.parents() != spec.parents();
        (job.spec, job.defined_at, job.is_removed, job.next) = (spec.clone(), at, false, next);
        let kept = job.satisfied.iter().filter(|it| spec.parents().contains(it));
        job.satisfied = kept.cloned().collect();
        if has_other_parents {
            job.adjust_rounds();
        }
        self.link_job(name, spec);
        self.version = self.version.max(at);
    }

    pub(super) fn delete_job(&mut self, name: &JobName) -> Option<()> {
        self.unlink_job(name);
        let job = self.job_mut(name)?;
        (job.is_removed, job.next) = (true, None);
        Some(())
    }

    fn unlink_job(&mut self, name: &JobName) {
        let Some(job) = self.jobs.get(name) else { return };
        for parent in job.spec.parents() {
            self.children.remove(&(parent.clone(), name.clone()));
        }
    }

    pub(super) fn skip_slots(&mut self, name: &str, skip: Skip, next: Option<Time>) -> Option<()> {
        let job = self.job_mut(name)?;
        let total = if skip.is_overlap { &mut job.totals.overlaps } else { &mut job.totals.missed };
        *total += u64::from(skip.count);
        job.handled_until = next.map_or(skip.at, |it| Time(it.0.saturating_sub(1)).min(skip.at));
        job.next = next;
        for _ in 0..skip.count {
            job.rounds.ready.pop_front();
        }
        push_bounded(&mut job.skips, skip, HISTORY_MAX);
        Some(())
    }

    pub(super) fn create_run(
        &mut self,
        name: &str,
        (number, cause, due): (u64, RunCause, Time),
        arguments: Option<Arc<str>>,
        next: Option<Time>,
    ) -> Option<()> {
        let job = self.job_mut(name)?;
        match cause {
            RunCause::Schedule => (job.handled_until, job.next) = (due, next),
            RunCause::Parents => {
                job.satisfied.clear();
                job.rounds.ready.pop_front();
            }
            RunCause::Manual => {}
        }
        job.totals.runs = number;
        let run = Run {
            number,
            cause,
            due,
            arguments,
            count: job.spec.count,
            started_at: None,
            next_index: 0,
            running: OrdMap::new(),
            retries: OrdMap::new(),
            succeeded: 0,
            failed: 0,
            results: Vector::new(),
            stopping: None,
            outcome: None,
            is_interrupted: false,
            input: None,
            revision: 0,
            selection: None,
            trail: Trail::default(),
            superseded: Vector::new(),
            gang_ends: Vector::new(),
            parallelism: None,
            images: Images::default(),
            awaits_image: None,
        };
        job.active.insert(number, Arc::new(run));
        Some(())
    }

    /// Binds a new run to its definition and, if it repeats a run, to that run's unfinished indexes.
    pub(super) fn give_input(&mut self, name: &str, number: u64, input: &Arc<Input>) -> Option<()> {
        let job = self.job_mut(name)?;
        let repeated = input.repeats.and_then(|it| job.run(it));
        let kept = repeated.as_ref().filter(|_| input.keeps_definition).map(|it| it.revision);
        let revision = kept.or_else(|| job.current_revision()).unwrap_or(number);
        job.revisions.entry(revision).or_default().active += 1;
        job.active_bytes += u64::from(input.bytes);
        let run = Arc::make_mut(job.active.get_mut(&number)?);
        (run.input, run.revision) = (Some(input.clone()), revision);
        if let Some(repeated) = repeated {
            let indexes = repeated.unfinished();
            let size = indexes.len();
            run.selection = Some(Box::new(Selection { indexes, size, fresh: size }));
            run.count = repeated.count;
        }
        Some(())
    }

    pub(super) fn launch_attempt(
        &mut self,
        name: &JobName,
        number: u64,
        attempt: &Attempt,
    ) -> Option<()> {
        let run = self.run_mut(name, number)?;
        if attempt.index < run.next_index {
            let (key, _) = run.retries.iter().find(|((_, index), _)| *index == attempt.index)?;
            let key = *key;
            let earlier = run.retries.remove(&key).filter(|it| !it.is_unstarted());
            if let Some(earlier) = earlier.filter(|_| run.input.is_some()) {
                push_bounded(&mut run.superseded, earlier, RESULTS_MAX);
            }
        } else {
            run.take_fresh(attempt.index);
        }
        if run.input.is_some() {
            run.trail.place(attempt.index, attempt.number, attempt.agent);
        }
        run.started_at.get_or_insert(attempt.launched_at);
        run.running.insert(attempt.index, attempt.clone());
        self.owners
            .insert(attempt.task.clone(), Owner::Attempt(name.clone(), number, attempt.index));
        Some(())
    }

    pub(super) fn end_attempt(
        &mut self,
        name: &str,
        (number, index): (u64, u32),
        end: &AttemptEnd,
    ) -> Option<()> {
        let run = self.run_mut(name, number)?;
        let attempt = Attempt { end: Some(end.clone()), ..run.running.remove(&index)? };
        let task = attempt.task.clone();
        if let Some(usage) = end.usage {
            run.trail.measure(index, attempt.number, (end.code(), usage));
        }
        if run.running.is_empty() && !run.gang_ends.is_empty() {
            run.gang_ends.clear();
        }
        match end.verdict {
            Verdict::Retry(at) => drop(run.retries.insert((at, index), attempt)),
            Verdict::Displaced => drop(run.retries.insert((Time(0), index), attempt)),
            Verdict::Succeeded | Verdict::Failed => run.conclude(attempt),
        }
        self.owners.remove(&task);
        self.borrowers.remove(&task);
        self.count_usage(name, end.usage.as_slice())
    }

    /// Adds the usage of attempts to the totals of their job and its namespace.
    pub(super) fn count_usage(&mut self, name: &str, attempts: &[Usage]) -> Option<()> {
        let namespace = prefix_of_job(name)
            .filter(|prefix| self.platform.namespaces.created_at(prefix).is_some());
        for usage in attempts {
            self.job_mut(name)?.totals.usage.add(*usage);
            if let Some(namespace) = namespace {
                self.job_usage.entry(namespace.into()).or_default().add(*usage);
            }
        }
        Some(())
    }

    pub(super) fn end_run(
        &mut self,
        name: &JobName,
        number: u64,
        at: Time,
        outcome: RunOutcome,
    ) -> Option<()> {
        let job = self.job_mut(name)?;
        let mut run = Arc::unwrap_or_clone(job.active.remove(&number)?);
        for (_, attempt) in std::mem::take(&mut run.retries) {
            if run.input.is_some() {
                run.trail.abandoned.insert(attempt.index);
            }
            run.retain_result(attempt);
        }
        run.outcome = Some((at, outcome));
        let (round, is_soft_error) = (run.round().cloned(), job.spec_of(&run).is_soft_error);
        if let Some((input, revision)) =
            run.input.as_ref().zip(job.revisions.get_mut(&run.revision))
        {
            (revision.active, revision.ended) = (revision.active - 1, revision.ended + 1);
            job.active_bytes -= u64::from(input.bytes);
        }
        let oldest = push_bounded(&mut job.history, Arc::new(run), HISTORY_MAX);
        match outcome {
            RunOutcome::Succeeded => self.count_success(name, at, round.as_ref())?,
            RunOutcome::Failed => {
                job.totals.errors += 1;
                job.totals.errors_since_success += 1;
                job.totals.last_error = Some(at);
                if is_soft_error {
                    self.satisfy_children(name, round.as_ref());
                }
            }
            RunOutcome::Cancelled | RunOutcome::Replaced => {}
        }
        self.archive_run(name, oldest?, at)
    }

    pub(super) fn count_success(
        &mut self,
        name: &JobName,
        at: Time,
        round: Option<&Arc<Round>>,
    ) -> Option<()> {
        let totals = &mut self.job_mut(name)?.totals;
        totals.successes += 1;
        (totals.errors_since_success, totals.last_success) = (0, Some(at));
        self.satisfy_children(name, round);
        Some(())
    }
}

/// Appends an item, and returns the oldest if that no longer fits.
fn push_bounded<T: Clone>(history: &mut Vector<T>, item: T, limit: usize) -> Option<T> {
    history.push_back(item);
    if history.len() > limit { history.pop_front() } else { None }
}
