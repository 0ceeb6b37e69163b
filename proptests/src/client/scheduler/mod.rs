//! A simulated scheduler that runs a fixed number of tasks, acknowledges updates and reconciles.

mod behavior;
mod call;
mod ledger;
mod offers;
mod stateful;

use std::collections::{BTreeMap, BTreeSet};

use statemachine::framework::{Description, Subscribe};
use statemachine::offer::OfferConstraints;
use statemachine::task::Reconcile;
use statemachine::{FrameworkId, FrameworkMessage, OfferId, Session, State};

pub use behavior::Behavior;

use self::behavior::description;
use self::call::Awaited;
use self::ledger::Ledger;
use super::Connection;
use crate::cluster::{EPOCH_MS, OFFER_TIMEOUT_MS};
use crate::environment::Environment;
use crate::sim_event::{Endpoint, Generation, Request, SimEvent, ToClient};

/// The interval between two checks of the timers.
const TICK_MS: u64 = 500;
/// The time within which a connected scheduler must receive an offer.
const DELIVERY_MS: u64 = 3_000;

/// A scheduler.
#[derive(Debug)]
pub struct Scheduler {
    /// Its number in the simulation.
    pub number: u8,
    /// The number of times it was started.
    pub generation: Generation,
    /// Whether its process exists.
    pub up: bool,
    /// Its behaviour profile.
    pub behavior: Behavior,
    /// Whether it tears down its framework permanently.
    pub leaving: bool,
    goal: u32,
    description: Description,
    connection: Connection,
    disk: Ledger,
    /// The offers received on the current stream.
    received_offers: BTreeSet<OfferId>,
    awaited: BTreeMap<u64, Awaited>,
    calls: u64,
    suppressed: bool,
}

impl Scheduler {
    /// Creates a stopped scheduler that must finish `goal` tasks.
    pub fn new(number: u8, goal: u32, env: &mut Environment) -> Self {
        Self {
            number,
            generation: 0,
            up: false,
            behavior: Behavior::of(number),
            leaving: false,
            goal,
            description: description(number, env),
            connection: Connection::new(Endpoint::Scheduler(number)),
            disk: Ledger::default(),
            received_offers: BTreeSet::new(),
            awaited: BTreeMap::new(),
            calls: 0,
            suppressed: false,
        }
    }

    /// Returns the number of tasks left to finish.
    pub fn missing(&self) -> u32 {
        self.goal.saturating_sub(self.disk.finished)
    }

    /// Returns whether it has reached its goal and has no active tasks.
    pub fn is_done(&self) -> bool {
        self.missing() == 0 && self.disk.active.is_empty()
    }

    /// Returns its framework, once it has one.
    pub fn framework(&self) -> Option<FrameworkId> {
        self.disk.framework.as_ref().map(|(id, _)| *id)
    }

    /// Returns whether it would subscribe with this framework id.
    pub fn owns(&self, wire_id: &str) -> bool {
        self.disk.framework.as_ref().is_some_and(|(_, own)| **own == *wire_id)
    }

    /// Returns an offer that has been outstanding for long and was never delivered to it.
    pub fn undelivered_offer(&self, state: &State, env: &Environment) -> Option<OfferId> {
        let now = env.now;
        let session = self.connection.ready_since(now.saturating_sub(DELIVERY_MS))?;
        env.network.stream(session).filter(|stream| !stream.broken)?;
        let framework = state.frameworks.get(&self.framework()?)?;
        let is_old = |offer: &&OfferId| {
            let until = state.offers.get(*offer).and_then(|offer| offer.until);
            until.is_some_and(|until| until.0 < EPOCH_MS + now + OFFER_TIMEOUT_MS - DELIVERY_MS)
        };
        let mut old = framework.offers.iter().filter(is_old);
        old.find(|offer| {
            !self.received_offers.contains(*offer) && framework.session() == Some(session)
        })
        .copied()
    }

    /// Starts its process.
    pub fn start(&mut self, env: &mut Environment) {
        self.generation += 1;
        self.up = true;
        self.suppressed = false;
        self.connection.reset();
        env.note(format_args!("scheduler {} starts", self.number));
        env.after(1, SimEvent::Tick(Endpoint::Scheduler(self.number), self.generation));
    }

