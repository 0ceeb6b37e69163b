//! The simulated network: ordered streams, unordered messages, and one-way or two-way partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use statemachine::Session;

use crate::cluster::Node;
use crate::executor::lock;
use crate::sim_event::{End, Endpoint, Generation};

/// A stream between a client and a master.
#[derive(Clone, Debug)]
pub struct Stream {
    /// The client and its generation.
    pub client: (Endpoint, Generation),
    /// The master and its generation.
    pub master: (Node, Generation),
    /// Whether it delivers no more messages.
    pub broken: bool,
    ended: [bool; 2],
    arrival: [u64; 2],
}

/// A partition that drops messages from one side to the other.
#[derive(Clone, Debug)]
struct Cut {
    from: Vec<Endpoint>,
    to: Vec<Endpoint>,
    both_ways: bool,
}

/// The network.
#[derive(Debug, Default)]
pub struct Network {
    streams: BTreeMap<Session, Stream>,
    pub(crate) cuts: Cuts,
    sessions: u64,
    cuts_made: u64,
}

impl Network {
    /// Opens a stream.
    pub fn open(&mut self, client: (Endpoint, Generation), master: (Node, Generation)) -> Session {
        self.sessions += 1;
        let session = Session(self.sessions);
        let stream = Stream { client, master, broken: false, ended: [false; 2], arrival: [0; 2] };
        self.streams.insert(session, stream);
        session
    }

    /// Returns the stream, until both ends have closed it.
    pub fn stream(&self, session: Session) -> Option<&Stream> {
        self.streams.get(&session)
    }

    /// Returns when a message reaches `end`: at `at_ms`, or after all earlier messages. Returns `None` if the stream
    /// delivers no more.
    pub fn arrival(&mut self, session: Session, end: End, at_ms: u64) -> Option<u64> {
        let stream = self.streams.get_mut(&session)?;
        if stream.broken || stream.ended[index(end)] {
            return None;
        }
        Some(stream.follow(end, at_ms))
    }

    /// Breaks a stream, and returns when each end detects that, no earlier than `at_ms`. Returns `None` if it was
    /// already broken.
    pub fn break_stream(&mut self, session: Session, at_ms: [u64; 2]) -> Option<[u64; 2]> {
        let stream = self.streams.get_mut(&session).filter(|stream| !stream.broken)?;
        stream.broken = true;
        let [client, master] = at_ms;
        Some([stream.follow(End::Client, client), stream.follow(End::Master, master)])
    }

    /// Closes one end, and returns the stream unless that end was already closed. The stream is removed once both ends
    /// are closed.
    pub fn end(&mut self, session: Session, end: End) -> Option<Stream> {
        let stream = self.streams.get_mut(&session)?;
        let was_open = !std::mem::replace(&mut stream.ended[index(end)], true);
        let copy = stream.clone();
        if stream.ended == [true; 2] {
            self.streams.remove(&session);
        }
        was_open.then_some(copy)
    }

    /// Returns whether this end of the stream is still open.
    pub fn listens(&self, session: Session, end: End) -> bool {
        self.streams.get(&session).is_some_and(|stream| !stream.ended[index(end)])
    }

    /// Returns the unbroken streams for which `which` holds.
    pub fn open_streams(&self, which: impl Fn(&Stream) -> bool) -> Vec<Session> {
        let open_streams =
            self.streams.iter().filter(|(_, stream)| !stream.broken && which(stream));
        open_streams.map(|(session, _)| *session).collect()
    }

    /// Creates a partition, and returns its ID.
    pub fn cut(&mut self, from: Vec<Endpoint>, to: Vec<Endpoint>, both_ways: bool) -> u64 {
        self.cuts_made += 1;
        lock(&self.cuts.0).insert(self.cuts_made, Cut { from, to, both_ways });
        self.cuts_made
    }

    /// Heals a partition.
    pub fn heal(&mut self, cut: u64) {
        lock(&self.cuts.0).remove(&cut);
    }

    /// Heals all partitions.
    pub fn heal_all(&mut self) {
        lock(&self.cuts.0).clear();
    }

    /// Returns whether messages are delivered in both directions.
    pub fn connects(&self, one: Endpoint, other: Endpoint) -> bool {
        !self.blocks(one, other) && !self.blocks(other, one)
    }

    /// Returns whether messages in this direction are dropped.
    pub fn blocks(&self, from: Endpoint, to: Endpoint) -> bool {
        self.cuts.blocks(from, to)
    }
}

/// The current partitions. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cuts(Arc<Mutex<BTreeMap<u64, Cut>>>);

impl Cuts {
    pub(crate) fn blocks(&self, from: Endpoint, to: Endpoint) -> bool {
        lock(&self.0).values().any(|cut| {
            cut.from.contains(&from) && cut.to.contains(&to)
                || cut.both_ways && cut.from.contains(&to) && cut.to.contains(&from)
        })
    }
}

impl Stream {
    fn follow(&mut self, end: End, at_ms: u64) -> u64 {
        let arrival = &mut self.arrival[index(end)];
        *arrival = (*arrival).max(at_ms);
        *arrival
    }
}

fn index(end: End) -> usize {
    match end {
        End::Client => 0,
        End::Master => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: (Endpoint, Generation) = (Endpoint::Agent(1), 1);

    #[test]
    fn a_stream_keeps_its_order_and_ends_once() {
        let mut network = Network::default();
        let session = network.open(CLIENT, (0, 1));
        assert_eq!(network.arrival(session, End::Master, 50), Some(50));
        assert_eq!(network.arrival(session, End::Master, 20), Some(50), "behind the first");
        assert_eq!(network.arrival(session, End::Client, 20), Some(20));
        assert_eq!(network.break_stream(session, [30, 30]), Some([30, 50]));
        assert_eq!(network.break_stream(session, [30, 30]), None);
        assert_eq!(network.arrival(session, End::Client, 60), None);
        assert!(network.end(session, End::Client).is_some());
        assert!(network.end(session, End::Client).is_none());
        assert!(network.listens(session, End::Master));
        assert!(network.end(session, End::Master).is_some());
        assert!(network.stream(session).is_none());
    }

    #[test]
    fn cuts_have_a_direction() {
        let mut network = Network::default();
        let (a, b) = (Endpoint::Master(0), Endpoint::Master(1));
        let cut = network.cut(vec![a], vec![b], false);
        assert!(network.blocks(a, b));
        assert!(!network.blocks(b, a));
        network.heal(cut);
        assert!(!network.blocks(a, b));
        network.cut(vec![a], vec![b], true);
        assert!(network.blocks(b, a));
    }
}
