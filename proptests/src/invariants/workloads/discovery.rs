//! Discovery publishes only processes that are known to be alive, and never empties a service for lack of contact.

use master::testing::discovery::publishes;
use statemachine::agent::Agent;

use super::process::Process;
use super::{States, Workloads};
use crate::invariants::{Violation, require};
use crate::network::Network;

/// How long a leader may publish a dead host whose agent is disconnected.
const WITHDRAWAL_MS: u64 = 10_000;

pub(super) fn check(
    all: &Workloads,
    states @ States { cluster, scheduler }: States<'_>,
    network: &Network,
    settled_since: Option<u64>,
    now: u64,
) -> Result<(), Violation> {
    let is_published = |process: &&Process| {
        process
            .record(cluster)
            .is_some_and(|task| publishes(cluster, scheduler, task, process.start.is_checked))
    };
    for service in all.largest.keys() {
        let published: Vec<_> = all.of(service).filter(is_published).collect();
        let unready = published.iter().find(|it| !it.was_healthy).map(|it| &it.task);
        require(unready.is_none(), "only an instance that was healthy is published", || {
            format!("{unready:?}")
        })?;

        let others_serve = published
            .iter()
            .any(|it| it.serves() && it.is_presumed_alive[1] && !is_silent(it, states, network));
        let is_overdue = |process: &&&Process| {
            let since = process.missed_since.zip(settled_since);
            others_serve
                && since.is_some_and(|(missed, settled)| now > missed.max(settled) + WITHDRAWAL_MS)
        };
        let dead = published.iter().find(is_overdue).map(|it| &it.task);
        require(dead.is_none(), "a dead host leaves discovery", || format!("{dead:?}"))?;

        let is_wanted = |it: &&Process| {
            it.has_served && it.serves() && !it.is_condemned && it.record(cluster).is_some()
        };
        let hidden = all.of(service).find(is_wanted);
        let hidden =
            hidden.filter(|_| published.is_empty() && !publishes_ended(all, states, service));
        require(hidden.is_none(), "lost contact does not empty discovery", || {
            let task = hidden.and_then(|it| it.record(cluster));
            let instance = task.and_then(|it| scheduler.instance_of(&it.key.task)).map(|it| it.1);
            format!("{:?} of {instance:?}", task.map(|it| (&it.key.task, &it.statuses)))
        })?;
    }
    Ok(())
}

/// Returns whether the masters have recorded that a process is out of contact, and the stream of its agent really is broken.
/// Such a process is not known to serve, although its agent counts as connected until the ping timeouts.
fn is_silent(
    process: &Process,
    States { cluster, scheduler }: States<'_>,
    network: &Network,
) -> bool {
    let Some(task) = process.record(cluster) else { return false };
    let session = cluster.agents.get(&task.agent).and_then(|it| it.session());
    scheduler.instance_of(&task.key.task).is_some_and(|(_, it)| it.silence.is_some())
        && session.and_then(|it| network.stream(it)).is_none_or(|it| it.broken)
}

/// Returns whether restored masters publish a task that has ended since their backup, and whose agent has yet to report that.
fn publishes_ended(
    all: &Workloads,
    States { cluster, scheduler }: States<'_>,
    service: &str,
) -> bool {
    let own =
        scheduler.services.values().filter(|it| it.id.as_str() == service && all.restores > 0);
    let tasks = own.flat_map(|it| it.instances.values()).flat_map(|it| &it.tasks);
    let ended = tasks.filter(|it| !all.processes.contains_key(&*it.id));
    let has_reported = |agent: &Agent| {
        let since = agent.reregistered_at.filter(|_| agent.connection.is_connected());
        since.is_some_and(|it| cluster.cluster.now.since_ms(it) > WITHDRAWAL_MS)
    };
    ended
        .filter_map(|it| scheduler.task(cluster, &it.id))
        .filter(|it| !cluster.agents.get(&it.agent).is_some_and(|it| has_reported(it)))
        .any(|it| publishes(cluster, scheduler, it, false))
}
