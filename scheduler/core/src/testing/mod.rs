//! A cluster with a scheduler and cooperative agents, for tests.
//!
//! After every entry it checks that a replica which decodes the entry reaches the same states.

mod host;
mod reboot;
mod records;
mod samples;
mod wire;

use std::sync::Arc;

use bytes::Bytes;
use statemachine::cluster::{FeatureLevel, RaiseFeatureLevel};
use statemachine::task::{Task, Update};
use statemachine::testing::{Restore, World};
use statemachine::{AgentId, Batch, Command, Reason, Source, Status, TaskId, TaskState, UpdateId};

pub use self::host::TestHost;
pub use self::reboot::fail_tasks;
pub use self::records::Records;
pub use self::samples::{definition, job_spec, path, spec};
pub use self::wire::PlainWire;
use crate::jobs;
use crate::model::{Instance, JobSpec, Parameters, Scale, Spec, Uuid};
use crate::services::{self, Change, Rejection, Reply};
use crate::{Entry, EntryWriter, Host, Options, Record, Scheduler, State};

/// A cluster, its scheduler, and a replica of the scheduler's state.
#[derive(Debug)]
pub struct Harness {
    pub host: TestHost,
    pub scheduler: Scheduler,
    /// Whether each entry that changes the scheduler's state also checks a snapshot, which is slow for a large state.
    pub checks_snapshots: bool,
    /// Whether the effects of an entry stay in the world until a test takes them.
    pub keeps_effects: bool,
    replica: Box<State>,
}

impl Harness {
    /// Creates a cluster with one agent per entry of `agents`, such as `cpus:4;mem:4096`.
    pub fn new(agents: &[&str]) -> Self {
        Self::at_level(FeatureLevel::LATEST, agents)
    }

    /// Delivers an agent's notice, which is built from the id of the scheduler's framework.
    pub fn notify(&mut self, agent: AgentId, notice: impl FnOnce(String) -> task_orders::Notice) {
        let cluster = self.cluster();
        let own = self.state().framework.and_then(|id| cluster.frameworks.get(&id));
        let notice = notice(own.map_or_default(|own| own.wire_id.to_string()));
        let session = cluster.agents[&agent].session().unwrap_or_default();
        self.commit(|scheduler, host| scheduler.receive(&host.world.state, agent, session, notice));
    }

    /// Like [`Self::new`], for a cluster that stays at a feature level.
    pub fn at_level(level: FeatureLevel, agents: &[&str]) -> Self {
        let mut world = World::new();
        world.must(RaiseFeatureLevel { level });
        let host = TestHost {
            world,
            events: Vec::new(),
            author: None,
            orders: Vec::new(),
            writer: EntryWriter::default(),
            counter: 0,
        };
        let mut harness = Self {
            host,
            scheduler: Scheduler::default(),
            checks_snapshots: true,
            keeps_effects: false,
            replica: Box::default(),
        };
        for resources in agents {
            harness.add_agent(resources, &[]);
        }
        harness
    }

    /// Registers an agent named `node-N`.
    pub fn add_agent(&mut self, resources: &str, attributes: &[(&str, &str)]) -> AgentId {
        let id = AgentId(self.cluster().cluster.agents);
        let mut register = self.host.world.hello(None, resources);
        register.description.hostname = format!("node-{}", id.0).into();
        let attribute = |(name, text): &(&str, &str)| statemachine::agent::Attribute {
            name: (*name).into(),
            text: Some((*text).into()),
        };
        register.description.attributes = attributes.iter().map(attribute).collect();
        self.call(register);
        id
    }

    /// Returns the cluster's state.
    pub fn cluster(&self) -> &statemachine::State {
        &self.host.world.state
    }

    /// Returns the scheduler's state.
    pub fn state(&self) -> &State {
        self.scheduler.state()
    }

    /// Decides a cluster command, and lets the scheduler react.
    ///
    /// # Panics
    /// If the command is rejected.
    pub fn call(&mut self, command: impl Into<Command>) {
        let command = command.into();
        let command = self.scheduler.annotate(self.cluster(), &command).unwrap_or(command);
        let (before, exclusions) = (self.host.world.events.len(), self.state().exclusions());
        if self.host.world.cycle(&exclusions, &command).is_none() {
            self.host.call(command).expect("the command is accepted");
        }
        self.scheduler.observe(&self.host.world.state, &self.host.world.events[before..]);
        self.commit(|_, _| ());
    }

