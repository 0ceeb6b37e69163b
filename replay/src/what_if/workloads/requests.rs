//! Repeats a recorded request in the simulated scheduler, whose state may have diverged.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::model::{JobName, JobSpec};
use scheduler_core::services::{Command, Rejection};
use scheduler_core::{Event, Host, Scheduler, jobs};

use super::durations::RunId;
use super::script::Request;

/// The recorded counterpart of each simulated run.
pub(super) type Counterparts = BTreeMap<(JobName, u64), RunId>;

pub(super) fn repeat(
    scheduler: &mut Scheduler,
    host: &mut dyn Host,
    runs: &mut Counterparts,
    request: &Request,
) -> Result<(), Rejection> {
    match request {
        Request::Fact(event) => scheduler.assume(host, event),
        Request::Deploy(change) => {
            let mut change = (**change).clone();
            change.deleted.retain(|id| scheduler.state().service(id).is_some());
            scheduler.decide(host, &Command::Change(change))?;
        }
        // A job is often deleted because it has finished, which can take longer here. Recorded cancellations are requests of their own.
        Request::DeleteJob(name) => {
            let Some(job) = scheduler.state().job(name) else { return Ok(()) };
            let spec = Arc::new(JobSpec { is_suspended: true, ..JobSpec::clone(&job.spec) });
            let suspended = Event::JobDefined { job: name.clone(), spec, next: None, author: None };
            let event = if job.active.is_empty() {
                Event::JobDeleted { job: name.clone() }
            } else {
                suspended
            };
            scheduler.assume(host, &event);
        }
        Request::OfRun(id, event) => {
            return repeat_for_run(scheduler, host, runs, *id, Event::clone(event));
        }
    }
    Ok(())
}

fn repeat_for_run(
    scheduler: &mut Scheduler,
    host: &mut dyn Host,
    runs: &mut Counterparts,
    id: RunId,
    mut event: Event,
) -> Result<(), Rejection> {
    let Some(known) = event.job().and_then(|name| scheduler.state().jobs.get(name)) else {
        return Ok(());
    };
    let (job, next) = (known.name.clone(), known.totals.runs + 1);
    let command = if let Event::RunCreated { run, input, .. } = &mut event {
        runs.insert((job.clone(), next), id);
        let recorded = std::mem::replace(run, next);
        let Some((repeated, input)) =
            input.as_ref().and_then(|input| Some((input.repeats?, input)))
        else {
            // A command would be rejected for a gang that no longer fits, which must count as waiting.
            scheduler.assume(host, &event);
            return Ok(());
        };
        jobs::Command::Repeat {
            job,
            run: (repeated + next).saturating_sub(recorded),
            uses_latest: !input.keeps_definition,
        }
    } else {
        let Some(&run) =
            known.active.keys().find(|run| runs.get(&(job.clone(), **run)) == Some(&id))
        else {
            return Ok(());
        };
        match event {
            Event::RunScaled { parallelism, .. } => {
                jobs::Command::ScaleRun { job, run, parallelism }
            }
            _ => jobs::Command::StopRun { job, run },
        }
    };
    scheduler.decide_jobs(host, &command)
}
