//! Decides the requests that create a run: its parameters, its round, and its place in the job's queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::Time;

use crate::event::Event;
use crate::host::View;
use crate::model::{
    INHERITED_BYTES_MAX, Input, Job, JobName, JobSpec, Parameters, Round, RunCause, State,
};
use crate::services::Rejection;

/// The maximum number of active runs of one job, whether they execute or wait.
pub const ACTIVE_RUNS_MAX: usize = 20_000;
/// The maximum size of the parameters, arguments and definitions of one job's active runs.
const ACTIVE_BYTES_MAX: u64 = 64 << 20;
/// The maximum size of the names and values of the parameters in one definition, or in one request.
pub const PARAMETER_BYTES_MAX: usize = 16 << 10;
/// The maximum size of the round of a run that executes. Any parameter still fits into such a round, so none was left out.
const ROUND_BYTES_MAX: usize = INHERITED_BYTES_MAX - PARAMETER_BYTES_MAX;

/// A job with the definition that its next run gets.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) name: &'a JobName,
    pub(super) spec: &'a Arc<JobSpec>,
    /// `None` if the same request creates the job.
    pub(super) job: Option<&'a Job>,
}

impl<'a> Target<'a> {
    pub(super) fn of(job: &'a Job) -> Self {
        Self { name: &job.name, spec: &job.spec, job: Some(job) }
    }

    pub(super) fn next_run(self) -> u64 {
        self.job.map_or(0, |it| it.totals.runs) + 1
    }

    /// Returns the round that the next run starts, for a job without parents.
    pub(super) fn new_round(self, due: Time) -> Round {
        Round { roots: [(self.name.clone(), self.next_run())].into(), due, ..Round::default() }
    }

    /// Builds the input of the next run. The definition's defaults complete the round's parameters.
    pub(super) fn input(self, mut round: Round, arguments: Option<&str>) -> Input {
        for (name, default) in &self.spec.policy.parameters {
            if let Some(value) = default {
                round.parameters.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
        let is_shared =
            self.job.is_some_and(|it| it.current_revision().is_some() && it.spec == *self.spec);
        let definition =
            if is_shared { 0 } else { self.spec.definition.len() + self.spec.task.bytes() };
        let bytes = (round.bytes() + arguments.map_or(0, str::len) + definition) as u32;
        Input { round: Arc::new(round), repeats: None, keeps_definition: false, bytes }
    }

    fn create(
        self,
        view: View<'_>,
        (due, arguments): (Time, Option<Arc<str>>),
        input: Input,
    ) -> Result<Event, Rejection> {
        if let Some(name) = missing_parameter(self.spec, &input.round.parameters) {
            return Err(self.invalid(format!(
                "the parameter '{name}' is required; set it with --param {name}=VALUE"
            )));
        }
        super::gang::check(view, self.spec).map_err(|cause| Rejection::InvalidJob {
            job: self.name.clone(),
            field: "gang",
            cause,
        })?;
        if let Some(cause) = self.job.and_then(fullness) {
            return Err(Rejection::Conflict(format!(
                "the queue of job '{}' is full: {cause}; wait for its runs, or stop them",
                self.name
            )));
        }
        let (job, run, cause) = (self.name.clone(), self.next_run(), RunCause::Manual);
        let input = Some(Arc::new(input));
        Ok(Event::RunCreated { job, run, cause, due, arguments, next: None, input })
    }

    fn invalid(self, cause: String) -> Rejection {
        Rejection::InvalidJob { job: self.name.clone(), field: "parameters", cause }
    }

    fn check(self, given: &Parameters) -> Result<(), Rejection> {
        let declared = &self.spec.policy.parameters;
        let bytes: usize = given.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > PARAMETER_BYTES_MAX || given.values().any(|it| it.contains('\0')) {
            return Err(self.invalid(format!(
                "parameters must be at most {PARAMETER_BYTES_MAX} bytes in all, without a NUL character"
            )));
        }
        let Some(unknown) = given.keys().find(|it| !declared.contains_key(*it)) else {
            return Ok(());
        };
        let names: Vec<&str> = declared.keys().map(|it| &**it).collect();
        let names = if names.is_empty() { "none".into() } else { names.join(", ") };
        Err(self.invalid(format!("unknown parameter '{unknown:.100}'; the job declares {names}")))
    }
}

/// Checks that a run has all its parameters. The error is the message of its tasks.
pub(crate) fn check_round(spec: &JobSpec, round: &Round) -> Result<(), String> {
    if round.bytes() > ROUND_BYTES_MAX {
        return Err(format!(
            "The run's own and inherited parameters exceed {} KiB; pass large values in files",
            ROUND_BYTES_MAX >> 10
        ));
    }
    missing_parameter(spec, &round.parameters).map_or(Ok(()), |name| {
        Err(format!("The parameter '{name}' is required, and no parent has passed it on"))
    })
}

/// Returns a required parameter that has no value.
fn missing_parameter<'a>(spec: &'a JobSpec, values: &Parameters) -> Option<&'a str> {
    let mut required = spec.policy.parameters.iter().filter(|(_, default)| default.is_none());
    required.find(|(name, _)| !values.contains_key(*name)).map(|(name, _)| &**name)
}

