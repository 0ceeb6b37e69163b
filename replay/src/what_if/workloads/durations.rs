//! The recorded run times and results of tasks, and estimates for those that did not end.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::model::{Attempt, AttemptEnd, EndCause, JobName, Path, Run, RunCause, Verdict};
use scheduler_core::{Event, State};
use statemachine::{TaskState, Time};

/// The position of a recorded run. A job that is created again reuses its numbers.
pub(super) type RunId = usize;

/// How a task ends by itself.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// From its launch until the leader has its result.
    pub(super) after_ms: u64,
    /// The message of a failure, which has its exit code.
    pub(super) failure: Option<Arc<str>>,
    pub(super) is_estimate: bool,
}

#[derive(Debug, Default)]
struct RecordedRun {
    /// By the index and the number of its earlier failures.
    outcomes: BTreeMap<(u32, u32), Outcome>,
    /// The run times of its successes.
    samples: Vec<u64>,
    /// How long each index ran that was stopped, or was still running at the end.
    at_least_ms: BTreeMap<u32, u64>,
}

#[derive(Debug, Default)]
pub(super) struct Durations {
    runs: Vec<RecordedRun>,
    /// The latest run with each number.
    pub(super) numbers: BTreeMap<(JobName, u64), RunId>,
    /// The runs that a schedule or a parent started, by their slots.
    slots: BTreeMap<(JobName, Time), RunId>,
    /// The latest run of each job that had a success.
    sampled: BTreeMap<JobName, RunId>,
    /// How long the instances of a definition ran, if they exited and stayed stopped.
    pub(super) lifetimes: BTreeMap<(Path, u64), u64>,
}

fn slot_of(run: &Run) -> Time {
    run.round().map_or(run.due, |round| round.due)
}

impl Durations {
    pub(super) fn add_run(&mut self, job: &JobName, run: &Run) -> RunId {
        let id = self.runs.len();
        self.runs.push(RecordedRun::default());
        self.numbers.insert((job.clone(), run.number), id);
        self.slots
            .extend((run.cause != RunCause::Manual).then(|| ((job.clone(), slot_of(run)), id)));
        id
    }

    /// Notes an event that `state` does not include yet.
    pub(super) fn note(&mut self, state: &State, at: Time, event: &Event) -> Option<()> {
        let running = |job: &JobName, run: &u64, index: &u32| {
            state.jobs.get(job)?.active.get(run)?.running.get(index)
        };
        match event {
            Event::AttemptEnded { job, run, index, end, .. }
            | Event::GangTaskEnded { job, run, index, end, .. } => {
                let attempt = running(job, run, index)?;
                self.add_end(job, *run, attempt, at.since_ms(attempt.launched_at), Some(end));
            }
            Event::TaskSlotAdvanced { job, run, advance } => {
                let total_ms =
                    advance.started_at.since_ms(running(job, run, &advance.index)?.launched_at);
                let count = advance.started.len() as u64;
                for (done, index) in (0..).zip(advance.succeeded()) {
                    let after_ms = total_ms * (done + 1) / count - total_ms * done / count;
                    self.add_end(
                        job,
                        *run,
                        &advance.attempt(index),
                        after_ms,
                        Some(&advance.success()),
                    );
                }
            }
            Event::ExitsChanged { service, exits } if exits.succeeded + exits.failed > 0 => {
                let lifetime_ms = at.since_ms(state.instance_of(&exits.task)?.1.launched_at);
                self.lifetimes.insert((service.clone(), exits.fingerprint), lifetime_ms);
            }
            _ => {}
        }
        Some(())
    }

    /// Records how long an attempt ran. Without an `end`, it still runs.
    pub(super) fn add_end(
        &mut self,
        job: &JobName,
        run: u64,
        attempt: &Attempt,
        after_ms: u64,
        end: Option<&AttemptEnd>,
    ) {
        let Some(id) = self.numbers.get(&(job.clone(), run)) else { return };
        let (recorded, key) = (&mut self.runs[*id], (attempt.index, attempt.failures));
        let is_own_result = |end: &&AttemptEnd| {
            let has_exited =
                matches!(end.state, TaskState::Finished | TaskState::Failed | TaskState::Error);
            end.verdict != Verdict::Displaced && (has_exited || end.cause() == EndCause::TimeLimit)
        };
        let Some(end) = end.filter(is_own_result) else {
            let known_ms = recorded.at_least_ms.entry(attempt.index).or_default();
            *known_ms = after_ms.max(*known_ms);
            return;
        };
        let failure = (end.state != TaskState::Finished).then(|| end.message.clone());
        if failure.is_none() && !recorded.outcomes.contains_key(&key) {
            recorded.samples.push(after_ms);
            self.sampled.insert(job.clone(), *id);
        }
        recorded.outcomes.entry(key).or_insert(Outcome { after_ms, failure, is_estimate: false });
    }

    /// Finds the recorded counterpart of a run that the simulated scheduler has started by itself.
    pub(super) fn counterpart(&self, job: &JobName, run: &Run) -> Option<RunId> {
        self.slots.get(&(job.clone(), slot_of(run))).copied()
    }

    /// Returns how an attempt ends, unless no task of its job has succeeded.
    pub(super) fn outcome(
        &self,
        job: &JobName,
        run: Option<RunId>,
        attempt: &Attempt,
    ) -> Option<Outcome> {
        let own = run.map(|id| &self.runs[id]);
        if let Some(outcome) =
            own.and_then(|own| own.outcomes.get(&(attempt.index, attempt.failures)))
        {
            return Some(outcome.clone());
        }
        let samples = &own
            .filter(|own| !own.samples.is_empty())
            .or_else(|| Some(&self.runs[*self.sampled.get(job)?]))?
            .samples;
        let at_least_ms = own
            .and_then(|own| own.at_least_ms.get(&attempt.index))
            .map_or(0, |known_ms| known_ms + 1);
        Some(Outcome {
            after_ms: samples[attempt.index as usize % samples.len()].max(at_least_ms),
            failure: None,
            is_estimate: true,
        })
    }
}
