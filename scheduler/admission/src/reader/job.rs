//! Turns the definition of a job into the scheduler's.

use std::sync::Arc;

use scheduler_core::jobs::{
    Calendar, count_from_latest_slot, java_zone, normalize_cron, parse_interval, split_zone,
};
use scheduler_core::model::{
    JobName, JobSpec, Recurrence, RetryPolicy, Schedule, Spec, Timetable, Trigger,
};
use scheduler_core::services::DEPENDENCIES_MAX;
use scheduler_core::template::{MountSource, Template};

use super::service::{fingerprint, permille, restates};
use super::{Reader, Source, run_policy};
use crate::definition::{JobDefinition, Missed, Overlap, ServiceDefinition};
use crate::rules::Errors;

/// Task ids contain the name, and they are file names on the agent.
const NAME_BYTES_MAX: usize = 128;
const SCHEDULE_BYTES_MAX: usize = 1024;
/// The maximum number of indexes in a run.
const COUNT_MAX: u32 = 1_000_000;
const RETRIES_MAX: u32 = 1000;
const LATENESS_MS: u64 = 60_000;
const UNREACHABLE_MS: u64 = 15 * 60_000;

impl Reader<'_> {
    /// Reads one job. Returns `None` after reporting an error.
    pub fn job(
        &mut self,
        given: JobDefinition,
        source: Source<'_>,
    ) -> Option<(JobName, Arc<JobSpec>)> {
        self.require(self.context.authorize_job(&given.name))?;
        self.enter_job(&given.name);
        let (errors, locate) = (self.report.errors.len(), source.locate);
        let mut policy =
            run_policy::read(&given, &mut |field, cause| self.report.error(locate(field), cause));
        let JobDefinition {
            name,
            mut template,
            placement,
            schedule,
            parents,
            suspended,
            count,
            parallelism,
            retries,
            retry_delay,
            retry_factor,
            time_limit,
            unreachable,
            overlap,
            missed,
            lateness_ms,
            soft_error,
            ..
        } = given;
        let earlier = self.context.state.job(&name).map(|it| &it.spec);
        if let Some(earlier) = earlier.filter(|_| !source.document.is_empty()) {
            keep_files(&earlier.task.template, &mut template);
            policy.values.clone_from(&earlier.policy.values);
        }
        let trigger = self.trigger(&name, (schedule.as_ref(), &parents), missed);
        let error = &mut |field: &str, cause: &str| self.report.error(locate(field), cause);
        check(&name, &template, error);
        let trigger = trigger.map_err(|(field, cause)| error(field, &cause)).ok();
        let count = count.unwrap_or(1);
        let parallelism = parallelism.unwrap_or(count);
        check_numbers(count, parallelism, retries, error);
        let factor_permille = permille("retryFactor", retry_factor.unwrap_or(1.0), error);
        self.admit(&name, &template, &source, "name");
        let service = ServiceDefinition { template, placement, ..ServiceDefinition::default() };
        let mut task = self.spec(service, Source { document: Vec::new(), locate });
        task.origin = self.origin_of(&task, earlier.map(|job| &*job.task));
        scheduler_core::stored::imply_origin(&mut task);
        let kept = earlier.map(|it| &it.task).filter(|it| restates(&task, it)).cloned();
        let missed = missed.unwrap_or(Missed::Latest);
        let queues = missed == Missed::All || policy.concurrent_runs.is_some();
        let usual = if queues { Overlap::Queue } else { Overlap::Skip };
        let spec = JobSpec {
            task: kept
                .unwrap_or_else(|| Arc::new(Spec { fingerprint: fingerprint(&task), ..task })),
            trigger: trigger?,
            is_suspended: suspended,
            count,
            parallelism,
            retry: RetryPolicy { retries, delay_ms: retry_delay.map(|it| it.ms), factor_permille },
            time_limit_ms: time_limit.map(|it| it.ms).filter(|it| *it > 0),
            unreachable_ms: unreachable.map_or(UNREACHABLE_MS, |it| it.ms),
            overlap: overlap.unwrap_or(usual).into(),
            missed: missed.into(),
            // The leader handles a slot some milliseconds after its time.
            lateness_ms: lateness_ms.unwrap_or(LATENESS_MS).max(1000),
            is_soft_error: soft_error,
            definition: source.document.into(),
            timetable: schedule,
            policy,
        };
        let spec = keep_unchanged(earlier, spec);
        (self.report.errors.len() == errors && !self.is_exhausted()).then(|| (name.into(), spec))
    }

    fn trigger(
        &self,
        name: &str,
        (schedule, parents): (Option<&Timetable>, &[String]),
        missed: Option<Missed>,
    ) -> Result<Trigger, (&'static str, String)> {
        let (state, now) = (self.context.state, self.context.view.now);
        let earlier = state.job(name).map(|it| &it.spec);
        let timetable = match (schedule, parents) {
            (None, []) => return Ok(Trigger::Manual),
            (None, _) if parents.len() > DEPENDENCIES_MAX => {
                return Err(("parents", format!("must be at most {DEPENDENCIES_MAX}")));
            }
            (None, _) => {
                return Ok(Trigger::After(parents.iter().map(|it| it.as_str().into()).collect()));
            }
            (Some(timetable), []) => timetable,
            (Some(_), _) => {
                return Err(("parents", "a job has either a schedule or parents".into()));
            }
        };
        // An update with the same schedule must not start the series again.
        if let Some(earlier) = earlier.filter(|it| it.timetable.as_ref() == schedule) {
            return Ok(earlier.trigger.clone());
        }
        let (own_zone, text) = split_zone(timetable.expression.trim());
        let zone = own_zone.or(timetable.time_zone.as_deref());
        if timetable.time_zone.as_deref().is_some_and(|it| Some(it) != zone) {
            return Err(("schedule/timeZone", "the expression names another time zone".into()));
        }
        let known =
            zone.map(|it| if text.starts_with('R') { java_zone(it) } else { it.to_owned() });
        known
            .as_deref()
            .map_or(Ok(()), Calendar::check_zone)
            .map_err(|cause| ("schedule/timeZone", cause))?;
        let schedule = if text.len() > SCHEDULE_BYTES_MAX {
            Err(format!("must be at most {SCHEDULE_BYTES_MAX} bytes"))
        } else if text.starts_with('R') {
            parse_interval(text, zone, now)
        } else {
            let zone = zone.unwrap_or("UTC").into();
            normalize_cron(text).map(|it| Schedule { zone, rule: Recurrence::Cron(it.into()) })
        };
        let checked = schedule.and_then(|it| Calendar::new(&it).map(|_| it));
        let mut schedule = checked.map_err(|cause| ("schedule/expression", cause))?;
        if missed.is_none_or(|it| it == Missed::Latest) {
            let handled = state.jobs.get(name).map(|it| it.handled_until);
            count_from_latest_slot(&mut schedule, now, handled.unwrap_or_default());
        }
        Ok(Trigger::Schedule(schedule))
    }
}

