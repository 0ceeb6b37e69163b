//! A test harness with one working state, a manual clock and a log of effects.
//!
//! It checks each step: a rejected command leaves the state unchanged, and a replica that applies the encoded
//! batch reaches the same state.

mod cycle;
pub mod mutation;
mod restore;
mod tenants;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::types::capability::Capabilities;
use crate::types::resources::{
    Disk, Name, Persistence, Ranges, Reservation, ReservationKind, Resource, Resources, Scalar,
    Value,
};
use crate::{
    AgentId, Batch, Command, Decision, Effect, Event, EventNumber, FrameworkId, FrameworkMessage,
    LeaderSettings, OfferId, Principal, Record, Rejection, Reply, Role, Session, State, Status,
    TaskState, Time, UpdateId, agent, allocator, cluster, framework, offer, operation, task,
};

pub use restore::Restore;

/// A simulated cluster.
#[derive(Debug)]
pub struct World {
    /// The leader's working state.
    pub state: State,
    /// A replica that applies the encoded batches.
    pub replica: State,
    /// The current time.
    pub now: Time,
    /// The leader's flags.
    pub settings: LeaderSettings,
    /// The authenticated principal of subsequent commands.
    pub principal: Option<Principal>,
    /// The effects that the test has not taken yet.
    pub effects: Vec<Effect>,
    /// All events so far.
    pub events: Vec<Event>,
    sessions: u64,
}

impl Default for World {
    fn default() -> Self {
        Self::new()
    }
}