    /// Kills its process.
    pub fn crash(&mut self, env: &mut Environment) {
        env.note(format_args!("scheduler {} dies", self.number));
        self.up = false;
        self.received_offers.clear();
        self.awaited.clear();
        let endpoint = Endpoint::Scheduler(self.number);
        env.break_streams(|_, client, _| client == endpoint);
    }

    /// Subscribes another instance with the same ledger while the first is still connected.
    pub fn take_over(&mut self, env: &mut Environment) {
        // Without an id it would register a second framework, and the first instance would keep its own forever.
        if self.disk.framework.is_none() {
            return;
        }
        self.generation += 1;
        self.received_offers.clear();
        self.awaited.clear();
        self.connection.reset();
        env.after(1, SimEvent::Tick(Endpoint::Scheduler(self.number), self.generation));
    }

    /// Checks its timers.
    pub fn tick(&mut self, env: &mut Environment) {
        env.after(TICK_MS, SimEvent::Tick(Endpoint::Scheduler(self.number), self.generation));
        if self.leaving && self.disk.framework.is_none() {
            return;
        }
        if let Some(session) = self.connection.open(self.generation, env) {
            let command = self.subscribe(session).into();
            env.send(Request { session, command, call: None });
        }
        if self.leaving {
            return self.teardown(env);
        }
        self.write_off(env);
        self.end_services(env);
        self.reconcile_stale(env);
        if env.healed && self.suppressed {
            self.revive(env);
        }
    }

    /// Handles the end of its stream.
    pub fn ended(&mut self, session: Session, env: &mut Environment) {
        if self.connection.is(session) {
            self.lost(None, env);
        }
    }

    fn lost(&mut self, hint: Option<u8>, env: &mut Environment) {
        self.received_offers.clear();
        self.connection.lost(hint, env);
        if self.leaving {
            // After a TEARDOWN the stream ends without a message, and a new SUBSCRIBE would be rejected.
            env.note(format_args!("scheduler {} lost its stream while leaving", self.number));
        }
    }

    /// Handles a message on its stream.
    pub fn receive_message(&mut self, session: Session, message: ToClient, env: &mut Environment) {
        if !self.connection.is(session) {
            return;
        }
        match message {
            ToClient::NotLeader(hint) => self.lost(hint, env),
            ToClient::Subscribed(id, wire_id) => {
                self.disk.framework = Some((id, wire_id));
                self.connection.welcomed(env.now);
                env.oracle.streams.subscribed(id, session);
                let all = Reconcile { framework: id, tasks: Vec::new() };
                self.call(all.into(), None, env);
            }
            ToClient::Refused(text) => {
                env.note(format_args!("scheduler {} is rejected: {text}", self.number));
                self.reset_framework();
                self.lost(None, env);
            }
            ToClient::Event(event) => self.event(event, env),
            ToClient::Agent(_) | ToClient::Order(_) => {}
        }
    }

    /// Discards its removed framework and that framework's tasks.
    fn reset_framework(&mut self) {
        self.disk.framework = None;
        self.disk.active.clear();
    }

    fn subscribe(&self, session: Session) -> Subscribe {
        Subscribe {
            wire_id: self.disk.framework.as_ref().map(|(_, wire_id)| wire_id.clone()),
            description: self.description.clone(),
            suppressed: Vec::new(),
            constraints: OfferConstraints::default(),
            session,
        }
    }

    fn event(&mut self, event: FrameworkMessage, env: &mut Environment) {
        match event {
            FrameworkMessage::Offers(offers) => {
                for offer in &offers {
                    self.offered(offer, env);
                }
            }
            FrameworkMessage::Updated(update) => self.updated(&update, env),
            FrameworkMessage::OperationUpdated(update) => self.operation_updated(&update, env),
            FrameworkMessage::Failure(_) | FrameworkMessage::Closed => self.lost(None, env),
            // Ignoring an inverse offer is a valid response.
            FrameworkMessage::Rescinded(_)
            | FrameworkMessage::InverseOffers(_)
            | FrameworkMessage::InverseRescinded(_)
            | FrameworkMessage::Failed { .. }
            | FrameworkMessage::Message { .. } => {}
        }
    }
}