/// Keeps the mounts of secrets and files, which Chronos's format lacks, when a client sends a job back in it.
fn keep_files(earlier: &Template, template: &mut Template) {
    for (earlier, container) in earlier.containers.iter().zip(&mut template.containers) {
        for mount in &earlier.mounts {
            let is_file = mount.is_uploaded()
                || matches!(mount.source, MountSource::Secret(_) | MountSource::Group(_));
            if is_file && container.mounts.iter().all(|it| it.path != mount.path) {
                container.mounts.push(mount.clone());
            }
        }
    }
}

/// Returns the earlier definition, with its document, if a typed one only restates it.
fn keep_unchanged(earlier: Option<&Arc<JobSpec>>, spec: JobSpec) -> Arc<JobSpec> {
    let unchanged = earlier.filter(|it| {
        spec.definition.is_empty()
            && ***it == JobSpec { definition: it.definition.clone(), ..spec.clone() }
    });
    unchanged.cloned().unwrap_or_else(|| Arc::new(spec))
}

fn check_numbers(count: u32, parallelism: u32, retries: u32, error: Errors<'_>) {
    for (field, value) in [("count", count), ("parallelism", parallelism)] {
        if !(1..=COUNT_MAX).contains(&value) {
            error(field, &format!("must be an integer from 1 to {COUNT_MAX}"));
        }
    }
    if retries > RETRIES_MAX {
        error("retries", &format!("must be at most {RETRIES_MAX}"));
    }
}

fn check(name: &str, template: &Template, error: Errors<'_>) {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || " _.#-".contains(c);
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    if !starts_well
        || name.ends_with(' ')
        || name.len() > NAME_BYTES_MAX
        || !name.chars().all(is_allowed)
    {
        let cause = format!(
            "must be up to {NAME_BYTES_MAX} letters, digits, spaces and _.#-, and start with a letter, a digit or _"
        );
        let hint =
            if name.contains('/') { "; a job in a namespace is named NAMESPACE.NAME" } else { "" };
        error("name", &(cause + hint));
    }
    if template.has_hooks_or_joins() {
        error("template", "a job cannot have hooks, or join the network of a service");
    }
    let serves = template.containers.iter().any(|it| {
        !it.ports.is_empty() || !it.health_checks.is_empty() || !it.readiness_checks.is_empty()
    });
    if serves || template.pod.is_some() || !template.volumes.is_empty() || template.is_exclusive() {
        error("template", "a job cannot have a pod, ports, checks, or volumes of its own");
    }
}
