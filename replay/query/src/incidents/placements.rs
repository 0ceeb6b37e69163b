//! Adds to a report why the latest tasks of its workloads are on their hosts.

use event_log::incidents::{Incident, Report};
use history::IndexKey;
use statemachine::{AgentId, TaskId, Time};

use super::search::{Found, Search};
use crate::why::choice;

/// The number of tasks that are explained. Each takes a lookup in the journal.
const PLACEMENTS_MAX: usize = 10;

/// Explains the newest among the instances of services, and the attempts of the active and the last runs of jobs.
pub(super) fn add(search: &mut Search<'_>, report: &mut Report, limit: usize) -> Found<()> {
    let state = &search.newest.scheduler;
    let mut launches: Vec<(Time, &str, &TaskId, AgentId)> = Vec::new();
    for service in state.services.values().filter(|service| report.covers(service.id.as_str())) {
        for instance in service.instances.values() {
            launches.extend(
                instance.tasks.first().map(|task| {
                    (instance.launched_at, service.id.as_str(), &task.id, instance.agent)
                }),
            );
        }
    }
    for job in state.jobs.values().filter(|job| report.covers(&job.name)) {
        for run in job.active.values().chain(job.history.iter().max_by_key(|run| run.number)) {
            let attempts = run.running.values().chain(run.results.iter());
            launches
                .extend(attempts.map(|attempt| {
                    (attempt.launched_at, &*job.name, &attempt.task, attempt.agent)
                }));
        }
    }
    launches.retain(|(at, name, ..)| {
        (report.since..=report.until).contains(&at.0) && search.may_view(name, *at)
    });
    launches.sort_unstable();
    launches.dedup_by_key(|(_, _, task, _)| *task);
    for (at, name, task, agent) in
        launches.split_off(launches.len().saturating_sub(limit.min(PLACEMENTS_MAX)))
    {
        let Some(index) = search.about(IndexKey::Task(task))?.first().copied() else { continue };
        let Some(reasons) = choice(task, &search.entry(index)?.scheduled) else { continue };
        let host = search.hostname(agent)?;
        report.placements.push(Incident {
            kind: "placed".into(),
            summary: format!("was placed on {host}"),
            cause: Some(reasons),
            index: Some(index),
            host: Some(host),
            task_id: Some(task.to_string()),
            ..Incident::of_workload(name, at.0)
        });
    }
    Ok(())
}
