//! A model of the agent that follows `agents.proto`. Launches are persisted and deduplicated,
//! status updates are retried until acknowledged, completed shutdowns are reported, and each
//! session starts with the agent's full state.

mod launch;
mod report;
mod stop;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::{
    Description, ExecutorReport, Oversubscribe, Register, TaskReport, Unregister,
};
use statemachine::operation::Confirm;
use statemachine::resources::Resources;
use statemachine::{
    AgentId, Capabilities, Command, Directive, EventNumber, ExecutorId, Session, Status, TaskState,
};

use super::Connection;
use super::container::{Containers, Fate};
use crate::bug::Bug;
use crate::happening::{Happening, Life, Place, Request, TaskName, ToClient};
use crate::nature::Nature;

/// Between two looks at the timers.
const BEAT_MS: u64 = 200;
/// An update that is not acknowledged is repeated after this long.
const RETRY_MS: u64 = 3_000;
/// At so many of a thousand looks at the timers it finds that it has more or less to lend out.
const OVERSUBSCRIBES_PER_THOUSAND: u64 = 10;

/// What an agent keeps on its disk.
#[derive(Clone, Debug, Default)]
struct Checkpoint {
    id: Option<AgentId>,
    term: u64,
    last_launch: EventNumber,
    tasks: BTreeMap<TaskName, Known>,
    executors: BTreeSet<(Arc<str>, ExecutorId)>,
}

/// A task that is not over, or whose end is not acknowledged.
#[derive(Clone, Debug)]
struct Known {
    state: TaskState,
    executor: Option<ExecutorId>,
    updates: VecDeque<Arc<Status>>,
    sent_at: u64,
}

impl Known {
    fn new(executor: Option<ExecutorId>) -> Self {
        Self { state: TaskState::Staging, executor, updates: VecDeque::new(), sent_at: 0 }
    }
}

/// An agent and its machine.
#[derive(Debug)]
pub struct Agent {
    /// Its number in the simulation.
    pub number: u8,
    /// How often it was started.
    pub life: Life,
    /// Whether its process is there.
    pub up: bool,
    /// Its processes.
    pub containers: Containers,
    connection: Connection,
    disk: Checkpoint,
    /// Frameworks that it was told to shut down and of which something runs; forgotten in a crash.
    stopping: BTreeSet<Arc<str>>,
    /// How often it has forgotten all, for which a real one would have to be started again.
    fresh_starts: u32,
    resources: String,
    /// What it would lend out revocably.
    estimate: Resources,
}

impl Agent {
    /// An agent that was never started, with these resources.
    pub fn new(number: u8, resources: String) -> Self {
        Self {
            number,
            life: 0,
            up: false,
            containers: Containers::default(),
            connection: Connection::new(Place::Agent(number)),
            disk: Checkpoint::default(),
            stopping: BTreeSet::new(),
            fresh_starts: 0,
            resources,
            estimate: Resources::default(),
        }
    }

    /// How many tasks it has something to say about.
    pub fn tasks(&self) -> usize {
        self.disk.tasks.len()
    }

    /// How many custom executors it runs.
    pub fn executors(&self) -> usize {
        self.disk.executors.len()
    }

    /// Its process starts, and takes over the containers that still run or have ended meanwhile.
    pub fn start(&mut self, nature: &mut Nature) {
        self.life += 1;
        self.up = true;
        self.connection.reset();
        nature.note(format_args!("agent {} starts", self.number));
        let tasks: Vec<_> = self.disk.tasks.keys().cloned().collect();
        for task in tasks {
            let found = self.containers.all.get(&task).map(|container| container.fate);
            match found.filter(|_| !nature.has(Bug::ContainersForgotten)) {
                Some(Fate::Starting) => {}
                Some(Fate::Running) => self.observe(&task, TaskState::Running, nature),
                Some(Fate::Ended(end)) => self.observe(&task, end, nature),
                None => self.observe(&task, TaskState::Failed, nature),
            }
        }
        nature.after(1, Happening::Beat(Place::Agent(self.number), self.life));
    }

