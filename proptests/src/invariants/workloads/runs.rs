//! A request starts at most one run of a job, a finished index never runs again, and a retry prefers another agent.

use std::collections::BTreeMap;

use scheduler_core::model::JobTask;
use scheduler_core::placement::MAINTENANCE_LEAD_MS;
use statemachine::{AgentId, State, TaskState, Time};

use super::process::{End, Process};
use crate::client::GANG;
use crate::invariants::{Violation, require};

/// The runs that hosts have seen.
#[derive(Debug, Default)]
pub(super) struct Runs {
    /// The run that each request started.
    requests: BTreeMap<u64, String>,
    /// The indexes whose success the masters have recorded, with the time at which their run was due.
    finished: BTreeMap<String, Time>,
    /// The host on which each index last failed while another had room, and how often in a row.
    streaks: BTreeMap<String, (u8, usize)>,
}

/// The other agents may be on offer to other frameworks at one retry, but not at this many in a row.
const STREAK_MAX: usize = 6;

/// Returns a job's task id without the number of its attempt: the slot, the job, the run and the index.
pub(super) fn index_of(task: &str) -> Option<String> {
    let JobTask { due, job, run, index, .. } = JobTask::parse(task)?;
    Some(format!("{}:{job}:{run}.{index}", due.0))
}

/// Returns whether an agent's maintenance window is open or imminent, so that no job starts a task there.
fn is_closed_for_maintenance(cluster: &State, agent: AgentId) -> bool {
    let Some(window) = cluster.unavailability(agent) else { return false };
    let milliseconds = |nanoseconds: i64| u64::try_from(nanoseconds / 1_000_000).unwrap_or(0);
    let (start, now) = (Time(milliseconds(window.start_ns)), cluster.cluster.now);
    start <= now.after_ms(MAINTENANCE_LEAD_MS)
        && window.duration_ns.is_none_or(|it| now < start.after_ms(milliseconds(it)))
}

impl Runs {
    pub(super) fn started(&mut self, process: &Process) -> Result<(), Violation> {
        let task = &process.task;
        let Some(index) = index_of(task) else { return Ok(()) };
        require(!self.finished.contains_key(&index), "a finished run is not repeated", || {
            task.clone()
        })?;
        let streak =
            self.streaks.get(&index).filter(|it| it.0 == process.start.host).map_or(0, |it| it.1);
        require(streak < STREAK_MAX, "a retry prefers another agent", || {
            format!("{task} follows {streak} failures on agent {}", process.start.host)
        })?;
        let Some(request) = process.start.program.request else { return Ok(()) };
        let run = index.rsplit_once('.').map_or("", |it| it.0);
        let first = self.requests.entry(request).or_insert_with(|| run.to_owned());
        require(first == run, "one request starts one run", || format!("{task} follows {first}"))
    }

    /// Forgets the finished runs that only a wrong clock has reached.
    pub(super) fn forget_after(&mut self, time: Time) {
        self.finished.retain(|_, due| *due <= time);
    }

    /// Records a process whose end the masters have just learned.
    pub(super) fn ended(&mut self, process: &Process, cluster: &State) {
        let Some(index) = index_of(&process.task).filter(|_| !process.is_condemned) else { return };
        let framework = cluster.framework_by_wire_id(&process.start.framework);
        // A slot that runs again after a restore reuses the ids of its tasks.
        let record =
            framework.and_then(|it| it.completed.iter().rfind(|it| *it.key.task == *process.task));
        if record.is_some_and(|it| it.state == TaskState::Finished) {
            // A rank that has finished runs again if a peer fails.
            let task =
                JobTask::parse(&process.task).filter(|_| process.start.program.workload != GANG);
            self.finished.extend(task.map(|it| (index, it.due)));
            return;
        }
        let host = process.start.host;
        let earlier = self.streaks.remove(&index).filter(|it| it.0 == host).map_or(0, |it| it.1);
        let is_idle_elsewhere = cluster.agents.values().any(|it| {
            let free = it.total.without(&it.used).scalar(&statemachine::resources::Name::Cpus);
            // An agent that a new leader still awaits counts as active, but gets no launches.
            let is_usable = it.is_active()
                && it.connection.is_connected()
                && !is_closed_for_maintenance(cluster, it.id);
            is_usable && free.0 >= 2_000 && cluster.agent_text(it.id) != process.start.agent
        });
        if process.end == Some(End::Failure) && is_idle_elsewhere {
            self.streaks.insert(index, (host, earlier + 1));
        }
    }
}