impl World {
    /// Creates an empty cluster `c` with a leader, at time 1,000,000 ms.
    pub fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            replica: State::default(),
            now: Time(1_000_000),
            settings: LeaderSettings::default(),
            principal: None,
            effects: Vec::new(),
            events: Vec::new(),
            sessions: 0,
        };
        world.lead(1);
        world
    }

    /// Decides a command, then checks the invariants and the replica.
    ///
    /// # Errors
    /// Returns the command's rejection.
    ///
    /// # Panics
    /// Panics if a check fails.
    pub fn ask(&mut self, command: impl Into<Command>) -> Result<Reply, Rejection> {
        let command = command.into();
        let settings = Arc::new(self.settings.clone());
        let seed = self.events.len() as u64;
        let before = self.state.clone();
        match settings.decide(&mut self.state, self.now, seed, self.principal.clone(), &command) {
            Ok(decision) => Ok(self.take(&before, &command, decision)),
            Err(rejection) => {
                assert_eq!(self.state, before, "{} was rejected", command.name());
                Err(rejection)
            }
        }
    }

    fn take(&mut self, before: &State, command: &Command, decision: Decision) -> Reply {
        if !decision.events.is_empty() {
            let record = Record {
                cause: command.name().into(),
                principal: None,
                origin: None,
                events: decision.events.clone(),
            };
            let bytes = Batch { at: self.now, records: vec![record] }.encode();
            let batch = Batch::decode(&bytes).expect("an encoded batch decodes");
            batch.apply(&mut self.replica);
            assert_eq!(self.replica, self.state, "a replica differs after {}", command.name());
            let violations = crate::invariants::check(&self.state);
            assert!(violations.is_empty(), "after {}: {violations:?}", command.name());
            let violations = crate::invariants::check_change(before, &self.state);
            assert!(violations.is_empty(), "{} breaks: {violations:?}", command.name());
        }
        self.events.extend(decision.events);
        self.effects.extend(decision.effects);
        decision.reply
    }

    /// Decides a command that must succeed.
    ///
    /// # Panics
    /// Panics if the command is rejected.
    pub fn must(&mut self, command: impl Into<Command>) -> Reply {
        self.ask(command).expect("the command succeeds")
    }

    /// Takes all effects so far.
    pub fn sent(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Takes the messages sent to one framework, and drops all other effects.
    pub fn received(&mut self, framework: FrameworkId) -> Vec<FrameworkMessage> {
        let sent = self.sent().into_iter();
        sent.filter_map(|effect| match effect {
            Effect::Framework { to, message, .. } if to == framework => Some(message),
            Effect::Framework { .. } | Effect::Agent { .. } | Effect::Operators(_) => None,
        })
        .collect()
    }

    /// Returns a new session.
    pub fn session(&mut self) -> Session {
        self.sessions += 1;
        Session(self.sessions)
    }

    /// Elects a leader for this term.
    pub fn lead(&mut self, term: u64) {
        self.must(cluster::Lead { term, leader: term, cluster: "c".into(), public: None });
    }

    /// Advances the clock and fires expired deadlines.
    pub fn pass_ms(&mut self, milliseconds: u64) {
        self.now = self.now.after_ms(milliseconds);
        self.must(cluster::Tick);
    }

    /// Registers an agent with these resources, such as `agent("cpus:4;mem:4096")`.
    ///
    /// # Panics
    /// Panics if the registration is rejected.
    pub fn agent(&mut self, text: &str) -> AgentId {
        let register = self.hello(None, text);
        let reply = self.must(register);
        let Reply::Registered(agent) = reply else { panic!("not registered: {reply:?}") };
        agent
    }

    /// Closes an agent's stream.
    ///
    /// # Panics
    /// Panics if the agent is not connected.
    pub fn disconnect(&mut self, agent: AgentId) {
        let session = self.state.agents[&agent].session().expect("connected");
        self.must(agent::Disconnect { agent, session, cause: agent::Cause::Closed });
    }

    /// Returns an agent's registration on a new session, with no tasks.
    pub fn hello(&mut self, agent: Option<AgentId>, text: &str) -> agent::Register {
        // Each agent has its own address, which it keeps when it re-registers.
        let number = agent.map_or(self.state.cluster.agents, |agent| agent.0);
        agent::Register {
            agent,
            process: None,
            description: agent::Description {
                hostname: "node".into(),
                address: format!("127.0.0.1:{}", 5051 + number).into(),
                version: "0.1.0".into(),
                // All capabilities of a current agent.
                capabilities: (1..=8).fold(Capabilities::default(), Capabilities::with),
                resources: resources(text),
                attributes: Vec::new(),
                domain: None,
                speaks_tls: false,
                tells_stops: true,
                payload: Bytes::new(),
            },
            session: self.session(),
            tasks: Vec::new(),
            executors: Vec::new(),
            running: BTreeSet::new(),
            last_launch: EventNumber(0),
            estimate: Resources::default(),
            checkpointed: Resources::default(),
        }
    }

    /// Subscribes a partition-aware framework with these roles and a failover timeout of 60 s.
    pub fn framework(&mut self, roles: &[&str]) -> FrameworkId {
        let subscribe = self.subscription(None, roles);
        self.subscribe(subscribe)
    }

    /// Subscribes a framework and returns its number.
    ///
    /// # Panics
    /// Panics if the subscription is rejected.
    pub fn subscribe(&mut self, subscribe: framework::Subscribe) -> FrameworkId {
        let reply = self.must(subscribe);
        let Reply::Subscribed(framework, _) = reply else { panic!("not subscribed: {reply:?}") };
        framework
    }

    /// Returns a SUBSCRIBE on a new session.
    pub fn subscription(&mut self, wire_id: Option<&str>, roles: &[&str]) -> framework::Subscribe {
        framework::Subscribe {
            wire_id: wire_id.map(Into::into),
            description: framework::Description {
                principal: None,
                user: "nobody".into(),
                roles: roles.iter().map(|role| Role::from(*role)).collect(),
                capabilities: Capabilities::default()
                    .with(crate::types::capability::framework::PARTITION_AWARE)
                    .with(crate::types::capability::framework::MULTI_ROLE)
                    .with(crate::types::capability::framework::RESERVATION_REFINEMENT),
                checkpoint: true,
                minimums: std::collections::BTreeMap::new(),
                failover_timeout_ms: 60_000,
                tenant: None,
                name: None,
                payload: Bytes::new(),
            },
            suppressed: Vec::new(),
            constraints: offer::OfferConstraints::default(),
            session: self.session(),
        }
    }

    /// Returns a SUBSCRIBE for role `*`, with or without `PARTITION_AWARE`.
    pub fn subscription_of(&mut self, partition_aware: bool) -> framework::Subscribe {
        let mut subscribe = self.subscription(None, &["*"]);
        if !partition_aware {
            let capabilities = &mut subscribe.description.capabilities;
            capabilities.0 &= !(1 << crate::types::capability::framework::PARTITION_AWARE);
        }
        subscribe
    }

    /// Launches task `t` with these resources, then reports and acknowledges `TASK_RUNNING`.
    ///
    /// # Panics
    /// Panics if the framework gets no offer.
    pub fn run(&mut self, framework: FrameworkId, text: &str) {
        self.launch(framework, "t", text);
        self.update(framework, "t", TaskState::Running, 1).expect("accepted");
        self.acknowledge(framework, "t", 1);
    }

    /// Runs an allocation cycle.
    pub fn allocate(&mut self) {
        self.must(allocator::Allocate::default());
    }

    /// Returns a framework's outstanding offers, in order.
    pub fn offers(&self, framework: FrameworkId) -> Vec<OfferId> {
        let framework = self.state.frameworks.get(&framework);
        framework.map_or_default(|framework| framework.offers.iter().copied().collect())
    }

    /// Accepts offers with `operations`, without filtering the unused resources.
    pub fn accept(
        &mut self,
        framework: FrameworkId,
        offers: &[OfferId],
        operations: Vec<offer::Operation>,
    ) {
        let offers = offers.iter().map(|id| self.reference(*id)).collect();
        let refuse_seconds = Some(0.0);
        self.must(offer::Accept { framework, offers, operations, refuse_seconds });
    }

    /// Runs an allocation cycle and accepts the framework's first offer with `operations`.
    ///
    /// # Panics
    /// Panics if the framework has no offer.
    pub fn operate(&mut self, framework: FrameworkId, operations: Vec<offer::Operation>) {
        self.allocate();
        let offer = *self.offers(framework).first().expect("an offer");
        self.accept(framework, &[offer], operations);
    }

    /// Confirms an operation from the agent and acknowledges it from the framework.
    pub fn settle(&mut self, framework: FrameworkId, operation: &str) {
        let key = crate::OperationKey { framework, operation: operation.into() };
        let tracked = self.state.operations[&key].clone();
        let (agent, directive, update) = (tracked.agent, tracked.directive, tracked.update);
        let session = self.state.agents[&agent].session().unwrap_or_default();
        self.must(operation::Confirm { agent, session, directive });
        self.must(operation::Acknowledge { framework, operation: key.operation, update });
    }

    /// Returns the reference by which a framework names an offer.
    pub fn reference(&self, offer: OfferId) -> offer::OfferReference {
        offer::OfferReference { id: Some(offer), text: self.state.offer_text(offer).into() }
    }

    /// Runs an allocation cycle and launches one command task on the framework's first offer.
    ///
    /// # Panics
    /// Panics if the framework has no offer.
    pub fn launch(&mut self, framework: FrameworkId, task: &str, text: &str) -> AgentId {
        self.allocate();
        let offer = *self.offers(framework).first().expect("an offer");
        let agent = self.state.offers[&offer].agent;
        self.accept(
            framework,
            &[offer],
            vec![offer::Operation::Launch(vec![command_task(task, agent, text)])],
        );
        agent
    }

    /// Sends a status update from the task's agent, with a UUID derived from `number`.
    pub fn update(
        &mut self,
        framework: FrameworkId,
        task: &str,
        state: TaskState,
        number: u8,
    ) -> Result<Reply, Rejection> {
        let key = crate::TaskKey { framework, task: task.into() };
        let agent = self.state.tasks.get(&key).map_or(AgentId(0), |task| task.agent);
        let session = self.state.agents.get(&agent).and_then(|agent| agent.session());
        let wire_id = self.state.frameworks.get(&framework).map(|it| it.wire_id.clone());
        self.ask(task::Update {
            agent,
            session: session.unwrap_or_default(),
            framework: wire_id.unwrap_or_else(|| "gone".into()),
            task: task.into(),
            executor: None,
            status: Arc::new(Status {
                update: Some(UpdateId([number; 16])),
                ..Status::by_master(state, crate::Reason(0), "reported", self.now)
            }),
            latest: state,
        })
    }

    /// Acknowledges the update whose UUID derives from `number`.
    pub fn acknowledge(&mut self, framework: FrameworkId, task: &str, number: u8) {
        let update = UpdateId([number; 16]);
        let key = crate::TaskKey { framework, task: task.into() };
        let agent = self.state.tasks.get(&key).map(|task| task.agent);
        self.must(task::Acknowledge { framework, agent, task: task.into(), update });
    }
}

