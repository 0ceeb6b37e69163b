//! The environment shared by simulated processes: clock, randomness, network, trace and oracle.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use agent_channel::ToLeader;
use statemachine::{LeaderSettings, Session};

use crate::bug::Bug;
use crate::cluster::Node;
use crate::event_queue::EventQueue;
use crate::executor::Executor;
use crate::invariants::Oracle;
use crate::network::Network;
use crate::plan::Plan;
use crate::platform::Platform;
use crate::rng::Rng;
use crate::sim_event::{End, Endpoint, Generation, Request, SimEvent, ToClient};
use crate::storage::Storage;
use crate::trace::Trace;

/// Seeds with these bits set use short offer filters.
pub(crate) const SHORT_FILTER_SEEDS: u64 = 0b111;

/// The environment of one run.
#[derive(Debug)]
pub struct Environment {
    /// Virtual milliseconds since the start.
    pub now: u64,
    /// The run's randomness.
    pub rng: Rng,
    /// The scheduled events.
    pub event_queue: EventQueue<SimEvent>,
    /// The masters' tasks.
    pub executor: Rc<Executor>,
    /// The trace so far.
    pub trace: Trace,
    /// Streams and partitions.
    pub network: Network,
    /// The backup repository and the pushed images.
    pub storage: Storage,
    /// The ACME server, the webhook's receiver and the proxies.
    pub platform: Platform,
    /// The invariants.
    pub oracle: Oracle,
    /// The leader's flags, the same for all masters.
    pub settings: Arc<LeaderSettings>,
    /// The planted bug, if any.
    pub bug: Option<Bug>,
    /// Whether all faults have ended.
    pub healed: bool,
    /// Whether schedulers decline for only a second, which provokes starvation but multiplies the cost of a run.
    pub short_filters: bool,
    /// Whether agents have bandwidth and report their use, and masters have a hook.
    pub is_metered: bool,
    /// The existing masters, in order. All clients know them.
    pub masters: Vec<Node>,
    /// The number of agents.
    pub agents: u8,
    generations: std::collections::BTreeMap<Node, (Generation, bool)>,
}

impl Environment {
    /// Creates the environment of one run.
    pub fn new(plan: &Plan, settings: LeaderSettings, bug: Option<Bug>, trace: Trace) -> Self {
        let executor = Rc::new(Executor::new(plan.seed, bug));
        journal::runtime::install(Some(executor.clone()));
        Self {
            now: 0,
            executor,
            rng: Rng::new(plan.seed),
            event_queue: EventQueue::default(),
            trace,
            network: Network::default(),
            storage: Storage::default(),
            platform: Platform::new(plan.seed),
            oracle: Oracle::default(),
            settings: Arc::new(settings),
            bug,
            healed: false,
            short_filters: plan.seed & SHORT_FILTER_SEEDS == SHORT_FILTER_SEEDS,
            is_metered: plan.is_metered(),
            masters: Vec::new(),
            agents: plan.shape.agents,
            generations: std::collections::BTreeMap::new(),
        }
    }

    /// Returns whether `bug` is planted.
    pub fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Writes a line of the trace.
    pub fn note(&mut self, what: fmt::Arguments<'_>) {
        self.trace.note(self.now, what);
    }

    /// Schedules an event.
    pub fn after(&mut self, delay_ms: u64, sim_event: SimEvent) {
        self.event_queue.plan(self.now + delay_ms, sim_event);
    }

    /// Returns a message's latency, which is usually short.
    pub fn delay_ms(&mut self) -> u64 {
        match self.rng.below(100) {
            0..90 => self.rng.between(1, 4),
            90..98 => self.rng.between(5, 50),
            _ => self.rng.between(50, 400),
        }
    }

    /// Returns the master to try after this one.
    pub fn master_after(&self, master: Node) -> Node {
        let next = self.masters.iter().find(|next| **next > master);
        next.or(self.masters.first()).copied().unwrap_or_default()
    }

    /// Records that a master's process started or stopped.
    pub fn set_generation(&mut self, master: Node, generation: Generation, up: bool) {
        self.generations.insert(master, (generation, up));
    }

