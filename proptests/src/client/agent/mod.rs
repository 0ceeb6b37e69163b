//! Runs the real agent core on a simulated host: its process lifecycle and its session with the leader.

mod containers;
mod effects;
mod settings;

use std::collections::VecDeque;
use std::sync::Arc;

use agent_core::decide::live::LiveState;
use agent_core::decide::{Input, Settings, Transition};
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
use super::{Connection, ContainerEvent, Containers, Fate};
use crate::cluster::EPOCH_MS;
use crate::happening::{Happening, Life, Place, ToClient};
use crate::nature::Nature;

/// Interval between two checks of the timers.
const BEAT_MS: u64 = 200;

/// An agent and its host.
#[derive(Debug)]
pub struct Agent {
    /// Its number in the simulation.
    pub number: u8,
    /// How often it was started.
    pub life: Life,
    /// Whether its process exists.
    pub up: bool,
    /// Its containers.
    pub containers: Containers,
    info: v1::AgentInfo,
    boots: u32,
    /// The encoded events from which a restart rebuilds the state.
    checkpoint: Vec<Vec<u8>>,
    volumes: VolumeGenerations,
    state: State,
    live: LiveState,
    settings: Settings,
    inputs: VecDeque<Input>,
    connection: Connection,
    sends_inventory: bool,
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
            life: 0,
            up: false,
            containers: Containers::default(),
            info,
            boots: 0,
            checkpoint: Vec::new(),
            volumes: VolumeGenerations::new(),
            state: State::default(),
            live: LiveState::default(),
            settings: settings(number, 0),
            inputs: VecDeque::new(),
            connection: Connection::new(Place::Agent(number)),
            sends_inventory: false,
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
    pub(crate) fn start(&mut self, nature: &mut Nature) {
        self.life += 1;
        (self.up, self.sends_inventory) = (true, false);
        self.connection.reset();
        self.settings = settings(self.number, self.life);
        self.live = LiveState::default();
        nature.note(format_args!("agent {} starts", self.number));
        let before = std::mem::take(&mut self.state);
        if before.is_gone {
            // The operator replaces the disk.
            self.checkpoint.clear();
            self.volumes.clear();
        }
        for bytes in &self.checkpoint {
            apply(&mut self.state, &rmp_serde::from_slice(bytes).expect("a checkpoint event"));
        }
        if !before.is_gone && before != self.state {
            nature
                .oracle
                .fail("an agent's checkpoint is its state", format!("agent {}", self.number));
        }
        let known = self.state.containers().into_iter();
        let found: Vec<_> = known.map(|(key, id)| (key, self.recover(&id, nature), id)).collect();
        let (boot, info) = (self.boots.to_string(), self.info.clone());
        self.transition(nature, |core| {
            core.start(&boot, &info);
            for (key, found, id) in found {
                core.take_up(&key, &id, found, Vec::new());
            }
        });
        self.drain(nature);
        nature.after(1, Happening::Beat(Place::Agent(self.number), self.life));
    }

    fn recover(&mut self, id: &str, nature: &mut Nature) -> RecoveredContainer {
        let Some(container) = self.containers.all.get_mut(id) else {
            return RecoveredContainer::Gone(Exit {
                killed: Some(KillReason::Reboot),
                ..Exit::default()
            });
        };
        container.awaited = None;
        if container.fate == Fate::Starting {
            self.containers.all.remove(id);
            return RecoveredContainer::NeverRan;
        }
        self.schedule(id, 500, ContainerEvent::Subscribe, nature);
        RecoveredContainer::Adopted { process: Some(PROCESS) }
    }

    /// Kills its process; the containers keep running.
    pub fn crash(&mut self, nature: &mut Nature) {
        nature.note(format_args!("agent {} dies", self.number));
        self.up = false;
        nature.break_streams(|_, client, _| client == Place::Agent(self.number));
    }

    /// Kills its process and its containers.
    pub fn reboot(&mut self, nature: &mut Nature) {
        self.crash(nature);
        self.containers.all.clear();
        self.boots += 1;
    }

    /// Makes it unregister. It then restarts with a new id.
    pub fn retire(&mut self, nature: &mut Nature) {
        self.take(Input::Unregister, nature);
    }

    /// Reconnects if necessary, and fires the timers that are due.
    pub fn beat(&mut self, nature: &mut Nature) {
        nature.after(BEAT_MS, Happening::Beat(Place::Agent(self.number), self.life));
        if self.connection.open(self.life, nature).is_some() {
            let (reply, _) = oneshot::channel();
            self.take(
                if self.sends_inventory {
                    Input::InventoryRequested { reply }
                } else {
                    Input::Greeting { reply }
                },
                nature,
            );
        }
        if !nature.calm && nature.dice.chance(10) {
            let amounts = [("cpus", nature.dice.below(4)), ("mem", nature.dice.below(1024))];
            let estimate =
                amounts.into_iter().filter(|it| it.1 > 0).map(|(name, amount)| v1::Resource {
                    revocable: Some(v1::resource::RevocableInfo {}),
                    ..v1::Resource::scalar(name, amount as f64)
                });
            self.take(Input::Estimated(estimate.collect()), nature);
        }
        while let Some(timer) = self.live.timers.take_due(runtime::now()) {
            self.take(Input::Due(timer), nature);
        }
    }

    /// Handles the end of a stream.
    pub fn ended(&mut self, session: Session, nature: &mut Nature) {
        if self.connection.is(session) {
            self.connection.lost(None, nature);
            self.take(Input::Disconnected, nature);
        }
    }

    /// Handles a message from a master.
    pub fn hear(&mut self, session: Session, message: ToClient, nature: &mut Nature) {
        let message = match message {
            _ if !self.connection.is(session) => return,
            ToClient::Agent(message) => message,
            ToClient::NotLeader(hint) => {
                self.connection.lost(hint, nature);
                return self.take(Input::Disconnected, nature);
            }
            _ => return,
        };
        if let to_agent::Message::Acknowledge(it) = &*message {
            let update = effects::update_id(&it.uuid);
            nature.oracle.judge(nature.oracle.updates.heard(
                &it.framework_id,
                update,
                nature.oracle.state(),
            ));
        }
        match *message {
            to_agent::Message::Welcome(welcome) => {
                let (reply, _) = oneshot::channel();
                self.take(
                    Input::Welcomed { welcome, outbound: Arc::new(NullOutlet), reply },
                    nature,
                );
            }
            to_agent::Message::InventoryRequest(_) => self.sends_inventory = true,
            _ => self.take(Input::Directive(message), nature),
        }
    }

    fn take(&mut self, input: Input, nature: &mut Nature) {
        self.inputs.push_back(input);
        self.drain(nature);
    }

    fn drain(&mut self, nature: &mut Nature) {
        while let Some(input) = self.inputs.pop_front() {
            if self.up {
                self.transition(nature, |core| core.take(input));
            }
        }
    }

    /// Runs the core, persists its events, and then executes its effects.
    fn transition(&mut self, nature: &mut Nature, step: impl FnOnce(&mut Transition<'_>)) {
        let clock = (EPOCH_MS + nature.now) as f64 / 1000.0;
        let mut core =
            Transition::new(&mut self.state, &mut self.live, &self.settings, runtime::now(), clock);
        step(&mut core);
        core.resize();
        let (events, effects) = (core.events, core.effects);
        for event in &events {
            self.persist(event, nature);
        }
        for effect in effects {
            self.execute(effect, nature);
        }
    }
}