    /// Decides a scheduler command, and lets the scheduler react.
    pub fn request(&mut self, command: &services::Command) -> Result<Reply, Rejection> {
        self.commit(|scheduler, host| scheduler.decide(host, command))
    }

    /// Runs `request` and the scheduler in one entry.
    ///
    /// # Panics
    /// If the scheduler does not become idle, or a replica or snapshot would differ.
    pub fn commit<R>(&mut self, request: impl FnOnce(&mut Scheduler, &mut TestHost) -> R) -> R {
        self.host.writer.begin(Record {
            cause: "Test".into(),
            principal: None,
            origin: None,
            events: Vec::new(),
        });
        let result = request(&mut self.scheduler, &mut self.host);
        let now = self.host.world.now;
        let is_idle = (0..100).any(|_| {
            self.scheduler.step(&mut self.host);
            !self.scheduler.is_due(&self.host.world.state, now)
        });
        assert!(is_idle, "the scheduler does not become idle");
        let bytes = std::mem::take(&mut self.host.writer).finish(Batch::join(now, &[]));
        let records = Entry::decode(&bytes).expect("the entry decodes").scheduler;
        self.replica.apply_records(now, &records);
        assert_eq!(&*self.replica, self.state(), "a replica differs");
        if self.checks_snapshots && !records.is_empty() {
            assert_eq!(
                State::decode(&self.replica.encode()).as_ref(),
                Ok(self.state()),
                "a snapshot differs"
            );
        }
        if !self.keeps_effects {
            self.host.world.effects.clear();
        }
        result
    }

    /// Defines a service, superseding any deployment. Returns the new deployment.
    ///
    /// # Panics
    /// If the definition is rejected.
    pub fn deploy(&mut self, id: &str, spec: Spec, scale: Scale) -> Uuid {
        let change = Change {
            services: vec![definition(id, spec, scale)],
            force: true,
            ..Change::default()
        };
        match self.request(&services::Command::Change(change)) {
            Ok(Reply::Deployment { id, .. }) => id,
            other => panic!("no deployment started: {other:?}"),
        }
    }

    /// Decides a command about jobs, and lets the scheduler react.
    ///
    /// # Panics
    /// If the command is rejected.
    pub fn request_jobs(&mut self, command: &jobs::Command) {
        self.commit(|scheduler, host| scheduler.decide_jobs(host, command))
            .expect("the command is accepted");
    }

    /// Turns the cluster network on, and gives each agent a subnet.
    ///
    /// # Panics
    ///
    /// If one of the commands is rejected.
    pub fn join_network(&mut self) {
        use platform_state::network::{Command, Settings};

        let join = |(agent, host): (&statemachine::AgentId, u8)| Command::AssignSubnet {
            agent: *agent,
            address: [192, 0, 2, host].into(),
            public_key: None,
            preferred: None,
        };
        let joins: Vec<_> = self.cluster().agents.keys().zip(1..).map(join).collect();
        for command in
            [Command::Configure { settings: Settings::default() }].into_iter().chain(joins)
        {
            self.request(&services::Command::Platform(command.into())).expect("accepted");
        }
    }

    /// Creates or replaces a job.
    pub fn define_job(&mut self, name: &str, spec: JobSpec) {
        self.request_jobs(&jobs::Command::Change {
            defined: vec![(name.into(), Arc::new(spec))],
            deleted: Vec::new(),
        });
    }

    /// Defines a job and starts a run.
    pub fn start_job(&mut self, name: &str, spec: JobSpec) {
        self.define_job(name, spec);
        let (job, parameters) = (name.into(), Parameters::new());
        self.request_jobs(&jobs::Command::Start { job, arguments: None, parameters });
    }

    /// Returns the tasks of a job's active runs.
    pub fn job_tasks(&self, name: &str) -> Vec<TaskId> {
        let runs = self.state().jobs.get(name).into_iter().flat_map(|it| it.active.values());
        runs.flat_map(|it| it.running.values()).map(|it| it.task.clone()).collect()
    }

    /// Advances the clock, fires the deadlines, and runs a full allocation.
    pub fn pass_ms(&mut self, milliseconds: u64) {
        self.host.world.now = self.host.world.now.after_ms(milliseconds);
        self.call(statemachine::cluster::Tick);
        self.call(statemachine::allocator::Allocate::default());
    }

    /// Elects a new leader, which knows only the replicated state. The agents stay as they were.
    pub fn restart_scheduler(&mut self) {
        self.scheduler = Scheduler::new(State::clone(&self.replica), Options::default());
        self.commit(|_, _| ());
    }

