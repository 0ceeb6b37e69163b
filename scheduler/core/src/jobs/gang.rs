//! Runs whose tasks start, fail and run again together.
//!
//! The attempts of a gang stay in [`Run::running`] until all have terminated. They then get one verdict.

use std::sync::Arc;

use statemachine::resources::Scalar;
use statemachine::{AgentId, TaskKey, Time};

use super::plan::attempt_after;
use crate::event::Event;
use crate::host::View;
use crate::model::{Attempt, AttemptEnd, EndCause, Job, JobSpec, Needs, Port, Run, State, Verdict};
use crate::placement::{Demand, Source, fits_when_empty};

/// The maximum number of tasks in a gang.
pub const GANG_TASKS_MAX: u32 = 256;
/// The maximum of a gang's tasks times the size of its definition. One journal entry launches them all.
pub const GANG_BYTES_MAX: usize = 4 << 20;

/// Returns the name by which the tasks of a gang on the cluster network resolve a peer.
pub fn peer_name(run: u64, rank: u32) -> String {
    format!("rank-{rank}-run-{run}")
}

/// Returns why a gang could not start even if nothing else ran.
pub(super) fn check(view: View<'_>, spec: &JobSpec) -> Result<(), String> {
    if !spec.policy.is_gang {
        return Ok(());
    }
    let (needs, count) = (&spec.task.needs, spec.count);
    let own = &needs.role;
    for role in own.ancestors().chain([own.clone()]) {
        for (name, amount) in needs.total().named() {
            let needed = Scalar(amount.0.saturating_mul(count.into()));
            let limit = view.cluster.quotas.get(&role).and_then(|it| it.limits.get(&name));
            if let Some(limit) = limit.filter(|it| **it < needed) {
                return Err(format!(
                    "its {count} tasks can never start together: they need {needed} of {name}, and the \
                     quota of role '{role}' allows {limit}"
                ));
            }
        }
    }
    let gang =
        |count: u32| Demand { is_gang: true, ..Demand::new(needs.clone(), 0, count as usize) };
    if fits_when_empty(view, &gang(count)) {
        return Ok(());
    }
    let counts: Vec<u32> = (1..count).collect();
    let fitting = counts.partition_point(|it| fits_when_empty(view, &gang(*it)));
    Err(format!(
        "its {count} tasks can never start together: the {} agents have the resources and satisfy the \
         constraints for {fitting}; lower the count or the resources, or add agents",
        view.cluster.agents.len()
    ))
}

/// Returns the attempt of one rank. All ranks have the same number and the same retries left.
pub(crate) fn gang_attempt(
    job: &Job,
    run: &Run,
    (rank, agent): (u32, AgentId),
    now: Time,
) -> Attempt {
    let earlier = run.retries.values().find(|it| it.index == rank);
    attempt_after((job, run), earlier, (rank, agent), now)
}

/// Returns whether a task of a gang is evicted or drained. Its peers may fail before it has terminated.
pub(crate) fn is_displaced(state: &State, run: &Run) -> bool {
    run.running.values().any(|it| {
        let key = state.framework.map(|framework| TaskKey { framework, task: it.task.clone() });
        it.is_evacuated || key.is_some_and(|it| state.victims.contains_key(&it))
    })
}

/// Returns whether the tasks of a gang must stop, because one of them does not succeed.
pub(super) fn is_broken(state: &State, run: &Run) -> bool {
    !crate::planted("GangOutlivesFailure") && (cause(run).is_some() || is_displaced(state, run))
}

/// Returns whether a gang has succeeded, whatever its remaining tasks do.
pub(crate) fn is_complete(spec: &JobSpec, run: &Run) -> bool {
    spec.policy.ends_with_leader && run.gang_end(0).is_some() && cause(run).is_none()
}

/// Returns what a job's task requires. On the host network, each of a gang's also gets a port, if the agents have any.
pub(super) fn needs(view: View<'_>, spec: &JobSpec) -> Arc<Needs> {
    let mut needs = spec.task.needs.clone();
    if spec.policy.is_gang
        && spec.task.template.network.cluster().is_none()
        && view
            .cluster
            .agents
            .values()
            .any(|agent| Source::Common(view.wire).ports(&needs, &agent.total) > 0)
    {
        Arc::make_mut(&mut needs).ports.push(Port { task: 0, fixed: None });
    }
    needs
}

fn cause(run: &Run) -> Option<&(u32, AttemptEnd)> {
    // An agent may report the preemption of one rank after the failure that it caused in another.
    let failed = || run.gang_ends.iter().filter(|(_, end)| end.verdict != Verdict::Succeeded);
    failed().find(|(_, end)| end.cause() == EndCause::Reclaimed).or_else(|| failed().next())
}

/// Ends all attempts of a gang whose tasks have terminated, with the verdict of the first that did not succeed.
pub(super) fn ends(job: &Job, run: &Run, now: Time) -> Vec<Event> {
    if run.gang_ends.is_empty() || run.gang_ends.len() < run.running.len() {
        return Vec::new();
    }
    let cause = cause(run);
    let ended = |(index, own): &(u32, AttemptEnd)| {
        let mut end = own.clone();
        if let Some((rank, first)) = cause {
            end.verdict = match first.verdict {
                // The delay starts when the last task has terminated.
                Verdict::Retry(at) => Verdict::Retry(now.after_ms(at.since_ms(first.at))),
                other => other,
            };
            if rank != index {
                end.message =
                    Arc::from(format!("Rank {rank} of its gang ended first: {}", first.message));
            }
        }
        let task = run.running.get(index)?.task.clone();
        Some(Event::AttemptEnded {
            job: job.name.clone(),
            run: run.number,
            index: *index,
            task,
            end,
        })
    };
    run.gang_ends.iter().filter_map(ended).collect()
}
