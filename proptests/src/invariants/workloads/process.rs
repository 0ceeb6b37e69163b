//! One process of a service or job: what is true on its host, and what the masters have decided about it.

use std::sync::Arc;

use scheduler_core::Event;
use scheduler_core::model::StopCause;
use statemachine::task::Task;
use statemachine::{State, TaskKey, TaskState, Time};

use super::States;
use crate::client::Program;
use crate::client::compose_file::STEP;

/// A process as its host starts it.
#[derive(Clone, Debug)]
pub struct Start {
    /// The wire id of its framework.
    pub framework: String,
    /// The number of its host.
    pub host: u8,
    /// The wire id of its agent.
    pub agent: String,
    /// Its command.
    pub program: Program,
    /// The digest of its image, if it has one and its agent can know it.
    pub digest: Option<String>,
    /// The ids of its persistent volumes.
    pub volumes: Vec<String>,
    /// The id of its group volume.
    pub shared: Option<String>,
    /// The names of its external volumes.
    pub external: Vec<String>,
    /// Whether it runs as root.
    pub is_root: bool,
    /// Whether it has a health check.
    pub is_checked: bool,
    /// Whether it will crash, or never be healthy.
    pub will_fail: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Success,
    Failure,
    HostDied,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub(super) struct Process {
    pub(super) task: String,
    pub(super) start: Start,
    pub(super) end: Option<End>,
    /// The version of the secret that it has fetched.
    pub(super) secret: Option<Time>,
    /// Whether its last health check passed, or it has none.
    pub(super) is_healthy: bool,
    pub(super) was_healthy: bool,
    /// Whether its agent has sent it a signal.
    pub(super) is_signalled: bool,
    /// Whether the scheduler has ever let it receive traffic.
    pub(super) has_served: bool,
    /// Whether a user has wiped it while its agent was out of contact, and so declared that it no longer writes.
    pub(super) is_fenced: bool,
    /// Whether the masters have decided to stop it.
    pub(super) is_condemned: bool,
    /// Whether its service could do without it at some time since that decision.
    pub(super) is_covered: bool,
    /// Whether the masters had reason to count it as alive, before and after the newest entry.
    pub(super) is_presumed_alive: [bool; 2],
    /// Since when its host has been dead, and its agent disconnected.
    pub(super) missed_since: Option<u64>,
    /// When its task ended for the masters. On an agent that is marked gone, the process ends later.
    pub(super) concluded_at: Option<Time>,
}

impl Process {
    pub(super) fn new(task: &str, start: Start) -> Self {
        Self {
            task: task.to_owned(),
            end: None,
            secret: None,
            is_healthy: !start.is_checked,
            was_healthy: !start.is_checked,
            is_signalled: false,
            has_served: false,
            is_fenced: false,
            is_condemned: false,
            is_covered: false,
            is_presumed_alive: [false; 2],
            missed_since: None,
            concluded_at: None,
            start,
        }
    }

    pub(super) fn serves(&self) -> bool {
        self.start.program.workload != STEP
            && self.end.is_none()
            && self.is_healthy
            && !self.is_signalled
    }

    /// Returns the masters' record of its task, unless that is terminal.
    pub(super) fn record<'a>(&self, cluster: &'a State) -> Option<&'a Arc<Task>> {
        let framework = cluster.framework_by_wire_id(&self.start.framework)?.id;
        let task = cluster.tasks.get(&TaskKey { framework, task: self.task.as_str().into() });
        task.filter(|it| !it.state.is_terminal())
    }

    /// Notes a user's wipe among the events of a committed entry.
    pub(super) fn note_wipe(&mut self, cluster: &State, events: &[Event]) {
        let is_wiped = events.iter().any(|event| {
            matches!(event, Event::InstanceWithdrawn { instance, stopping, .. }
                if stopping.cause == StopCause::Wiped && self.task.contains(&instance.to_string()))
        });
        if is_wiped {
            let agent = self.record(cluster).and_then(|it| cluster.agents.get(&it.agent));
            self.is_fenced |= agent.is_none_or(|it| !it.connection.is_connected());
        }
    }

    /// Follows a committed entry.
    pub(super) fn observe(&mut self, States { cluster, scheduler }: States<'_>, now: u64) {
        let Some(task) = self.record(cluster) else {
            self.is_presumed_alive = [self.is_presumed_alive[1], false];
            self.concluded_at.get_or_insert(cluster.cluster.now);
            return;
        };
        self.concluded_at = None;
        let instance = scheduler.instance_of(&task.key.task).map(|(_, it)| it);
        let is_connected =
            cluster.agents.get(&task.agent).is_some_and(|it| it.connection.is_connected());
        let is_running = task.state == TaskState::Running;
        self.is_presumed_alive =
            [self.is_presumed_alive[1], is_running && is_connected && self.was_healthy];
        self.has_served |=
            is_running && self.serves() && instance.is_some_and(|it| it.accepts_traffic());
        self.is_condemned = task.kill.is_some() || instance.is_some_and(|it| it.stopping.is_some());
        self.is_covered &= self.is_condemned;
        let is_missed = self.end == Some(End::HostDied) && !is_connected;
        self.missed_since = is_missed.then(|| self.missed_since.unwrap_or(now));
    }
}
