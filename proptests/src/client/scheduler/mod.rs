//! A simulated scheduler that runs a fixed number of tasks, acknowledges updates and reconciles.

mod call;
mod habit;
mod keep;
mod ledger;
mod take;

use std::collections::{BTreeMap, BTreeSet};

use statemachine::framework::{Description, Subscribe};
use statemachine::offer::OfferConstraints;
use statemachine::task::Reconcile;
use statemachine::{FrameworkId, FrameworkMessage, OfferId, Session, State};

pub use habit::Habit;

use self::call::Awaited;
use self::habit::description;
use self::ledger::Ledger;
use super::Connection;
use crate::cluster::EPOCH_MS;
use crate::happening::{Happening, Life, Place, Request, ToClient};
use crate::nature::Nature;
use crate::world::OFFER_TIMEOUT_MS;

/// Between two looks at the timers.
const BEAT_MS: u64 = 500;
/// What has been so for this long it should know of.
const KNOWN_MS: u64 = 3_000;

/// A scheduler.
#[derive(Debug)]
pub struct Scheduler {
    /// Its number in the simulation.
    pub number: u8,
    /// How often it was started.
    pub life: Life,
    /// Whether its process is there.
    pub up: bool,
    /// What kind it is.
    pub habit: Habit,
    /// It ends its framework for good once its goal is reached.
    pub leaving: bool,
    goal: u32,
    description: Description,
    connection: Connection,
    disk: Ledger,
    /// The offers it has heard of since its stream began.
    heard: BTreeSet<OfferId>,
    awaited: BTreeMap<u64, Awaited>,
    calls: u64,
    suppressed: bool,
}

impl Scheduler {
    /// A scheduler that was never started and wants `goal` tasks finished.
    pub fn new(number: u8, goal: u32, nature: &mut Nature) -> Self {
        Self {
            number,
            life: 0,
            up: false,
            habit: Habit::of(number),
            leaving: false,
            goal,
            description: description(number, nature),
            connection: Connection::new(Place::Scheduler(number)),
            disk: Ledger::default(),
            heard: BTreeSet::new(),
            awaited: BTreeMap::new(),
            calls: 0,
            suppressed: false,
        }
    }

    /// How far it is from its goal.
    pub fn missing(&self) -> u32 {
        self.goal.saturating_sub(self.disk.finished)
    }

    /// Whether it has nothing left to wait for.
    pub fn is_done(&self) -> bool {
        self.missing() == 0 && self.disk.under_way.is_empty()
    }

    /// Its framework, once it has one.
    pub fn framework(&self) -> Option<FrameworkId> {
        self.disk.framework.as_ref().map(|(id, _)| *id)
    }

    /// An offer that its framework has held for long, and that it was never told of.
    pub fn unheard(&self, state: &State, nature: &Nature) -> Option<OfferId> {
        let now = nature.now;
        let session = self.connection.ready_since(now.saturating_sub(KNOWN_MS))?;
        nature.network.stream(session).filter(|stream| !stream.broken)?;
        let framework = state.frameworks.get(&self.framework()?)?;
        let is_old = |offer: &&OfferId| {
            let until = state.offers.get(*offer).and_then(|offer| offer.until);
            until.is_some_and(|until| until.0 < EPOCH_MS + now + OFFER_TIMEOUT_MS - KNOWN_MS)
        };
        let mut old = framework.offers.iter().filter(is_old);
        old.find(|offer| !self.heard.contains(*offer) && framework.session() == Some(session))
            .copied()
    }

    /// Its process starts.
    pub fn start(&mut self, nature: &mut Nature) {
        self.life += 1;
        self.up = true;
        self.suppressed = false;
        self.connection.reset();
        nature.note(format_args!("scheduler {} starts", self.number));
        nature.after(1, Happening::Beat(Place::Scheduler(self.number), self.life));
    }

    /// Its process dies.
    pub fn crash(&mut self, nature: &mut Nature) {
        nature.note(format_args!("scheduler {} dies", self.number));
        self.up = false;
        self.heard.clear();
        self.awaited.clear();
        let place = Place::Scheduler(self.number);
        nature.break_streams(|_, client, _| client == place);
    }

    /// Another instance, with the same ledger, subscribes while the first is still connected.
    pub fn take_over(&mut self, nature: &mut Nature) {
        self.life += 1;
        self.heard.clear();
        self.awaited.clear();
        self.connection.reset();
        nature.after(1, Happening::Beat(Place::Scheduler(self.number), self.life));
    }

    /// Looks at its timers.
    pub fn beat(&mut self, nature: &mut Nature) {
        nature.after(BEAT_MS, Happening::Beat(Place::Scheduler(self.number), self.life));
        if self.leaving && self.disk.framework.is_none() {
            return;
        }
        if let Some(session) = self.connection.open(self.life, nature) {
            let command = self.subscribe(session).into();
            nature.send(Request { session, command, call: None });
        }
        if self.leaving {
            return self.teardown(nature);
        }
        self.write_off(nature);
        self.end_services(nature);
        self.doubt(nature);
        if nature.calm && self.suppressed {
            self.revive(nature);
        }
    }

    /// Its stream is over.
    pub fn ended(&mut self, session: Session, nature: &mut Nature) {
        if self.connection.is(session) {
            self.lost(None, nature);
        }
    }

    fn lost(&mut self, hint: Option<u8>, nature: &mut Nature) {
        self.heard.clear();
        self.connection.lost(hint, nature);
        if self.leaving {
            // the stream ends without a word after a TEARDOWN; a new SUBSCRIBE would be refused
            nature.note(format_args!("scheduler {} lost its stream while leaving", self.number));
        }
    }

    /// Something arrives over its stream.
    pub fn hear(&mut self, session: Session, message: ToClient, nature: &mut Nature) {
        if !self.connection.is(session) {
            return;
        }
        match message {
            ToClient::NotLeader(hint) => self.lost(hint, nature),
            ToClient::Subscribed(id, wire_id) => {
                self.disk.framework = Some((id, wire_id));
                self.connection.welcomed(nature.now);
                nature.oracle.streams.subscribed(id, session);
                let all = Reconcile { framework: id, tasks: Vec::new() };
                self.call(all.into(), None, nature);
            }
            ToClient::Refused(text) => {
                nature.note(format_args!("scheduler {} is rejected: {text}", self.number));
                self.begin_anew();
                self.lost(None, nature);
            }
            ToClient::Event(event) => self.event(event, nature),
            ToClient::Agent(_) => {}
        }
    }

    /// Its framework is over: what it had under way is lost with it.
    fn begin_anew(&mut self) {
        self.disk.framework = None;
        self.disk.under_way.clear();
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

    fn event(&mut self, event: FrameworkMessage, nature: &mut Nature) {
        match event {
            FrameworkMessage::Offers(offers) => {
                for offer in &offers {
                    self.offered(offer, nature);
                }
            }
            FrameworkMessage::Updated(update) => self.updated(&update, nature),
            FrameworkMessage::OperationUpdated(update) => self.operation_updated(&update, nature),
            FrameworkMessage::Failure(_) | FrameworkMessage::Closed => self.lost(None, nature),
            // an inverse offer that is not answered is one too
            FrameworkMessage::Rescinded(_)
            | FrameworkMessage::InverseOffers(_)
            | FrameworkMessage::InverseRescinded(_)
            | FrameworkMessage::Failed { .. }
            | FrameworkMessage::Message { .. } => {}
        }
    }
}