    /// Its process dies; the containers run on.
    pub fn crash(&mut self, nature: &mut Nature) {
        nature.note(format_args!("agent {} dies", self.number));
        self.up = false;
        self.stopping.clear();
        if nature.has(Bug::LaunchesForgotten) {
            self.disk.last_launch = EventNumber(0);
        }
        if nature.has(Bug::UpdatesForgotten) {
            for known in self.disk.tasks.values_mut() {
                known.updates.clear();
            }
        }
        let place = Place::Agent(self.number);
        nature.break_streams(|_, client, _| client == place);
    }

    /// Its machine goes down: the containers are gone too.
    pub fn reboot(&mut self, nature: &mut Nature) {
        self.crash(nature);
        self.containers.all.clear();
        self.disk.executors.clear();
    }

    /// It leaves for good; the next start is that of a new agent.
    pub fn retire(&mut self, nature: &mut Nature) {
        if let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) {
            send(session, Unregister { agent, session }.into(), nature);
        }
        self.crash(nature);
        self.forget_all();
    }

    fn forget_all(&mut self) {
        self.containers.all.clear();
        self.disk = Checkpoint::default();
        self.fresh_starts += 1;
    }

    /// Looks at its timers.
    pub fn beat(&mut self, nature: &mut Nature) {
        nature.after(BEAT_MS, Happening::Beat(Place::Agent(self.number), self.life));
        if let Some(session) = self.connection.open(self.life, nature) {
            let hello = self.hello(session);
            send(session, hello.into(), nature);
        }
        if !nature.calm && nature.dice.chance(OVERSUBSCRIBES_PER_THOUSAND) {
            self.oversubscribe(nature);
        }
        let due: Vec<_> = self
            .disk
            .tasks
            .iter()
            .filter(|(_, known)| nature.now >= known.sent_at + RETRY_MS)
            .map(|(task, _)| task.clone())
            .collect();
        for task in due {
            self.report(&task, nature);
        }
    }

    /// Its stream is over.
    pub fn ended(&mut self, session: Session, nature: &mut Nature) {
        if self.connection.is(session) {
            self.connection.lost(None, nature);
        }
    }

    /// Something arrives over its stream.
    pub fn hear(&mut self, session: Session, message: ToClient, nature: &mut Nature) {
        if !self.connection.is(session) {
            return;
        }
        match message {
            ToClient::NotLeader(hint) => self.connection.lost(hint, nature),
            ToClient::Welcome(_, term) if term < self.disk.term => self.connection.hang_up(nature),
            ToClient::Welcome(id, term) => {
                self.disk.id = Some(id);
                self.disk.term = term;
                self.connection.welcomed(nature.now);
                let tasks: Vec<_> = self.disk.tasks.keys().cloned().collect();
                for task in tasks {
                    self.report(&task, nature);
                }
            }
            ToClient::Refused(text) => {
                nature.note(format_args!("agent {} is rejected: {text}", self.number));
                self.forget_all();
                self.connection.lost(None, nature);
            }
            ToClient::Directive(directive, framework) => self.obey(directive, framework, nature),
            ToClient::Subscribed(..) | ToClient::Event(_) => {}
        }
    }

    fn hello(&self, session: Session) -> Register {
        let tasks = self.disk.tasks.iter().map(|((framework, task), known)| TaskReport {
            framework: framework.clone(),
            task: task.clone(),
            state: known.state,
        });
        let executors = self.disk.executors.iter().map(|(framework, executor)| ExecutorReport {
            framework: framework.clone(),
            executor: executor.clone(),
        });
        Register {
            agent: self.disk.id,
            process: Some(format!("{}.{}.{}", self.number, self.life, self.fresh_starts).into()),
            description: Description {
                hostname: format!("node{}", self.number).into(),
                address: format!("127.0.0.1:{}", 5051 + u16::from(self.number)).into(),
                version: "0.1.0".into(),
                // all that an agent of today has
                capabilities: (1..=8).fold(Capabilities::default(), Capabilities::with),
                resources: statemachine::testing::resources(&self.resources),
                attributes: Vec::new(),
                domain: None,
                speaks_tls: false,
                tells_stops: true,
                payload: Bytes::new(),
            },
            session,
            tasks: tasks.collect(),
            executors: executors.collect(),
            running: self.running(),
            last_launch: self.disk.last_launch,
            estimate: self.estimate.clone(),
            // one that lost its id has lost its disk
            checkpointed: Resources::default(),
        }
    }

    /// Frameworks of which anything runs.
    fn running(&self) -> BTreeSet<Arc<str>> {
        let executors = self.disk.executors.iter().map(|(framework, _)| framework.clone());
        executors.chain(self.containers.frameworks()).collect()
    }

    /// It finds that it would lend out more or less, revocably.
    fn oversubscribe(&mut self, nature: &mut Nature) {
        let (cpus, mem) = (nature.dice.below(4), nature.dice.below(1024));
        let lent = statemachine::testing::resources(&format!("cpus:{cpus};mem:{mem}"));
        self.estimate = statemachine::testing::revocable(&lent);
        nature.note(format_args!("agent {} oversubscribes {}", self.number, self.estimate));
        if let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) {
            let estimate = self.estimate.clone();
            send(session, Oversubscribe { agent, session, estimate }.into(), nature);
        }
    }

    fn obey(&mut self, directive: Directive, framework: Option<Arc<str>>, nature: &mut Nature) {
        let wire_id = framework.unwrap_or_else(|| "".into());
        match directive {
            Directive::Launch(task, executor) => {
                self.launch(&wire_id, &[task], executor.as_deref(), nature);
            }
            Directive::LaunchGroup(tasks, executor) => {
                self.launch(&wire_id, &tasks, executor.as_deref(), nature);
            }
            Directive::Kill { task, .. } => {
                self.containers.kill(self.number, &(wire_id, task), nature);
            }
            Directive::Acknowledge { framework, task, update } => {
                self.acknowledged(&(framework, task), update, nature);
            }
            Directive::ShutdownExecutor { executor, .. } => {
                self.end_executor(&wire_id, &executor, TaskState::Killed, nature);
            }
            Directive::ShutdownFramework { framework, .. } => self.shut_down(&framework, nature),
            Directive::Reconcile { tasks, .. } => {
                for (task, _) in tasks {
                    self.drop_unknown(&(wire_id.clone(), task), nature);
                }
            }
            Directive::Resources { number, .. } => self.confirm(number, nature),
            // the stream is closed with that word, as it is when a Hello is refused
            Directive::Leave { .. }
            | Directive::Message { .. }
            | Directive::Draining(_)
            | Directive::FrameworkChanged(_) => {}
        }
    }

    /// It has its reservations and volumes as the master says.
    fn confirm(&mut self, directive: EventNumber, nature: &mut Nature) {
        if let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) {
            send(session, Confirm { agent, session, directive }.into(), nature);
        }
    }

    /// A process on its machine is up or has ended.
    pub fn process(&mut self, task: &TaskName, run: u64, fate: Fate, nature: &mut Nature) {
        if !self.containers.moves(task, run, fate) {
            return;
        }
        let is_forgotten = !self.disk.tasks.contains_key(task);
        if is_forgotten && matches!(fate, Fate::Ended(_)) {
            self.containers.all.remove(task);
        }
        match fate {
            _ if !self.up => {}
            Fate::Starting => {}
            Fate::Running => self.observe(task, TaskState::Running, nature),
            Fate::Ended(_) if is_forgotten => self.tell_stopped(&task.0, nature),
            Fate::Ended(end) => self.observe(task, end, nature),
        }
    }
}

fn send(session: Session, command: Command, nature: &mut Nature) {
    nature.send(Request { session, command, call: None });
}