    /// Elects a new leader on an edited state, such as a stored one that lacks optional fields.
    pub fn restart_with(&mut self, edit: impl FnOnce(&mut State)) {
        edit(&mut self.replica);
        self.restart_scheduler();
    }

    /// Returns both states, for [`Self::restore`].
    pub fn backup(&self) -> (statemachine::State, State) {
        (self.cluster().clone(), self.state().clone())
    }

    /// Starts a leader from a backup. It knows of the restore if `is_announced`, and runs on a plain copy otherwise.
    pub fn restore(
        &mut self,
        backup: &(statemachine::State, State),
        is_announced: bool,
    ) -> Restore {
        let restore = self.host.world.restore(&backup.0);
        *self.replica = backup.1.clone();
        self.scheduler = Scheduler::new(State::clone(&self.replica), Options::default());
        if is_announced {
            self.scheduler.note_restore();
        }
        self.commit(|_, _| ());
        restore
    }

    /// Sends a status update as the task's agent.
    ///
    /// # Panics
    /// If the task is unknown.
    pub fn report(&mut self, task: &TaskId, state: TaskState, healthy: Option<bool>) {
        let known = self.state().task(self.cluster(), task).expect("the task exists").clone();
        self.report_task(&known, state, healthy);
    }

    /// Like [`Self::report`], for a task of any framework.
    pub fn report_task(&mut self, known: &Task, state: TaskState, healthy: Option<bool>) {
        self.report_payload(known, state, healthy, Bytes::new());
    }

    /// Like [`Self::report_task`], with the consecutive failures of each health check as `payload`.
    pub fn report_payload(
        &mut self,
        known: &Task,
        state: TaskState,
        healthy: Option<bool>,
        payload: Bytes,
    ) {
        let reason = healthy.map(|_| Reason::TASK_HEALTH_CHECK_STATUS_UPDATED);
        self.report_reason(known, (state, reason), healthy, payload);
    }

    /// Like [`Self::report_payload`], with any reason.
    pub fn report_reason(
        &mut self,
        known: &Task,
        (state, reason): (TaskState, Option<Reason>),
        healthy: Option<bool>,
        payload: Bytes,
    ) {
        let task = &known.key.task;
        let status = Status {
            source: Source::Executor,
            reason,
            healthy,
            payload,
            update: Some(UpdateId(u128::from(self.host.random()).to_le_bytes())),
            ..Status::by_master(state, Reason(0), "reported", self.host.world.now)
        };
        self.call(Update {
            agent: known.agent,
            session: self.cluster().agents[&known.agent].session().unwrap_or_default(),
            framework: self.cluster().frameworks[&known.key.framework].wire_id.clone(),
            task: task.clone(),
            executor: None,
            status: Arc::new(status),
            latest: state,
        });
    }

    /// Lists the tasks that a cooperative agent would report next, with their next state.
    pub fn due_reports(&self) -> Vec<(TaskId, TaskState)> {
        let cluster = self.cluster();
        let own =
            cluster.tasks.values().filter(|it| Some(it.key.framework) == self.state().framework);
        let connected = own.filter(|it| {
            cluster.agents.get(&it.agent).is_some_and(|it| it.connection.is_connected())
        });
        let next = |task: &Arc<Task>| match task.state {
            _ if task.kill.is_some() => Some((task.key.task.clone(), TaskState::Killed)),
            TaskState::Staging => Some((task.key.task.clone(), TaskState::Running)),
            _ => None,
        };
        connected.filter_map(next).collect()
    }

    /// Starts and kills tasks as requested, and lets time pass, for `seconds`. `check` runs after every entry.
    pub fn run(&mut self, seconds: u64, mut check: impl FnMut(&Self)) {
        for _ in 0..seconds {
            while let Some((task, state)) = self.due_reports().pop() {
                self.report(&task, state, None);
                check(self);
            }
            self.pass_ms(1000);
            check(self);
        }
    }

    /// Returns the instances of a service.
    pub fn instances(&self, id: &str) -> Vec<Arc<Instance>> {
        let service = self.state().services.get(&path(id));
        service.iter().flat_map(|it| it.instances.values().cloned()).collect()
    }

    /// Counts the instances of a service that receive traffic.
    pub fn serving(&self, id: &str) -> usize {
        let is_running = |it: &Instance| {
            services::condition(self.state(), self.cluster(), it) == services::Condition::Running
        };
        self.instances(id).iter().filter(|it| it.accepts_traffic() && is_running(it)).count()
    }
}
