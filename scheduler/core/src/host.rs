//! What the scheduler requires of the master.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::Agent;
use statemachine::allocator::{Exclusions, ProposeOffers};
use statemachine::framework::Description;
use statemachine::offer::Operation;
use statemachine::resources::{Resource, Resources};
use statemachine::task::Task;
use statemachine::{
    AgentId, Command, FrameworkId, LeaderSettings, Principal, Rejection, Reply, Role, Status, Time,
};

use crate::event::Event;
use crate::model::{Attempt, Instance, Job, JobSpec, Path, Run, Spec, Uuid, Version};

/// The cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub cluster: &'a statemachine::State,
    pub settings: &'a LeaderSettings,
    pub now: Time,
    pub wire: &'a dyn Wire,
}

impl View<'_> {
    /// Returns the user of tasks that name none, if that is not the framework's user. A framework keeps its user for
    /// good, also if `--root-submissions` is turned off later.
    pub fn substitute_user(&self, framework: Option<FrameworkId>) -> Option<&'static str> {
        let known = framework.and_then(|it| self.cluster.frameworks.get(&it));
        let is_root = known.is_none_or(|it| matches!(&*it.description.user, "" | "root"));
        (is_root && !self.settings.root_submissions).then_some("nobody")
    }

    /// Returns when a timeout ends that started at `since`. It starts again at an election, because the time without
    /// a leader is unknown and must not count.
    pub(crate) fn timeout(&self, since: Time, duration_ms: u64) -> Time {
        since.max(self.cluster.cluster.elected_at).after_ms(duration_ms)
    }
}

/// The client that has requested an operation.
#[derive(Clone, Debug, Default)]
pub struct Requester {
    pub principal: Option<Principal>,
    pub reason: Option<Arc<str>>,
}

/// The leader, while it builds one journal entry.
pub trait Host {
    /// Returns the working state, with the results of all calls so far.
    fn view(&self) -> View<'_>;

    /// Returns a fresh random number.
    fn random(&mut self) -> u64;

    /// Decides a command in this entry. The events are passed to [`observe`](crate::Scheduler::observe) by the
    /// scheduler itself.
    fn call(&mut self, command: Command) -> Result<(Reply, Vec<statemachine::Event>), Rejection>;

    /// Like [`Self::call`], on behalf of an operation's author, whom the journal then names with the reason.
    fn call_for(
        &mut self,
        command: Command,
        _requester: Requester,
    ) -> Result<(Reply, Vec<statemachine::Event>), Rejection> {
        self.call(command)
    }

    /// Returns the principal of the request that is being decided.
    fn author(&self) -> Option<&Principal>;

    /// Returns the reason that the client gave for that request.
    fn reason(&self) -> Option<Arc<str>> {
        None
    }

    /// Adds a scheduler event to this entry.
    fn record(&mut self, event: &Event);

    /// Runs the allocator on some agents in this entry, unless an allocator module runs the cycles.
    fn allocate(&mut self, agents: Vec<AgentId>, exclusions: Exclusions);

    /// Makes the valid offers among the scheduler's proposals in this entry.
    fn propose(&mut self, proposed: ProposeOffers, exclusions: Exclusions);

    /// Sends an order after this entry's commit, in order with the effects of the calls. A disconnected agent misses it.
    fn order(&mut self, agent: AgentId, order: task_orders::Order);

    /// Requests an allocation of all agents before the allocation interval ends.
    fn request_allocation(&mut self);

    /// Returns whether the entry is large enough that further work must wait for the next.
    fn is_full(&self) -> bool;
}

/// Reads and writes the Mesos messages that cross the state machines as opaque bytes.
pub trait Wire: Debug + Sync {
    /// Describes the scheduler's framework.
    fn framework(&self, name: &str, user: &str, roles: &[Role]) -> Description;

    /// Returns the name of a framework.
    fn framework_name(&self, framework: &statemachine::framework::Framework) -> String;

    /// Returns whether a task was launched with a health check, and with a readiness check.
    fn checks(&self, task: &Task) -> (bool, bool);

    /// Lists the host paths that a framework's tasks and executors mount, each with whether it is read-only.
    fn host_mounts(&self, _: &statemachine::State, _: FrameworkId) -> Vec<(String, bool)> {
        Vec::new()
    }

    /// Formats an attribute of an agent whose value is not text.
    fn attribute(&self, agent: &Agent, name: &str) -> Option<String>;

    /// Returns the directory of a PATH or MOUNT disk.
    fn disk_root(&self, source: &statemachine::resources::DiskSource) -> Option<String>;

    /// Encodes the labels that identify a stateful instance's reservation.
    fn reservation_labels(&self, framework: &str, service: &Path, instance: Uuid) -> Bytes;

    /// Encodes the v1 `Volume` of a persistent volume with this name.
    fn volume_mount(&self, name: &str) -> Bytes;

    /// Returns the instance for which a framework made a reservation with these labels.
    fn reservation_instance(&self, framework: &str, labels: &Bytes) -> Option<Uuid>;