/// Returns the state and reason of each task update among the messages.
pub fn reported_states(messages: &[FrameworkMessage]) -> Vec<(TaskState, crate::Reason)> {
    let updates = messages.iter().filter_map(|message| match message {
        FrameworkMessage::Updated(update) => {
            Some((update.status.state, update.status.reason.unwrap_or(crate::Reason(0))))
        }
        _ => None,
    });
    updates.collect()
}

/// Returns a command task for an agent.
pub fn command_task(id: &str, agent: AgentId, text: &str) -> task::TaskSpec {
    task::TaskSpec {
        id: id.into(),
        agent: Some(agent),
        resources: resources(text),
        executor: None,
        payload: Bytes::from_static(b"task info"),
        fault: None,
    }
}

/// Parses resources such as `cpus:4;mem:512;ports:[31000-31005]`. `name(role)` is a static reservation.
///
/// # Panics
/// Panics if the text is malformed.
pub fn resources(text: &str) -> Resources {
    text.split(';').filter(|part| !part.is_empty()).map(resource).collect()
}

/// Adds a dynamic reservation for a role to each resource.
pub fn reserved(resources: &Resources, role: &str) -> Resources {
    let reservation = Reservation {
        kind: ReservationKind::Dynamic,
        role: role.into(),
        principal: None,
        labels: Bytes::new(),
    };
    let push = |resource: &Resource| Resource {
        reservations: resource.reservations.iter().chain([&reservation]).cloned().collect(),
        ..resource.clone()
    };
    resources.iter().map(push).collect()
}

