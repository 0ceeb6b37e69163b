//! Adds what the agents' samples show: failing requests, the memory before a kill, and what fills a disk.

use std::sync::Arc;

use http::request::Parts;
use platform_state::conditions::Code;
use query::incidents::{Incident, LIMIT_DEFAULT, Report, time_text};
use task_samples::api::{
    FAILING_ERRORS_MIN, Grouping, POINTS_MAX, Query, Sample, Usage, is_failing,
};
use task_usage::names::short_name;

use crate::frontends::http::caller;
use crate::frontends::usage::collect;
use crate::service::master::Master;

/// The interval and the retention of the agents' samples.
pub(super) const INTERVAL_MS: u64 = 10_000;
const RETENTION_MS: u64 = 7 * 86_400_000;
/// The number of steps in which a period is searched.
const STEPS: u64 = 144;
/// Failing requests after a longer pause are another incident.
const PAUSE_MS_MAX: u64 = 600_000;
/// Requests that succeed for this long separate two outages, which can have different causes.
const RECOVERY_MS: u64 = 30_000;
/// The number of outages that one incident is divided into. The first takes all earlier ones.
const OUTAGES_MAX: usize = 4;
/// Disks are measured once a minute, so the sample with the cause can follow the fault.
const DISK_MARGIN_MS: u64 = 150_000;
/// Coarser samples cannot show that growth was sudden.
const SPIKE_MS_MAX: u64 = 120_000;
const SHOWN_MAX: usize = 5;

pub(super) async fn read(master: &Arc<Master>, parts: &Parts, query: &Query) -> Option<Usage> {
    collect(master, parts, &caller::permissions(master, parts), query).await.ok()
}

fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes >> 20)
}

/// Adds the incidents that cause no event.
pub(super) async fn discover(master: &Arc<Master>, parts: &Parts, report: &mut Report) {
    let until = report.until.min(master.now().0);
    let since = report.since.max(master.now().0.saturating_sub(RETENTION_MS));
    if since >= until || report.paths.is_empty() {
        return;
    }
    // The first segment selects both the services and the jobs below a path.
    let name = if let [only] = &report.paths[..] {
        only.split('/').nth(1).unwrap_or_default()
    } else {
        ""
    };
    let host = report.host.clone().unwrap_or_default();
    let query =
        Query { name: name.into(), host, since, until, points: STEPS, by: Grouping::Workload };
    let Some(usage) = read(master, parts, &query).await else {
        report
            .warnings
            .push("cannot read the agents' samples, so failing requests are missing".into());
        return;
    };
    let mut found = Vec::new();
    for series in usage.series.iter().filter(|it| !it.workload.is_empty()) {
        let during = |run: &[&Sample]| Incident {
            last: (run[run.len() - 1].time + usage.step_ms).min(until),
            ..Incident::of_workload(&series.workload, run[0].time.max(since))
        };
        let is_near = |a: &&Sample, b: &&Sample| {
            b.time.saturating_sub(a.time) <= PAUSE_MS_MAX.max(usage.step_ms)
        };
        let failing: Vec<_> = series.samples.iter().filter(|it| it.errors > 0).collect();
        for run in failing.chunk_by(is_near) {
            let (errors, requests) = totals(run);
            // The threshold is for one minute, and a longer step must not dilute a short outage.
            let minutes = (usage.step_ms / 60_000).max(1);
            if is_failing(requests, errors)
                || run.iter().any(|it| is_failing(it.requests / minutes, it.errors))
            {
                found.push(failed_requests(run, during(run)));
            }
        }
        let is_new = |it: &&Sample| !has_oom_kill(report, &series.workload, it.time, usage.step_ms);
        let kills: Vec<_> =
            series.samples.iter().filter(|it| it.oom_kills > 0).filter(is_new).collect();
        if !kills.is_empty() {
            let (kind, summary) =
                (Code::OUT_OF_MEMORY.name.into(), "had a process OOM-killed".into());
            let (cause, count) = (
                Some("its container or its host ran out of memory".into()),
                kills.iter().map(|it| it.oom_kills).sum(),
            );
            let host = report.host.clone();
            found.push(Incident { kind, summary, cause, count, host, ..during(&kills) });
        }
    }
    let (mut found, others): (Vec<_>, _) =
        found.into_iter().partition(|it| report.covers(&it.name));
    report.related = others;
    if usage.truncated || found.len() > LIMIT_DEFAULT {
        report
            .warnings
            .push("there are too many samples to list all failing requests; give a name".into());
    }
    found.sort_by_key(|it| std::cmp::Reverse(it.last));
    report.incidents.extend(found.into_iter().take(LIMIT_DEFAULT));
    warn_of_missing_hosts(&usage, report);
    report.connections = usage.connections;
}

/// Returns the numbers of errors and of requests.
fn totals(run: &[&Sample]) -> (u64, u64) {
    (run.iter().map(|it| it.errors).sum(), run.iter().map(|it| it.requests).sum())
}

fn failed_requests(run: &[&Sample], period: Incident) -> Incident {
    let (errors, requests) = totals(run);
    let summary = format!("failed {errors} of {requests} requests");
    Incident { kind: Code::REQUESTS.name.into(), summary, ..period }
}

