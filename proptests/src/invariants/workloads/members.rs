//! A planned stop takes down a member of a set only while all the others serve.

use scheduler_core::Event;
use scheduler_core::model::StopCause;

use super::process::Process;
use super::{States, Workloads};
use crate::client::ring::{ID, MEMBERS};
use crate::invariants::{Violation, require};

/// Checks the withdrawals of one entry.
pub(super) fn check(
    all: &Workloads,
    states: States<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    for event in events {
        let Event::InstanceWithdrawn { instance, stopping, .. } = event else { continue };
        let Some(process) = all.of(ID).find(|it| it.task.contains(&instance.to_string())) else {
            continue;
        };
        let is_planned = match stopping.cause {
            StopCause::Outdated | StopCause::Surplus | StopCause::Preempted => true,
            StopCause::Evacuated => !is_forced(all, process, states),
            _ => false,
        };
        // The masters cannot know of a failure before its report, or that a member serves while its agent is away.
        let is_needed = process.has_served && process.serves() && process.is_presumed_alive[0];
        let staying = all.of(ID).filter(|it| it.task != process.task && !it.is_condemned);
        let others =
            staying.filter(|it| it.serves() || it.is_presumed_alive.contains(&true)).count();
        require(
            !is_planned || !is_needed || others + 1 >= MEMBERS.into(),
            "a member stops only while the others serve",
            || format!("{} is withdrawn beside {others} others that serve", process.task),
        )?;
    }
    Ok(())
}

/// Returns whether an operator has limited the drain of a member's host, or that host has the whole set.
fn is_forced(all: &Workloads, process: &Process, States { cluster, .. }: States<'_>) -> bool {
    let agent = process.record(cluster).and_then(|task| cluster.agents.get(&task.agent));
    let is_limited = agent.is_some_and(|agent| {
        agent.drain.as_ref().is_some_and(|drain| drain.max_grace_ns.is_some())
            || cluster.is_in_maintenance(agent.id)
    });
    is_limited || all.of(ID).all(|other| other.start.agent == process.start.agent)
}
