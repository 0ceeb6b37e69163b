//! Leader discovery and reconnection of simulated clients: round-robin with a delay.

use statemachine::Session;

use crate::cluster::Node;
use crate::environment::Environment;
use crate::sim_event::{Endpoint, Generation};

/// A client closes the stream if its request gets no response for this long.
const RESPONSE_TIMEOUT_MS: u64 = 5_000;

/// A client's stream to a master.
#[derive(Debug)]
pub struct Connection {
    endpoint: Endpoint,
    /// The master to try next.
    next: Node,
    /// The earliest time of the next attempt.
    try_at: u64,
    session: Option<Session>,
    opened_at: u64,
    /// When the leader responded.
    welcomed_at: Option<u64>,
}

impl Connection {
    /// Creates the unconnected state of a client that knows all masters.
    pub fn new(endpoint: Endpoint) -> Self {
        let mut connection =
            Self { endpoint, next: 0, try_at: 0, session: None, opened_at: 0, welcomed_at: None };
        connection.reset();
        connection
    }

    /// Resets the state after a process restart.
    pub fn reset(&mut self) {
        self.session = None;
        self.welcomed_at = None;
        self.try_at = 0;
    }

    /// Returns the stream, once the leader has responded on it.
    pub fn ready(&self) -> Option<Session> {
        self.session.filter(|_| self.welcomed_at.is_some())
    }

    /// Returns the stream, if it has been ready since `since`.
    pub fn ready_since(&self, since: u64) -> Option<Session> {
        self.session.filter(|_| self.welcomed_at.is_some_and(|at| at <= since))
    }

    /// Returns the stream, even before the leader has responded.
    pub fn session(&self) -> Option<Session> {
        self.session
    }

    /// Returns whether `session` is the current stream.
    pub fn is(&self, session: Session) -> bool {
        self.session == Some(session)
    }

    /// Records the leader's response.
    pub fn welcomed(&mut self, now: u64) {
        self.welcomed_at = Some(now);
    }

    /// Opens a stream if there is none and the retry delay has passed. The caller sends its request on it.
    pub fn open(&mut self, generation: Generation, env: &mut Environment) -> Option<Session> {
        let is_waiting = self.session.is_some() && self.welcomed_at.is_none();
        if is_waiting && env.now > self.opened_at + RESPONSE_TIMEOUT_MS {
            self.close_stream(env);
        }
        if self.session.is_some() || env.now < self.try_at {
            return None;
        }
        self.session = env.open((self.endpoint, generation), self.next);
        self.opened_at = env.now;
        self.welcomed_at = None;
        if self.session.is_none() {
            self.lost(None, env);
        }
        self.session
    }

    /// Records the end of the stream. The next attempt goes to `hint`, or else to the next master.
    pub fn lost(&mut self, hint: Option<Node>, env: &mut Environment) {
        self.session = None;
        self.welcomed_at = None;
        self.next = hint.unwrap_or_else(|| env.master_after(self.next));
        self.try_at = env.now + env.rng.between(20, 400);
    }

    /// Closes the stream.
    pub fn close_stream(&mut self, env: &mut Environment) {
        if let Some(session) = self.session {
            env.close_stream(session);
            self.lost(None, env);
        }
    }
}
