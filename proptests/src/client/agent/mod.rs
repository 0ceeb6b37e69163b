//! Runs the real agent core on a simulated host: its process lifecycle and its session with the leader.

mod containers;
mod effects;
mod records;
mod settings;
mod task_slots;
mod workloads;

use std::collections::VecDeque;
use std::sync::Arc;

use agent_core::decide::live::LiveState;
use agent_core::decide::{Input, Settings, Shortage, Transition};
use agent_core::state::State;
use agent_core::state::apply::apply;
use agent_model::exit::{Exit, KillReason};
use agent_model::launch::RecoveredContainer;
use agent_model::volume::VolumeGenerations;
use futures::channel::oneshot;
use journal::runtime;
use protocol::agents::to_agent;
use protocol::v1;
use statemachine::Session;

use self::containers::PROCESS;
use self::settings::{NullOutlet, settings};
use super::{Connection, ContainerEvent, Containers, ProcessState};
use crate::cluster::EPOCH_MS;
use crate::environment::Environment;
use crate::sim_event::{Endpoint, Generation, SimEvent, ToClient};

/// Interval between two checks of the timers.
const TICK_MS: u64 = 200;

/// An agent and its host.
#[derive(Debug)]
pub struct Agent {
    /// Its number in the simulation.
    pub number: u8,
    /// The number of times it was started.
    pub generation: Generation,
    /// Whether its process exists.
    pub up: bool,
    /// Its containers.
    pub containers: Containers,
    /// Until when its disk is full.
    pub full_until: u64,
    /// The third byte of its IP address.
    pub subnet: u8,
    info: v1::AgentInfo,
    boots: u32,
    /// The encoded events from which a restart rebuilds the state.
    checkpoint: Vec<Vec<u8>>,
    volumes: VolumeGenerations,
    /// The records of its volumes, by their persistence ids.
    records: std::collections::BTreeMap<String, task_preparation::volume::Record>,
    /// The replicas whose anonymous volumes have data, by id.
    written_replicas: std::collections::BTreeMap<String, task_preparation::replica::ReplicaLaunch>,
    state: State,
    live: LiveState,
    settings: Settings,
    inputs: VecDeque<Input>,
    connection: Connection,
    sends_inventory: bool,
    /// Whether it has unregistered, and no master has responded since with a removal or a shutdown.
    is_retiring: bool,
}

impl Agent {
    pub(crate) fn new(number: u8, resources: &str) -> Self {
        let info = v1::AgentInfo {
            hostname: format!("node{number}"),
            port: Some(5051),
            resources: protocol::resource::parse(resources, "*").expect("valid resources"),
            ..v1::AgentInfo::default()
        };
        Self {
            number,
            generation: 0,
            written_replicas: std::collections::BTreeMap::new(),
            up: false,
            containers: Containers::default(),
            full_until: 0,
            subnet: 1,
            info,
            boots: 0,
            checkpoint: Vec::new(),
            volumes: VolumeGenerations::new(),
            records: std::collections::BTreeMap::new(),
            state: State::default(),
            live: LiveState::default(),
            settings: settings(number, 0, 1),
            inputs: VecDeque::new(),
            connection: Connection::new(Endpoint::Agent(number)),
            sends_inventory: false,
            is_retiring: false,
        }
    }

    /// Counts the tasks whose terminal update is not acknowledged.
    pub fn tasks(&self) -> usize {
        self.state.tasks.len()
    }

    /// Counts its executors.
    pub fn executors(&self) -> usize {
        self.state.executors.len()
    }

    /// Starts its process, which replays the checkpoint and recovers the containers.
    pub(crate) fn start(&mut self, env: &mut Environment) {
        self.generation += 1;
        (self.up, self.sends_inventory, self.is_retiring) = (true, false, false);
        self.connection.reset();
        self.settings = settings(self.number, self.generation, self.subnet);
        self.live = LiveState::default();
        env.note(format_args!("agent {} starts", self.number));
        if self.state.is_gone {
            self.replace_disk(env);
        }
        let before = std::mem::take(&mut self.state);
        for bytes in &self.checkpoint {
            apply(&mut self.state, &rmp_serde::from_slice(bytes).expect("a checkpoint event"));
        }
        if before != self.state {
            env.oracle.fail("an agent's checkpoint is its state", format!("agent {}", self.number));
        }
        let known = self.state.containers().into_iter();
        let found: Vec<_> = known.map(|(key, id)| (key, self.recover(&id, env), id)).collect();
        let (boot, info) = (self.boots.to_string(), self.info.clone());
        self.transition(env, |core| {
            core.start(&boot, &info);
            for (key, found, id) in found {
                core.recover_container(&key, &id, found, Vec::new());
            }
        });
        self.drain(env);
        env.after(1, SimEvent::Tick(Endpoint::Agent(self.number), self.generation));
    }

    fn recover(&mut self, id: &str, env: &mut Environment) -> RecoveredContainer {
        let Some(container) = self.containers.all.get_mut(id) else {
            return RecoveredContainer::Gone(Exit {
                killed: Some(KillReason::Reboot),
                ..Exit::default()
            });
        };
        container.awaited = None;
        if container.process_state == ProcessState::Starting {
            self.containers.all.remove(id);
            return RecoveredContainer::NeverRan;
        }
        self.schedule(id, 500, ContainerEvent::Subscribe, env);
        RecoveredContainer::Adopted { process: Some(PROCESS) }
    }

