//! Decides which events cause a notification, and what it reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::conditions;
use platform_state::failover::{self, Failover};
use platform_state::webhooks::{Kind, Notification, NotifiedCondition, plain_name};
use statemachine::Time;
use statemachine::cluster::FeatureLevel;

use crate::event::Event;
use crate::model::{Job, Outcome, Run, RunCause, RunOutcome, Skip, State, Verdict};

/// The number of ranges of failed indexes that a notification lists.
const RANGES_MAX: usize = 50;
const MESSAGE_CHARS_MAX: usize = 1000;

/// Returns the event that queues the notification of `event`, which is about to be applied to `state`. Both commit in
/// one entry, so no failover can separate them.
pub(crate) fn notice(
    (state, cluster): (&State, &statemachine::State),
    (now, level): (Time, FeatureLevel),
    event: &Event,
) -> Option<Event> {
    let webhooks = &state.platform.webhooks;
    if webhooks.webhooks.is_empty() || crate::planted("NotificationNotQueued") {
        return None;
    }
    let mut others: &[Arc<str>] = &[];
    let notification = match event {
        Event::RunEnded { job, run, outcome } => {
            let job = state.jobs.get(job)?;
            of_run(job, job.active.get(run)?, *outcome)?
        }
        Event::SlotsSkipped { job, skip, .. } => of_skip(job, skip),
        Event::DeploymentEnded {
            deployment,
            outcome: Outcome::Failed { service, cause, rollback },
        } => {
            let then = if rollback.is_some() { ", and is rolled back" } else { "" };
            Notification {
                kind: Kind::DeploymentFailed,
                workload: service.as_str().into(),
                summary: format!("The deployment of service {service} failed{then}.").into(),
                deployment: Some(deployment.to_string().into()),
                message: Some(cause.chars().take(MESSAGE_CHARS_MAX).collect::<String>().into()),
                ..Notification::default()
            }
        }
        Event::Platform(platform_state::Event::Backups(
            platform_state::backups::Event::BackupFailed { subjects, failure },
        )) => {
            // Only the first of consecutive failures is reported.
            let subject =
                subjects.iter().find(|it| !state.platform.backups.failures.contains_key(*it))?;
            let volumes = crate::volumes::list(state, cluster);
            let volume = volumes.iter().find(|it| it.persistence_id.as_ref() == Some(subject));
            Notification {
                kind: Kind::BackupFailed,
                workload: volume.map_or_default(|it| it.service.as_str().into()),
                summary: "A backup has failed; see `mesolith backup status`.".into(),
                message: Some(failure.cause.clone()),
                ..Notification::default()
            }
        }
        Event::Platform(platform_state::Event::Conditions(event)) => of_condition(event)?,
        Event::Platform(platform_state::Event::Failover(failover::Event::FailoverCompleted {
            failover,
            ..
        })) if level >= FeatureLevel::SAFE_DEFAULTS => {
            others = &failover.services;
            of_failover(failover)?
        }
        _ => return None,
    };
    let concerned = others.iter().chain([&notification.workload]);
    let recipients = concerned.flat_map(|name| webhooks.recipients(notification.kind, name));
    let recipients = Vec::from_iter(recipients.collect::<BTreeSet<_>>());
    (!recipients.is_empty())
        .then(|| Event::Platform(webhooks.queue(now, recipients, notification).into()))
}

fn of_failover(failover: &Failover) -> Option<Notification> {
    let Failover { services, former_host, saved_at, stopped_at, .. } = failover;
    let summary = format!(
        "{} lost up to {} s of writes in a failover. Only the copy on host {} has them.",
        services.join(", "),
        stopped_at.since_ms(*saved_at).div_ceil(1000),
        plain_name(former_host)
    );
    Some(Notification {
        kind: Kind::DataLost,
        workload: services.first()?.clone(),
        summary: summary.into(),
        message: Some(crate::volumes::failover::describe(failover).into()),
        ..Notification::default()
    })
}

fn of_condition(event: &conditions::Event) -> Option<Notification> {
    let (start, end) = match *event {
        conditions::Event::ConditionOpened { start, .. } => (start, None),
        conditions::Event::ConditionEnded { start, end, .. } => (start, Some(end)),
        conditions::Event::ConditionChanged { .. } => return None,
    };
    let conditions::Problem { code, kind, object, owner, cause, .. } = event.problem().clone();
    let verb = if end.is_some() { "ended" } else { "begun" };
    let name = plain_name(&object);
    Some(Notification {
        kind: if end.is_some() { Kind::ConditionEnded } else { Kind::ConditionOpened },
        workload: owner.unwrap_or_default(),
        summary: format!("The condition {code} of {name} has {verb}.").into(),
        message: Some(cause),
        condition: Some(NotifiedCondition { code, kind, object, start, end }),
        ..Notification::default()
    })
}

fn of_run(job: &Job, run: &Run, outcome: RunOutcome) -> Option<Notification> {
    let what = match outcome {
        RunOutcome::Failed if run.size() > 1 => {
            format!("failed: {} of {} indexes failed", run.failed, run.size())
        }
        RunOutcome::Failed => "failed".into(),
        // One slot can replace a whole queue.
        RunOutcome::Replaced if run.started_at.is_none() && run.cause == RunCause::Manual => {
            return None;
        }
        RunOutcome::Replaced => "was replaced by a later run before it had finished".into(),
        RunOutcome::Cancelled if run.stopping.is_none() && run.is_interrupted => {
            "was interrupted by a restore from a backup".into()
        }
        RunOutcome::Succeeded => "succeeded".into(),
        RunOutcome::Cancelled => return None,
    };
    let mut ends = run.results.iter().filter_map(|it| it.end.as_ref());
    let failed = Some(run.failed_indexes()).filter(|it| !it.is_empty());
    Some(Notification {
        kind: if outcome == RunOutcome::Succeeded { Kind::RunSucceeded } else { Kind::RunFailed },
        workload: job.name.clone(),
        summary: format!("Run {} of job {} {what}.", run.number, job.name).into(),
        run: Some(run.number),
        due: Some(run.due),
        failed_indexes: failed.map(|it| it.abbreviate(RANGES_MAX).into()),
        message: ends.find(|it| it.verdict == Verdict::Failed).map(|it| it.message.clone()),
        ..Notification::default()
    })
}

fn of_skip(job: &Arc<str>, skip: &Skip) -> Notification {
    let runs = if skip.count == 1 { "a run".into() } else { format!("{} runs", skip.count) };
    let (kind, summary) = if skip.is_overlap {
        (Kind::RunSkipped, format!("Job {job} skipped {runs}, because earlier runs were active."))
    } else {
        (Kind::RunMissed, format!("Job {job} missed {runs}."))
    };
    let (workload, due) = (job.clone(), Some(skip.first));
    Notification { kind, workload, summary: summary.into(), due, ..Notification::default() }
}
