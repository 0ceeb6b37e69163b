//! An instance of a service, and its tasks.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, TaskId, TaskState, Time};

use super::id::Uuid;
use super::readiness::ClosedPorts;
use super::replica::Replica;
use super::service::Version;

/// A task, or a task group. A stateful instance outlives its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub id: Uuid,
    /// Counts the launches of a stateful instance, from 1.
    pub incarnation: u32,
    /// The version that it was launched with.
    pub version: Time,
    pub agent: AgentId,
    pub launched_at: Time,
    /// One per entry of [`Spec::tasks`](super::Spec::tasks). Empty while a stateful instance is stopped.
    pub tasks: Vec<InstanceTask>,
    /// One per entry of [`Needs::ports`](super::Needs::ports).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// When it was first running, healthy and ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_at: Option<Time>,
    /// Set while its agent is out of contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silence: Option<Silence>,
    /// Set once it is withdrawn from discovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping: Option<Stopping>,
    /// The encoded labels of a stateful instance's reservation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<Bytes>,
    /// Numbers a service's stateful instances from 0. It stays with the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// Whether the journal lacks its launch. What it runs is then unknown, and `version` is only an assumption.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_adopted: bool,
    /// The task of another service in whose network namespace it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_of: Option<TaskId>,
    /// Set if its agent keeps its container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<Replica>,
    /// Whether its volumes are new, and its agent starts no task before the journal has an update of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_gated: bool,
    /// The host that its volumes were last moved or restored to. Copies on other hosts are outdated, and all are if it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<Arc<str>>,
    /// Why its agent was chosen. Empty if that was not recorded, as for an adopted instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grounds: Vec<super::placement::Criterion>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_ports: Option<Arc<ClosedPorts>>,
}

/// The treatment of an instance whose agent is out of contact, and which may or may not be alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// Whether it stays in discovery, because no instance of its service is known to serve.
    pub is_published: bool,
    /// Whether it has been out of contact for long enough to be replaced.
    pub is_lost: bool,
}

/// What the scheduler records about a task, beyond the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceTask {
    pub id: TaskId,
    /// `None` before the first result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<Box<Health>>,
    /// The terminal state of a pod's task whose siblings still run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<TaskState>,
}

/// The results of a task's health check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The number of consecutive failures; 0 if the task is healthy.
    pub failures: u32,
    pub first_success: Option<Time>,
    /// When the task last became healthy. Agents do not report repeated successes.
    pub last_success: Option<Time>,
    pub last_failure: Option<Time>,
    /// The cause of the latest failure.
    pub cause: Option<Arc<str>>,
}

/// The decision to stop an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopping {
    pub cause: StopCause,
    /// When it is killed.
    pub kill_at: Time,
    /// Set if its host is the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evacuation: Option<super::evacuation::Evacuation>,
}

impl Stopping {
    pub fn new(cause: StopCause, kill_at: Time) -> Self {
        Self { cause, kill_at, evacuation: None }
    }
}

/// Why the scheduler stops an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// A deployment replaces it.
    Outdated,
    /// The service has more instances than it requires.
    Surplus,
    /// It failed too many health checks.
    Unhealthy,
    /// Its agent is draining, or is scheduled for maintenance, or it has moved to restore the spread.
    Evacuated,
    /// An operator killed it.
    Requested,
    /// An operator killed it, and its volumes are destroyed.
    Wiped,
    /// The service was deleted.
    Removed,
    /// One task of the pod failed, or the task whose network namespace it uses has terminated.
    TaskFailed,
    /// More urgent work needs its resources.
    Preempted,
}

impl Instance {
    /// Creates a first incarnation without tasks, ports or volumes.
    pub fn new(id: Uuid, agent: AgentId, version: Time, launched_at: Time) -> Self {
        Self {
            id,
            incarnation: 1,
            version,
            agent,
            launched_at,
            tasks: Vec::new(),
            ports: Vec::new(),
            ready_at: None,
            silence: None,
            stopping: None,
            reservation: None,
            index: None,
            is_adopted: false,
            network_of: None,
            replica: None,
            is_gated: false,
            home: None,
            grounds: Vec::new(),
            closed_ports: None,
        }
    }

    /// Returns whether its anonymous volumes have data, or can have data that its silent agent has not reported.
    pub fn may_have_data(&self) -> bool {
        self.replica.is_some_and(|it| {
            let has_volumes = it.has_volumes || it.expects_volumes && self.ready_at.is_none();
            it.has_data || has_volumes && self.silence.is_some()
        })
    }

    /// Returns whether no copy of its volumes on any host is valid.
    pub(crate) fn awaits_restore(&self) -> bool {
        self.place().awaits_restore()
    }

    /// Returns whether its successor with `version` needs the data in its anonymous volumes.
    pub fn passes_data_to(&self, version: &Version) -> bool {
        self.may_have_data() && self.passes_volumes_to(version)
    }

    /// Returns whether it has anonymous volumes. An empty one counts, because a program may save its memory when it stops.
    pub(crate) fn has_anonymous_volumes(&self) -> bool {
        self.replica.is_some_and(|it| it.has_volumes) || self.may_have_data()
    }

    /// Returns whether its successor with `version` gets its anonymous volumes.
    pub(crate) fn passes_volumes_to(&self, version: &Version) -> bool {
        self.has_anonymous_volumes()
            && self.replica.is_some_and(|it| it.renewed_at != Some(version.restarted_at))
    }

    /// Returns its number among the instances of its service, from 1. An instance without one has 1.
    pub fn slot(&self) -> u32 {
        let of_replica = || self.replica.map(|replica| replica.number);
        self.index.map(|index| index + 1).or_else(of_replica).unwrap_or(1)
    }

    /// Returns whether it was withdrawn for this cause.
    pub fn is_stopped_for(&self, cause: StopCause) -> bool {
        self.stopping.is_some_and(|it| it.cause == cause)
    }

    /// Returns whether it is a stateful instance without tasks.
    pub fn is_stopped(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns whether discovery and load balancers may publish its running tasks.
    pub fn accepts_traffic(&self) -> bool {
        self.is_ready() && self.silence.is_none_or(|it| it.is_published)
    }

    /// Returns whether it stays in discovery although its agent is out of contact, or even unreachable.
    pub fn is_last_resort(&self) -> bool {
        self.silence.is_some() && self.accepts_traffic()
    }

    /// Returns whether it has become ready, passed its latest health checks, and is not withdrawn.
    pub fn is_ready(&self) -> bool {
        self.ready_at.is_some()
            && self.stopping.is_none()
            && !self.is_stopped()
            && self.tasks.iter().all(|task| task.ended.is_some() || task.health_failures() == 0)
    }
}

impl InstanceTask {
    /// Returns the number of consecutive failed health checks.
    pub fn health_failures(&self) -> u32 {
        self.health.as_ref().map_or(0, |health| health.failures)
    }
}