    /// Kills its process; the containers keep running.
    pub fn crash(&mut self, env: &mut Environment) {
        env.note(format_args!("agent {} dies", self.number));
        self.up = false;
        env.break_streams(|_, client, _| client == Endpoint::Agent(self.number));
    }

    /// Kills its process and its containers.
    pub fn reboot(&mut self, env: &mut Environment) {
        self.crash(env);
        self.containers.all.clear();
        self.boots += 1;
        env.oracle.workloads.rebooted(self.number);
    }

    /// Empties its work directory while it is down.
    pub fn replace_disk(&mut self, env: &mut Environment) {
        self.state = State::default();
        self.checkpoint.clear();
        self.volumes.clear();
        self.records.clear();
        self.written_replicas.clear();
        env.oracle.workloads.data.disk_lost(self.number);
    }

    /// Returns its stream, once the leader has admitted it.
    pub fn session(&self) -> Option<Session> {
        self.connection.ready().filter(|_| self.up)
    }

    /// Returns whether its disk is full.
    pub fn is_full(&self, env: &Environment) -> bool {
        !env.healed && env.now < self.full_until
    }

    /// Makes it unregister. It then restarts with a new id.
    pub fn retire(&mut self, env: &mut Environment) {
        self.is_retiring = self.live.leaving.is_none() && self.state.identity.is_some();
        self.take(Input::Unregister, env);
    }

    /// Reconnects if necessary, and fires the timers that are due.
    pub fn tick(&mut self, env: &mut Environment) {
        env.after(TICK_MS, SimEvent::Tick(Endpoint::Agent(self.number), self.generation));
        if self.connection.open(self.generation, env).is_some() {
            let (reply, _) = oneshot::channel();
            self.take(
                if self.sends_inventory {
                    Input::InventoryRequested { reply }
                } else {
                    Input::Greeting { reply }
                },
                env,
            );
        }
        if !env.healed && env.rng.chance(10) {
            let amounts = [("cpus", env.rng.below(4)), ("mem", env.rng.below(1024))];
            let estimate =
                amounts.into_iter().filter(|it| it.1 > 0).map(|(name, amount)| v1::Resource {
                    revocable: Some(v1::resource::RevocableInfo {}),
                    ..v1::Resource::scalar(name, amount as f64)
                });
            self.take(Input::Estimated(estimate.collect()), env);
        }
        while let Some(timer) = self.live.timers.take_due(runtime::now()) {
            self.take(Input::Due(timer), env);
        }
    }

    /// Handles the end of a stream.
    pub fn ended(&mut self, session: Session, env: &mut Environment) {
        if self.connection.is(session) {
            self.connection.lost(None, env);
            self.take(Input::Disconnected, env);
        }
    }

    /// Handles a message from a master.
    pub fn receive_message(&mut self, session: Session, message: ToClient, env: &mut Environment) {
        let message = match message {
            _ if !self.connection.is(session) => return,
            ToClient::Agent(message) => message,
            ToClient::Order(order) => return self.take(Input::Order(order), env),
            ToClient::NotLeader(hint) => {
                self.connection.lost(hint, env);
                return self.take(Input::Disconnected, env);
            }
            _ => return,
        };
        if let to_agent::Message::Acknowledge(it) = &*message {
            env.oracle.acknowledged(&it.framework_id, &it.task_id, effects::update_id(&it.uuid));
        }
        self.is_retiring &= !matches!(
            *message,
            to_agent::Message::Unregistered(_)
                | to_agent::Message::Refused(_)
                | to_agent::Message::ShutdownFramework(_)
        );
        match *message {
            to_agent::Message::Welcome(welcome) => {
                let (reply, _) = oneshot::channel();
                self.take(Input::Welcomed { welcome, outbound: Arc::new(NullOutlet), reply }, env);
            }
            to_agent::Message::InventoryRequest(_) => self.sends_inventory = true,
            _ => self.take(Input::Directive(message), env),
        }
    }

    fn take(&mut self, input: Input, env: &mut Environment) {
        self.inputs.push_back(input);
        self.drain(env);
    }

    fn drain(&mut self, env: &mut Environment) {
        while let Some(input) = self.inputs.pop_front() {
            if self.up {
                let is_rejected = self.is_full(env) && needs_space(&input);
                self.live.shortage = is_rejected.then_some(Shortage::Disk);
                self.transition(env, |core| core.take(input));
            }
        }
    }

    /// Runs the core, persists its events, and then executes its effects.
    fn transition(&mut self, env: &mut Environment, step: impl FnOnce(&mut Transition<'_>)) {
        let clock = (EPOCH_MS + env.now) as f64 / 1000.0;
        let mut core =
            Transition::new(&mut self.state, &mut self.live, &self.settings, runtime::now(), clock);
        step(&mut core);
        core.resize();
        let (events, effects) = (core.events, core.effects);
        for event in &events {
            self.persist(event, env);
        }
        for effect in effects {
            self.execute(effect, env);
        }
    }
}

/// Returns whether the agent reserves checkpoint space before it accepts an input.
fn needs_space(input: &Input) -> bool {
    use to_agent::Message::{Launch, LaunchGroup, Resources};
    matches!(input, Input::Directive(it) if matches!(**it, Launch(_) | LaunchGroup(_) | Resources(_)))
}