    /// Opens a stream to a master, if it is reachable.
    pub fn open(&mut self, client: (Endpoint, Generation), master: Node) -> Option<Session> {
        let (generation, up) = self.generations.get(&master).copied().unwrap_or_default();
        let (there, back) = (client.0, Endpoint::Master(master));
        if !up || !self.network.connects(there, back) {
            return None;
        }
        Some(self.network.open(client, (master, generation)))
    }

    /// Sends a request on a client's stream.
    pub fn send(&mut self, request: Request) {
        self.transmit(request.session, |master| SimEvent::Ask {
            master,
            request: Box::new(request),
        });
    }

    /// Sends an agent's message, if the agent has a stream.
    pub fn send_from_agent(&mut self, session: Option<Session>, message: ToLeader) {
        if let Some(session) = session {
            self.transmit(session, |master| SimEvent::FromAgent {
                master,
                session,
                message: Box::new(message),
            });
        }
    }

    fn transmit(&mut self, session: Session, arrival: impl FnOnce(Node) -> SimEvent) {
        let Some(stream) = self.network.stream(session) else { return };
        let (client, master) = (stream.client.0, stream.master.0);
        if self.network.blocks(client, Endpoint::Master(master)) {
            return self.break_stream(session);
        }
        let at_ms = self.now + self.delay_ms();
        if let Some(at_ms) = self.network.arrival(session, End::Master, at_ms) {
            self.event_queue.plan(at_ms, arrival(master));
        }
    }

    /// Sends a call to the master of a stream on a separate connection, so it may be reordered or lost.
    pub fn call(&mut self, request: Request) {
        let Some(stream) = self.network.stream(request.session) else { return };
        let (client, master) = (stream.client.0, stream.master.0);
        let lost = !self.healed && self.rng.chance(5);
        if !lost && !self.network.blocks(client, Endpoint::Master(master)) {
            let delay_ms = self.delay_ms();
            self.after(delay_ms, SimEvent::Ask { master, request: Box::new(request) });
        }
    }

    /// Sends a message to the client's end of a stream.
    pub fn send_to_client(&mut self, session: Session, message: ToClient) {
        let Some(stream) = self.network.stream(session) else { return };
        let (client, master) = (stream.client.0, stream.master.0);
        if self.network.blocks(Endpoint::Master(master), client) {
            return self.break_stream(session);
        }
        let at_ms = self.now + self.delay_ms();
        if let Some(at_ms) = self.network.arrival(session, End::Client, at_ms) {
            self.event_queue.plan(at_ms, SimEvent::ToStream(session, message));
        }
    }

    /// Breaks a stream. Each end detects that independently, and late during a partition.
    pub fn break_stream(&mut self, session: Session) {
        let Some(stream) = self.network.stream(session) else { return };
        let (client, master) = (stream.client.0, Endpoint::Master(stream.master.0));
        let cut = !self.network.connects(client, master);
        let limit_ms = if cut { 8_000 } else { 100 };
        let detected_at = [0; 2].map(|_: u64| self.now + self.rng.between(1, limit_ms));
        if let Some([client, master]) = self.network.break_stream(session, detected_at) {
            self.oracle.streams.over(session, self.now);
            self.event_queue.plan(client, SimEvent::Ended(session, End::Client));
            self.event_queue.plan(master, SimEvent::Ended(session, End::Master));
        }
    }

    /// Closes a stream from the client's end. The master detects that soon after.
    pub fn close_stream(&mut self, session: Session) {
        self.break_stream(session);
        self.network.end(session, End::Client);
    }

    /// Breaks the streams of a dead process, or those that cross a partition.
    pub fn break_streams(&mut self, which: impl Fn(&Network, Endpoint, Endpoint) -> bool) {
        let crossing = self.network.open_streams(|stream| {
            which(&self.network, stream.client.0, Endpoint::Master(stream.master.0))
        });
        for session in crossing {
            self.break_stream(session);
        }
    }
}
