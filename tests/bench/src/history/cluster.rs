//! Generates task lifecycles with the real state machine.

use std::collections::VecDeque;
use std::sync::Arc;

use statemachine::cluster::{FeatureLevel, RaiseFeatureLevel};
use statemachine::offer::{Accept, OfferReference, Operation};
use statemachine::testing::{World, command_task};
use statemachine::{
    Batch, Command, FrameworkId, LeaderSettings, Record, State, Status, TaskKey, TaskState, Time,
    UpdateId, allocator, task,
};

const AGENTS: usize = 100;
/// Tasks per ACCEPT.
const TASKS_PER_ACCEPT: u64 = 5;
/// Number of concurrently running tasks.
const RUNNING: usize = 2_000;
/// Typical protobuf sizes of a small `TaskInfo` and of a status.
const DESCRIPTION_BYTES: usize = 200;
const STATUS_BYTES: usize = 100;

/// The cluster state and the pending commands.
pub(crate) struct Cluster {
    state: State,
    pub(crate) now: Time,
    /// Total number of tasks so far.
    pub(crate) tasks: u64,
    /// Total number of events so far.
    pub(crate) events: u64,
    launched: Vec<u64>,
    running: VecDeque<u64>,
    /// Tasks with an unacknowledged update.
    unacknowledged: Vec<u64>,
    waiting: VecDeque<Command>,
    seed: u64,
}

impl Default for Cluster {
    fn default() -> Self {
        let mut cluster = Self {
            state: State::default(),
            now: Time(1_700_000_000_000),
            tasks: 0,
            events: 0,
            launched: Vec::new(),
            running: VecDeque::new(),
            unacknowledged: Vec::new(),
            waiting: VecDeque::new(),
            seed: 1,
        };
        let mut world = World::new();
        cluster.waiting.push_back(
            statemachine::cluster::Lead { term: 1, leader: 1, cluster: "c".into(), public: None }
                .into(),
        );
        // Snapshots of the first levels have no services.
        let raise = RaiseFeatureLevel { level: FeatureLevel::LATEST };
        cluster.waiting.push_back(raise.into());
        for _ in 0..AGENTS {
            cluster.waiting.push_back(world.hello(None, "cpus:64;mem:262144").into());
        }
        cluster.waiting.push_back(world.subscription(None, &["*"]).into());
        cluster
    }
}

impl Cluster {
    /// Returns the id of a task.
    pub(crate) fn task(number: u64) -> String {
        format!("job-{number}")
    }

    /// Returns the leader's next batch.
    pub(crate) fn next(&mut self) -> Batch {
        loop {
            self.now.0 += 5;
            let mut records = Vec::new();
            // A loop iteration handles between one and eight pending commands.
            let commands = 1 + self.random() % 8;
            for _ in 0..commands {
                let Some(command) = self.waiting.pop_front() else { break };
                records.extend(self.decide(&command));
            }
            if self.waiting.is_empty() {
                self.advance();
            }
            if !records.is_empty() {
                return Batch { at: self.now, records };
            }
        }
    }

    fn decide(&mut self, command: &Command) -> Option<Record> {
        let settings = Arc::new(LeaderSettings::default());
        let seed = self.random();
        let decision =
            settings.decide(&mut self.state, self.now, seed, None, command).expect("accepted");
        self.events += decision.events.len() as u64;
        let record = Record {
            cause: command.name().into(),
            principal: None,
            origin: None,
            events: decision.events,
        };
        (!record.events.is_empty()).then_some(record)
    }

    /// Queues the next commands: offers lead to launches, the oldest tasks finish, and each update is acknowledged.
    fn advance(&mut self) {
        for number in std::mem::take(&mut self.unacknowledged) {
            self.waiting.extend(self.acknowledge(number));
        }
        for number in std::mem::take(&mut self.launched) {
            self.report(number, TaskState::Running);
            self.running.push_back(number);
        }
        while self.running.len() > RUNNING {
            let Some(oldest) = self.running.pop_front() else { break };
            self.report(oldest, TaskState::Finished);
        }
        let offers: Vec<_> = self.state.offers.values().cloned().collect();
        for offer in offers {
            let ids = self.tasks..self.tasks + TASKS_PER_ACCEPT;
            self.tasks = ids.end;
            let specs = ids.clone().map(|number| {
                let mut spec = command_task(&Self::task(number), offer.agent, "cpus:0.5;mem:256");
                spec.payload = payload(number, DESCRIPTION_BYTES).into();
                spec
            });
            let id =
                OfferReference { id: Some(offer.id), text: self.state.offer_text(offer.id).into() };
            let operations = vec![Operation::Launch(specs.collect())];
            let framework = FrameworkId(0);
            let accept =
                Accept { framework, offers: vec![id], operations, refuse_seconds: Some(0.0) };
            self.waiting.push_back(accept.into());
            self.launched.extend(ids);
        }
        self.waiting.push_back(allocator::Allocate::default().into());
    }

    fn key(number: u64) -> TaskKey {
        TaskKey { framework: FrameworkId(0), task: Self::task(number).as_str().into() }
    }

    /// Queues a status update from the task's agent.
    fn report(&mut self, number: u64, state: TaskState) {
        let mut update = [0; 16];
        update[..8].copy_from_slice(&self.random().to_le_bytes());
        update[8..].copy_from_slice(&self.random().to_le_bytes());
        let key = Self::key(number);
        let agent = self.state.tasks[&key].agent;
        let session = self.state.agents[&agent].session().expect("connected");
        let status = Status {
            update: Some(UpdateId(update)),
            payload: payload(number, STATUS_BYTES).into(),
            ..Status::by_master(state, statemachine::Reason(0), "", self.now)
        };
        let (framework, task) = ("c-0000".into(), key.task);
        let (executor, status) = (None, Arc::new(status));
        let update =
            task::Update { agent, session, framework, task, executor, status, latest: state };
        self.waiting.push_back(update.into());
        self.unacknowledged.push(number);
    }

    fn acknowledge(&self, number: u64) -> Option<Command> {
        let key = Self::key(number);
        let held = self.state.tasks.get(&key)?;
        let update = held.pending.as_ref()?.update?;
        let (framework, agent) = (FrameworkId(0), Some(held.agent));
        Some(task::Acknowledge { framework, agent, task: key.task, update }.into())
    }

    /// Returns the next xorshift value, so that the history is reproducible.
    fn random(&mut self) -> u64 {
        self.seed ^= self.seed << 13;
        self.seed ^= self.seed >> 7;
        self.seed ^= self.seed << 17;
        self.seed
    }
}

/// Returns a payload that is mostly the same for all tasks, like real commands and container ids.
fn payload(number: u64, bytes: usize) -> Vec<u8> {
    let digest = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let text = format!("/usr/bin/work --part {number} --of nightly {digest:016x} ");
    text.bytes()
        .chain(b"http://files.example/bundle.tar.gz ".iter().copied().cycle())
        .take(bytes)
        .collect()
}