/// Limits an incident of failing requests to its latest outage, and returns the earlier ones. The steps of a whole period hide
/// the recoveries between them, so the cause of the first would be blamed for all.
pub(super) async fn split_outages(
    master: &Arc<Master>,
    parts: &Parts,
    incident: &mut Incident,
) -> Option<Vec<Incident>> {
    if !incident.is_any(&[Code::REQUESTS]) {
        return None;
    }
    let (name, since, until) = (incident.name.clone(), incident.first, incident.last);
    let query = Query {
        name,
        since,
        until,
        points: POINTS_MAX,
        by: Grouping::Workload,
        ..Query::default()
    };
    let usage = read(master, parts, &query).await.filter(|it| !it.truncated)?;
    let series = usage.series.iter().find(|it| it.workload == incident.name)?;
    let mut found = Vec::new();
    for run in outages(&series.samples, usage.step_ms) {
        let last = until.min(run.last()?.time + usage.step_ms);
        let period = Incident::of_workload(&incident.name, run.first()?.time.max(since));
        found.push(failed_requests(&run, Incident { last, ..period }));
    }
    *incident = found.pop()?;
    Some(found)
}

/// Returns the samples with errors of each outage, oldest first.
fn outages(samples: &[Sample], step_ms: u64) -> Vec<Vec<&Sample>> {
    let (mut runs, mut successes) = (Vec::<Vec<&Sample>>::new(), 0);
    for sample in samples {
        if sample.errors == 0 {
            successes += sample.requests;
            continue;
        }
        let previous = runs.last().and_then(|run| run.last());
        let has_recovered = successes >= FAILING_ERRORS_MIN
            && previous.is_some_and(|it| it.time + step_ms + RECOVERY_MS <= sample.time);
        match runs.last_mut() {
            Some(run) if !has_recovered => run.push(sample),
            _ => runs.push(vec![sample]),
        }
        successes = 0;
    }
    runs.retain(|run| totals(run).0 >= FAILING_ERRORS_MIN);
    let latest = runs.split_off(runs.len().saturating_sub(OUTAGES_MAX - 1));
    let earlier = (!runs.is_empty()).then(|| runs.concat());
    earlier.into_iter().chain(latest).collect()
}

/// Returns whether the journal has an OOM kill of a workload during the step that begins at `time`, or next to it.
fn has_oom_kill(report: &Report, workload: &str, time: u64, step_ms: u64) -> bool {
    let margin = 2 * step_ms + INTERVAL_MS;
    let mut own = report
        .incidents
        .iter()
        .filter(|it| it.is_any(&[Code::OUT_OF_MEMORY]) && it.name == workload);
    own.any(|it| (it.first.saturating_sub(margin)..=it.last + margin).contains(&time))
}

fn warn_of_missing_hosts(usage: &Usage, report: &mut Report) {
    if let [first, others @ ..] = &usage.missing[..] {
        let more = if others.is_empty() {
            String::new()
        } else {
            format!(" and {} more hosts", others.len())
        };
        report.warnings.push(format!(
            "the logs and samples of {}{more} are missing: {}",
            first.hostname, first.cause
        ));
    }
}

/// Finds the instance of a process's OOM kill, and its time, which a step of the whole period gives only roughly.
pub(super) async fn locate_kills(
    master: &Arc<Master>,
    parts: &Parts,
    incident: &mut Incident,
) -> Option<()> {
    let (name, host) = (incident.name.clone(), incident.host.clone().unwrap_or_default());
    let (since, until) = (incident.first, incident.last);
    let query = Query { name, host, since, until, points: 1000, by: Grouping::Instance };
    let usage = read(master, parts, &query).await.filter(|it| !it.truncated)?;
    let mut kills = Vec::new();
    for series in usage.series.iter().filter(|it| it.workload == incident.name) {
        kills.extend(series.samples.iter().filter(|it| it.oom_kills > 0).map(|it| (it, series)));
    }
    kills.sort_by_key(|(sample, _)| sample.time);
    let ((first, _), (last, series)) = (kills.first()?, kills.last()?);
    (incident.first, incident.last) = (first.time.max(since), until.min(last.time + usage.step_ms));
    incident.host = Some(series.hostname.clone());
    let limit = Some(last.memory_limit_bytes).filter(|it| *it > 0);
    let limit = limit.map_or_else(|| "none".into(), megabytes);
    incident.add(
        "instance",
        [format!("{} on {}, memory limit: {limit}", series.instance, series.hostname)],
    );
    Some(())
}