    /// Builds the LAUNCH or `LAUNCH_GROUP` of an instance, or returns why its definition is unusable.
    fn launch(
        &self,
        cluster: &statemachine::State,
        launch: &Launch<'_>,
    ) -> Result<Operation, String>;

    /// Encodes the request to [prepare](task_preparation) an instance.
    fn preparation(&self, cluster: &statemachine::State, launch: &Launch<'_>) -> Bytes;

    /// Builds the LAUNCH of a job's task, or returns why its definition is unusable.
    fn launch_job(
        &self,
        cluster: &statemachine::State,
        launch: &JobLaunch<'_>,
    ) -> Result<Operation, String>;

    /// Returns whether a call to a launch hook is pending. The launch that has made it fails, and can be repeated later.
    fn awaits_hooks(&self) -> bool {
        false
    }

    /// Calls the launch hooks ahead of [`Self::launch_job`].
    fn call_hooks(&self, _cluster: &statemachine::State, _launch: &JobLaunch<'_>) {}

    /// Returns whether a task's latest status passes the readiness check of `spec`.
    fn is_ready(&self, spec: &Spec, task: &Task) -> bool;

    /// Returns whether each probed port of a task has accepted a connection. A Mesos agent probes none.
    fn probed_ports(&self, task: &Task) -> crate::model::PortStates;

    /// Returns the digest that the tag of a task's image resolved to, if the update reports it.
    fn image_digest(&self, status: &Status) -> Option<Arc<str>>;

    /// Returns the image of a service's task, if its revision and its digest are known.
    fn running_image(&self, task: &Task) -> Option<crate::model::RunningImage>;

    /// Returns what an update reports about the replica of its task.
    fn replica_status(&self, status: &Status) -> Option<task_preparation::replica::ReplicaStatus>;

    /// Returns whether a terminal update reports that its task has changed nothing in its writable mounts.
    fn is_data_unchanged(&self, _status: &Status) -> bool {
        false
    }

    /// Encodes a kill's grace period in seconds, and whether its task leaves a member set. Without either, the result is empty.
    fn kill_policy(&self, seconds: Option<u32>, is_permanent: bool) -> Bytes;

    /// Returns the exit code and usage in the terminal update of a job's task.
    fn accounting(&self, status: &Status) -> Option<task_slots::Accounting>;

    /// Returns the position of the index that a task slot's terminal update is about.
    fn slot_position(&self, status: &Status) -> Option<u32>;

    /// Returns the consecutive failures of each of a task's health checks, if its agent reports them separately.
    fn health_failures(&self, task: &Task) -> Option<Vec<u32>>;
}

/// A job's task that is about to be launched.
#[derive(Clone, Copy, Debug)]
pub struct JobLaunch<'a> {
    pub framework: FrameworkId,
    /// See [`View::substitute_user`].
    pub substitute_user: Option<&'a str>,
    pub job: &'a Job,
    /// When the namespace was created that has its name, if there is one.
    pub namespace_created: Option<Time>,
    pub run: &'a Run,
    pub attempt: &'a Attempt,
    /// Whether the task may run further indexes of the run.
    pub may_be_slot: bool,
    pub resources: &'a Resources,
    /// The lowest generation that it may mount of each volume, by the persistence id.
    pub generations: &'a BTreeMap<String, u64>,
    /// The group volumes that it mounts and that its agent has, by their names.
    pub group_volumes: &'a BTreeMap<&'a str, &'a Resource>,
    /// The agents of a gang's tasks, by rank. Empty for other runs.
    pub peers: &'a [AgentId],
    /// The host port that is allocated to a gang's rank 0.
    pub gang_port: Option<u16>,
}

impl<'a> JobLaunch<'a> {
    /// Returns the definition of its run.
    pub fn spec(&self) -> &'a JobSpec {
        self.job.spec_of(self.run)
    }
}

/// An instance that is about to be launched.
#[derive(Clone, Copy, Debug)]
pub struct Launch<'a> {
    pub framework: FrameworkId,
    /// See [`View::substitute_user`].
    pub substitute_user: Option<&'a str>,
    /// The principal that defined the version. An automatic rollback keeps that of the version it restores.
    pub author: Option<&'a str>,
    pub service: &'a Path,
    /// When the namespace was created that has its name, if there is one.
    pub namespace_created: Option<Time>,
    pub version: &'a Version,
    /// Has the task ids, the agent and the host ports.
    pub instance: &'a Instance,
    /// The lowest generation that it may mount of each volume, by the persistence id.
    pub generations: &'a BTreeMap<String, u64>,
    /// The group volumes that it mounts and that its agent has, by their names.
    pub group_volumes: &'a BTreeMap<&'a str, &'a Resource>,
    /// The resources of each task.
    pub tasks: &'a [Resources],
    /// The resources of the executor, if the definition has one.
    pub executor: Option<&'a Resources>,
}