/// Returns a persistent volume of this size, on disk dynamically reserved for a role.
pub fn volume(id: &str, role: &str, megabytes: u32) -> Resources {
    let disk = Disk {
        source: None,
        persistence: Some(Persistence { id: id.into(), principal: None }),
        volume: Bytes::from_static(b"volume"),
    };
    let disk = Some(Arc::new(disk));
    let space = reserved(&resources(&format!("disk:{megabytes}")), role);
    space.iter().map(|space| Resource { disk: disk.clone(), ..space.clone() }).collect()
}

/// Marks volumes as shared.
pub fn shared(volumes: &Resources) -> Resources {
    volumes.iter().map(|volume| Resource { shared: true, ..volume.clone() }).collect()
}

/// Marks resources as revocable.
pub fn revocable(resources: &Resources) -> Resources {
    resources.iter().map(|it| Resource { revocable: true, ..it.clone() }).collect()
}

/// Returns the sum of both.
pub fn plus(a: &Resources, b: &Resources) -> Resources {
    a.iter().chain(b).cloned().collect()
}

fn resource(text: &str) -> Resource {
    let (name, value) = text.split_once(':').expect("name:value");
    let (name, role) = match name.split_once('(') {
        Some((name, role)) => (name, Some(role.trim_end_matches(')'))),
        None => (name, None),
    };
    let reservations = role.map(|role| Reservation {
        kind: ReservationKind::Static,
        role: role.into(),
        principal: None,
        labels: Bytes::new(),
    });
    Resource {
        name: Name::from(name),
        value: amount(value),
        reservations: reservations.into_iter().collect(),
        disk: None,
        provider: None,
        shared: false,
        revocable: false,
    }
}

fn amount(text: &str) -> Value {
    if let Some(items) = text.strip_prefix('{') {
        return Value::Set(items.trim_end_matches('}').split(',').map(Into::into).collect());
    }
    let Some(ranges) = text.strip_prefix('[') else {
        return Value::Scalar(Scalar::from_f64(text.parse().expect("a number")));
    };
    Value::Ranges(Ranges::new(ranges.trim_end_matches(']').split(',').map(|range| {
        let (begin, end) = range.split_once('-').expect("begin-end");
        (begin.parse().expect("a number"), end.parse().expect("a number"))
    })))
}

/// Returns the framed snapshot of a state.
pub fn framed_snapshot(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    let Ok(()) = state.encode_framed(|chunk| {
        bytes.extend_from_slice(chunk);
        Ok::<_, std::convert::Infallible>(())
    });
    bytes
}