/// Adds the course of a killed task's memory.
pub(super) async fn add_memory(
    master: &Arc<Master>,
    parts: &Parts,
    incident: &mut Incident,
) -> Option<()> {
    let (name, host) =
        (short_name(incident.task_id.as_ref()?), incident.host.clone().unwrap_or_default());
    let (since, until) = (incident.last.saturating_sub(RETENTION_MS), incident.last + INTERVAL_MS);
    let mut query = Query { name, host, since, until, points: 1000, by: Grouping::Instance };
    let own = |usage: Usage| {
        usage.series.into_iter().find(|it| it.workload == incident.name).map(|it| it.samples)
    };
    // The first query finds the task's lifetime, which determines the resolution of the second.
    query.since = own(read(master, parts, &query).await?)?.first()?.time;
    let usage = read(master, parts, &query).await?;
    let step_ms = usage.step_ms;
    let mut samples = own(usage)?;
    // A stateful instance keeps its name, so the samples can include its earlier and later tasks.
    samples.retain(|it| it.time + step_ms <= incident.last);
    let samples = samples.rsplit(|it| it.oom_kills > 0).find(|it| !it.is_empty())?;
    let limit = samples.iter().map(|it| it.memory_limit_bytes).max()?;
    let course: Vec<_> = samples
        .iter()
        .filter_map(|it| Some((it.time, it.memory_bytes.filter(|it| *it > 0)?)))
        .collect();
    if let Some((cause, shape)) = incident.cause.as_mut().zip(shape(&course, limit, step_ms)) {
        *cause = format!("{shape}; {cause}");
    }
    let shown = course.iter().rev().step_by(course.len().div_ceil(SHOWN_MAX).max(1)).rev();
    incident.add(
        "memory",
        shown.map(|(time, bytes)| {
            format!("{}  {} of {}", time_text(*time), megabytes(*bytes), megabytes(limit))
        }),
    );
    Some(())
}

/// Distinguishes a leak from a spike, if the samples allow that.
fn shape(course: &[(u64, u64)], limit: u64, step_ms: u64) -> Option<String> {
    let (first, middle, last) = (course.first()?.1, course[course.len() / 2].1, course.last()?.1);
    let step = limit / 10;
    if limit > 0 && first + step <= middle && middle + step <= last && last >= limit / 2 {
        Some(format!(
            "its memory grew steadily from {} to {}, as with a leak",
            megabytes(first),
            megabytes(last)
        ))
    } else {
        (last < limit / 2 && step_ms <= SPIKE_MS_MAX)
            .then(|| format!("its memory spiked from {}", megabytes(last)))
    }
}

/// Adds the largest users of a full disk.
pub(super) async fn add_disk(
    master: &Arc<Master>,
    parts: &Parts,
    incident: &mut Incident,
) -> Option<()> {
    let (since, until) =
        (incident.last.saturating_sub(DISK_MARGIN_MS), incident.last + DISK_MARGIN_MS);
    let query = Query {
        host: incident.name.clone(),
        since,
        until,
        points: STEPS,
        by: Grouping::Workload,
        ..Query::default()
    };
    let series = read(master, parts, &query).await?.series.into_iter();
    let mut users: Vec<_> = series
        .filter_map(|it| {
            Some((it.samples.iter().filter_map(|it| it.disk_bytes).max()?, it.workload))
        })
        .collect();
    users.retain(|(bytes, _)| bytes >> 20 > 0);
    users.sort_by(|a, b| b.cmp(a));
    let (bytes, largest) = users.first()?;
    incident.cause = Some(format!(
        "{}; the largest workload on it was {largest}, with {}",
        incident.cause.as_ref()?,
        megabytes(*bytes)
    ));
    incident.add(
        "disk",
        users.iter().take(SHOWN_MAX).map(|(bytes, name)| format!("{}  {name}", megabytes(*bytes))),
    );
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successful_requests_separate_outages() {
        // Each letter is a sample: all requests fail, one fails, all succeed, or there are none.
        let starts = |course: &str| -> Vec<u64> {
            let sample = |(letter, at): (char, u64)| {
                let (requests, errors) = match letter {
                    'F' => (10, 10),
                    'f' => (10, 1),
                    '.' => (10, 0),
                    _ => (0, 0),
                };
                Sample { time: at * INTERVAL_MS, requests, errors, ..Sample::default() }
            };
            let samples: Vec<_> = course.chars().zip(0..).map(sample).collect();
            outages(&samples, INTERVAL_MS).iter().map(|run| run[0].time / INTERVAL_MS).collect()
        };
        assert_eq!(starts("FF...FF"), [0, 5]);
        assert_eq!(starts("FF..FF"), [0]);
        assert_eq!(starts("FF____FF"), [0]);
        assert_eq!(starts("f...FF...f"), [4]);
        assert_eq!(starts("F...F...F...F...F"), [0, 8, 12, 16]);
    }

    #[test]
    fn a_leak_differs_from_a_spike() {
        let of = |course: &[u64]| {
            shape(
                &course.iter().map(|it| (0, it << 20)).collect::<Vec<_>>(),
                100 << 20,
                INTERVAL_MS,
            )
        };
        assert_eq!(
            of(&[10, 50, 90]).as_deref(),
            Some("its memory grew steadily from 10 MB to 90 MB, as with a leak")
        );
        assert_eq!(of(&[10, 11, 10]).as_deref(), Some("its memory spiked from 10 MB"));
        assert_eq!([of(&[]), of(&[5, 90, 91]), of(&[10, 10, 95])], [None, None, None]);
    }
}
