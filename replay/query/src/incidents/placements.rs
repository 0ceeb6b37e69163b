//! Adds to a report why the latest tasks of its workloads are on their hosts.

use std::collections::BTreeSet;

use event_log::incidents::{Incident, Report};
use history::IndexKey;
use scheduler_core::model::{Service, Uuid};
use scheduler_core::services::container_data::{obstacle, spare_replicas};
use scheduler_core::{Event, Record};
use statemachine::{AgentId, TaskId, Time};

use super::search::{Found, Search};
use crate::why::choice;

/// The number of tasks that are explained. Each reads an entry of the journal.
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
    let latest = launches.split_off(launches.len().saturating_sub(limit.min(PLACEMENTS_MAX)));
    search.look_up(latest.iter().map(|(_, _, task, _)| IndexKey::Task(task).into()))?;
    for (at, name, task, agent) in latest {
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
    let has_other_hosts = search.newest.cluster.agents.len() > 1;
    let is_current = |service: &&std::sync::Arc<Service>| {
        has_other_hosts && service.current.at.0 <= report.until && !service.is_removed
    };
    let services = state.services.values().filter(is_current).filter(|service| {
        report.covers(service.id.as_str())
            && search.may_view(service.id.as_str(), service.current.at)
    });
    let staying: Vec<_> =
        services.filter_map(|service| staying(service, report.until)).take(limit).collect();
    report.placements.extend(staying);
    Ok(())
}

/// Explains why a service whose spread could be better does not move.
fn staying(service: &Service, at: u64) -> Option<Incident> {
    let hosts: BTreeSet<_> = service.instances.values().map(|instance| instance.agent).collect();
    let is_crowded = hosts.len() < service.instances.len()
        || hosts.len() > 1 && !service.current.spec.needs.preferences.is_empty();
    let spare = spare_replicas(service).next();
    let obstacle = obstacle(service).filter(|_| is_crowded || spare.is_some())?;
    let kept = spare.map(|(_, replica)| {
        format!(
            "; replica {} is stopped with its files, and starts if the service is scaled up",
            replica.number
        )
    });
    Some(Incident {
        kind: "stays".into(),
        summary: "does not move to restore the spread".into(),
        cause: Some(format!("{obstacle}{}", kept.unwrap_or_default())),
        ..Incident::of_workload(service.id.as_str(), at)
    })
}

/// Lists the instances that an entry withdraws to complete a move, or to undo one. Neither is an incident.
pub(super) fn moved_instances(records: &[Record]) -> Vec<Uuid> {
    let (mut moved, mut undone) = (Vec::new(), BTreeSet::new());
    for event in records.iter().flat_map(|record| &record.events) {
        match event {
            Event::MoveEnded { instance, failure: None, .. } => moved.push(*instance),
            Event::ReplicaChanged { service, replica, .. } if replica.is_rescued => {
                undone.insert(service);
            }
            Event::InstanceWithdrawn { service, instance, .. } if undone.contains(service) => {
                moved.push(*instance);
            }
            _ => {}
        }
    }
    moved
}