/// Returns why a job's queue takes no further run.
pub(super) fn fullness(job: &Job) -> Option<String> {
    if job.active.len() >= ACTIVE_RUNS_MAX {
        Some(format!("it has {ACTIVE_RUNS_MAX} active runs"))
    } else if job.active_bytes >= ACTIVE_BYTES_MAX {
        Some(format!("its runs have {} MiB of parameters and definitions", ACTIVE_BYTES_MAX >> 20))
    } else {
        None
    }
}

/// Creates a manual run.
pub(super) fn start(
    (state, view): (&State, View<'_>),
    target: Target<'_>,
    arguments: Option<&Arc<str>>,
    given: &Parameters,
) -> Result<Event, Rejection> {
    target.check(given)?;
    let mut round = if target.spec.parents().is_empty() {
        target.new_round(view.now)
    } else {
        joined_round(state, target, given, view.now)
    };
    round.parameters.extend(given.clone());
    let input = target.input(round, arguments.map(|it| &**it));
    target.create(view, (view.now, arguments.cloned()), input)
}

/// Returns the round of a result that no parent caused: that of the job's latest run, unless it had other parameters.
pub(super) fn joined_round(
    state: &State,
    target: Target<'_>,
    given: &Parameters,
    now: Time,
) -> Round {
    let has_values =
        |it: &&Arc<Round>| given.iter().all(|(name, value)| it.parameters.get(name) == Some(value));
    if let Some(latest) = target.job.and_then(Job::latest_round).filter(has_values) {
        return Round::clone(latest);
    }
    let mut round = Round { due: now, ..Round::default() };
    let (mut open, mut seen) = (vec![(target.name, target.spec)], BTreeSet::new());
    while let Some((name, spec)) = open.pop() {
        if spec.parents().is_empty() {
            round.roots.insert(name.clone(), 0);
        }
        let parents = spec.parents().iter().filter(|it| seen.insert(*it));
        open.extend(parents.filter_map(|it| Some((it, &state.job(it)?.spec))));
    }
    round
}

/// Creates a run for the indexes of an ended one that did not succeed, with the same slot, arguments and round.
pub(super) fn repeat(
    (state, view): (&State, View<'_>),
    job: &Job,
    number: u64,
    uses_latest: bool,
) -> Result<Event, Rejection> {
    let subject = format!("run {number} of job '{}'", job.name);
    let run = job.run(number).ok_or_else(|| Rejection::NotFound(subject.clone()))?;
    let conflict = |cause: &str| Err(Rejection::Conflict(format!("{subject} {cause}")));
    let Some(round) = run.round() else {
        return conflict("has no recorded input; start a new run");
    };
    let spec = if uses_latest { &job.spec } else { job.spec_of(&run) };
    let store = &state.platform.secrets;
    if run.outcome.is_none() {
        return conflict("has not ended; wait for it, or stop it");
    } else if run.succeeded >= run.size() {
        return conflict("has succeeded, so no index is left to repeat");
    } else if let Some(later) = repetition(job, number) {
        return conflict(&format!(
            "was already repeated by run {later}, which has its indexes now"
        ));
    } else if spec.count != run.count {
        return conflict("has another number of indexes than the job's latest definition");
    } else if spec.task.secrets.iter().any(|(name, it)| store.value(name, *it).is_none())
        || spec.task.template.files().any(|it| !store.files.contains_key(it))
    {
        return conflict("used a secret or file that was replaced; use the latest definition");
    }
    let target = Target { spec, ..Target::of(job) };
    let mut input = target.input(Round::clone(round), run.arguments.as_deref());
    (input.repeats, input.keeps_definition) = (Some(number), !uses_latest);
    // The bitmap of its indexes.
    input.bytes += run.count / 4;
    target.create(view, (run.due, run.arguments.clone()), input)
}

/// Returns the number of the run that repeats a run.
fn repetition(job: &Job, number: u64) -> Option<u64> {
    let archived = job.archive.range(number..).map(|(it, _)| *it);
    let active = job.active.range(number..).map(|(it, _)| *it);
    let mut later = job.history.iter().map(|it| it.number).chain(archived).chain(active);
    later.find(|it| job.run(*it).and_then(|it| it.input.as_ref()?.repeats) == Some(number))
}
