//! Applies the events of jobs.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use statemachine::Time;

use crate::model::{
    Attempt, AttemptEnd, HISTORY_MAX, Job, JobName, JobSpec, Owner, RESULTS_MAX, Run, RunCause,
    RunOutcome, Skip, State, Totals, Verdict,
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
            })
        }));
        (job.spec, job.defined_at, job.is_removed, job.next) = (spec.clone(), at, false, next);
        let kept = job.satisfied.iter().filter(|it| spec.parents().contains(it));
        job.satisfied = kept.cloned().collect();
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
        push_bounded(&mut job.skips, skip);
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
            RunCause::Parents => job.satisfied.clear(),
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
        };
        job.active.insert(number, Arc::new(run));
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
            run.retries.remove(&key);
        }
        run.next_index = run.next_index.max(attempt.index.saturating_add(1));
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
        match end.verdict {
            Verdict::Retry(at) => drop(run.retries.insert((at, index), attempt)),
            Verdict::Displaced => drop(run.retries.insert((Time(0), index), attempt)),
            Verdict::Succeeded => {
                run.succeeded += 1;
                retain_result(run, attempt);
            }
            Verdict::Failed => {
                run.failed += 1;
                retain_result(run, attempt);
            }
        }
        self.owners.remove(&task);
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
            retain_result(&mut run, attempt);
        }
        run.outcome = Some((at, outcome));
        push_bounded(&mut job.history, Arc::new(run));
        match outcome {
            RunOutcome::Succeeded => self.count_success(name, at)?,
            RunOutcome::Failed => {
                job.totals.errors += 1;
                job.totals.errors_since_success += 1;
                job.totals.last_error = Some(at);
                if job.spec.is_soft_error {
                    self.satisfy_children(name);
                }
            }
            RunOutcome::Cancelled | RunOutcome::Replaced => {}
        }
        Some(())
    }

    pub(super) fn count_success(&mut self, name: &JobName, at: Time) -> Option<()> {
        let totals = &mut self.job_mut(name)?.totals;
        totals.successes += 1;
        (totals.errors_since_success, totals.last_success) = (0, Some(at));
        self.satisfy_children(name);
        Some(())
    }

    fn satisfy_children(&mut self, parent: &JobName) {
        let children: Vec<JobName> = self.children_of(parent).cloned().collect();
        for child in children {
            if let Some(child) = self.job_mut(&child).filter(|it| !it.spec.is_suspended) {
                child.satisfied.insert(parent.clone());
            }
        }
    }
}

fn retain_result(run: &mut Run, attempt: Attempt) {
    if run.results.len() < RESULTS_MAX {
        run.results.push_back(attempt);
    } else if !attempt.has_succeeded()
        && let Some(position) = run.results.iter().position(Attempt::has_succeeded)
    {
        run.results.set(position, attempt);
    }
}

fn push_bounded<T: Clone>(history: &mut Vector<T>, item: T) {
    history.push_back(item);
    if history.len() > HISTORY_MAX {
        history.pop_front();
    }
}
