//! The leader's end of the [feed](network::feed): the table for the agents, and their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use agent_channel::{Reports, Select};
use ingress::config::{AGENTS_KEY, KEY_PREFIX};
use network::feed::{Json, Table, View};
use statemachine::AgentId;
use tokio::sync::{Notify, watch};

/// The table of one leadership.
#[derive(Clone, Debug, Default)]
pub(crate) struct Published {
    /// 0 while this master does not lead.
    pub(crate) term: u64,
    /// The journal index at which the table last changed.
    pub(crate) index: u64,
    pub(crate) table: Table,
    /// The table without the ingress's entries, which include private keys.
    pub(crate) public: Table,
    /// Whether an agent, by its number, receives the whole table.
    pub(crate) ingress_hosts: Arc<BTreeMap<String, bool>>,
}

impl Published {
    /// Returns the successor with another table.
    pub(crate) fn replaced(&self, term: u64, index: u64, table: Table) -> Self {
        let mut public = self.public.clone();
        let mut ingress_hosts = self.ingress_hosts.clone();
        for key in table.changed_since(&self.table) {
            if key == AGENTS_KEY {
                ingress_hosts = Arc::new(table.get(AGENTS_KEY).unwrap_or_default());
            }
            if key.starts_with(KEY_PREFIX) {
                continue;
            }
            match table.get::<Json>(key) {
                Some(value) => public.set(key, &value),
                None => public.remove(key),
            }
        }
        Self { term, index, table, public, ingress_hosts }
    }

    /// Returns what an agent may receive.
    pub(crate) fn view(&self, agent: AgentId) -> View {
        let agent = agent.0.to_string();
        let table =
            if self.ingress_hosts.get(&agent) == Some(&true) { &self.table } else { &self.public };
        View { index: self.index, agent, table: table.clone(), ..View::default() }
    }
}

/// The orders about volumes of one leadership, and their progress.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Assignments {
    /// 0 until the leader has evaluated the state.
    pub(crate) term: u64,
    pub(crate) orders: BTreeMap<AgentId, backup::orders::Orders>,
    /// By the subject of a backup, or the number of a transfer.
    pub(crate) progress: BTreeMap<String, String>,
    /// The subjects whose first backup is late.
    pub(crate) stalled: BTreeSet<String>,
}

/// The orders about leases of one leadership, with its grants.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct LeaseOrders {
    /// 0 until the leader has evaluated the state.
    pub(crate) term: u64,
    pub(crate) orders: BTreeMap<AgentId, task_lease::Orders>,
}

/// Returns whether some reports include a kind that a listener reads.
pub(crate) type Interest = fn(&Reports) -> bool;

/// The published table, and the reports of the agents whose feed is open.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    pub(crate) published: watch::Sender<Published>,
    assignments: Mutex<Arc<Assignments>>,
    leases: Mutex<Arc<LeaseOrders>>,
    /// The connection tests that clients wait for, by their ids.
    pub(crate) probes: watch::Sender<BTreeMap<String, network::model::Probe>>,
    /// The agents whose feed may be open, but that do not respond to probes.
    pub(crate) silent: watch::Sender<BTreeSet<AgentId>>,
    feeds: Mutex<Feeds>,
    streams: AtomicU64,
}

#[derive(Debug, Default)]
struct Feeds {
    open: BTreeMap<AgentId, Feed>,
    /// The agents that have opened a stream to this master, also if it has ended.
    subscribers: BTreeSet<AgentId>,
    /// See [`Hub::take_reporters`].
    reporters: BTreeSet<AgentId>,
    listeners: Vec<(Interest, watch::Sender<()>)>,
}

#[derive(Debug)]
struct Feed {
    stream: u64,
    reports: Box<Reports>,
    new_orders: Arc<Notify>,
}

impl Feeds {
    /// Announces that some reports of an agent have arrived, or have been dropped.
    fn announce(&mut self, agent: AgentId, reports: &Reports) {
        self.reporters.insert(agent);
        self.listeners.retain(|(interest, sender)| !interest(reports) || sender.send(()).is_ok());
    }

    /// Wakes the feeds whose orders differ. In another term, also the absence of orders is news.
    fn wake<T: PartialEq>(&self, [old, new]: [(u64, &BTreeMap<AgentId, T>); 2]) {
        if old.0 != new.0 {
            return self.open.values().for_each(|feed| feed.new_orders.notify_one());
        }
        let changed = old.1.keys().chain(new.1.keys()).filter(|id| old.1.get(id) != new.1.get(id));
        changed.filter_map(|id| self.open.get(id)).for_each(|feed| feed.new_orders.notify_one());
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Hub {
    pub(crate) fn assignments(&self) -> Arc<Assignments> {
        lock(&self.assignments).clone()
    }

    /// Replaces the orders about volumes.
    pub(crate) fn assign(&self, next: Assignments) {
        let new = Arc::new(next);
        let old = std::mem::replace(&mut *lock(&self.assignments), new.clone());
        lock(&self.feeds).wake([&old, &new].map(|it| (it.term, &it.orders)));
    }

    pub(crate) fn leases(&self) -> Arc<LeaseOrders> {
        lock(&self.leases).clone()
    }

    /// Replaces the orders about leases.
    pub(crate) fn grant(&self, next: LeaseOrders) {
        let new = Arc::new(next);
        let old = std::mem::replace(&mut *lock(&self.leases), new.clone());
        lock(&self.feeds).wake([&old, &new].map(|it| (it.term, &it.orders)));
    }

    /// Returns an agent's latest report of one kind.
    pub(crate) fn report<T: Clone>(&self, agent: AgentId, kind: Select<T>) -> Option<T> {
        self.read(agent, |all| kind(all).clone())
    }

    /// Returns a part of an agent's latest reports, without a copy of the rest.
    pub(crate) fn read<T>(
        &self,
        agent: AgentId,
        part: impl FnOnce(&Reports) -> Option<T>,
    ) -> Option<T> {
        part(&lock(&self.feeds).open.get(&agent)?.reports)
    }

    /// Returns the latest reports of one kind from all agents.
    pub(crate) fn reports<T: Clone>(&self, kind: Select<T>) -> Vec<(AgentId, T)> {
        let feeds = lock(&self.feeds);
        let all = feeds.open.iter();
        all.filter_map(|(agent, feed)| Some((*agent, kind(&feed.reports).clone()?))).collect()
    }

    /// Returns a receiver that changes whenever a report of some kinds arrives, or is dropped with its feed.
    pub(crate) fn reported(&self, interest: Interest) -> watch::Receiver<()> {
        let (sender, receiver) = watch::channel(());
        let listeners = &mut lock(&self.feeds).listeners;
        listeners.retain(|(_, sender)| !sender.is_closed());
        listeners.push((interest, sender));
        receiver
    }

    /// Returns the agents whose reports have changed since the previous call.
    pub(super) fn take_reporters(&self) -> BTreeSet<AgentId> {
        std::mem::take(&mut lock(&self.feeds).reporters)
    }

    /// Returns whether an agent has opened a stream to this master. An Apache Mesos agent never does.
    pub(crate) fn has_subscribed(&self, agent: AgentId) -> bool {
        lock(&self.feeds).subscribers.contains(&agent)
    }

    /// Replaces an agent's stream. Returns the number of the new one, and the signal that its orders have changed.
    pub(crate) fn open(&self, agent: AgentId) -> (u64, Arc<Notify>) {
        let (stream, new_orders) = (self.streams.fetch_add(1, Ordering::Relaxed), Arc::default());
        let feed = Feed { stream, reports: Box::default(), new_orders: Arc::clone(&new_orders) };
        let mut feeds = lock(&self.feeds);
        feeds.subscribers.insert(agent);
        if let Some(replaced) = feeds.open.insert(agent, feed) {
            feeds.announce(agent, &replaced.reports);
        }
        (stream, new_orders)
    }

    /// Records the reports that a stream has delivered.
    pub(crate) fn receive(&self, agent: AgentId, stream: u64, mut reports: Reports) {
        if let Some(clock) = &mut reports.clock {
            clock.taken_at = Some(Instant::now());
        }
        let mut feeds = lock(&self.feeds);
        // Listeners read the reports under the same lock, so they cannot miss the merge.
        feeds.announce(agent, &reports);
        if let Some(feed) = feeds.open.get_mut(&agent).filter(|it| it.stream == stream) {
            feed.reports.merge(reports);
        }
    }

    /// Drops the reports of a stream that has ended.
    pub(crate) fn close(&self, agent: AgentId, stream: u64) {
        let mut feeds = lock(&self.feeds);
        if feeds.open.get(&agent).is_some_and(|it| it.stream == stream)
            && let Some(closed) = feeds.open.remove(&agent)
        {
            feeds.announce(agent, &closed.reports);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_listener_wakes_only_for_its_kind_of_report() {
        let (hub, agent) = (Hub::default(), AgentId(3));
        let (mut listener, (stream, _)) = (hub.reported(|all| all.kept.is_some()), hub.open(agent));
        hub.receive(
            agent,
            stream,
            Reports { disk_shortage: Some("full".into()), ..Reports::default() },
        );
        assert!(!listener.has_changed().expect("a sender"));
        assert_eq!([hub.take_reporters(), hub.take_reporters()], [[agent].into(), [].into()]);
        let losses: [&dyn Fn(u64); 2] =
            [&|stream| hub.close(agent, stream), &|_| drop(hub.open(agent))];
        for lose in losses {
            let (stream, _) = hub.open(agent);
            hub.receive(agent, stream, Reports { kept: Some([].into()), ..Reports::default() });
            assert!(listener.has_changed().expect("a sender"));
            listener.mark_unchanged();
            hub.take_reporters();
            lose(stream);
            assert!(listener.has_changed().expect("a sender"));
            assert_eq!(hub.take_reporters(), [agent].into());
        }
    }

    #[test]
    fn orders_wake_only_their_agents_within_a_term() {
        let hub = Hub::default();
        let signals = [0, 1].map(|agent| hub.open(AgentId(agent)).1);
        let woken = |term, agents: &[u32]| {
            let orders = agents.iter().map(|it| (AgentId(*it), task_lease::Orders::default()));
            hub.grant(LeaseOrders { term, orders: orders.collect() });
            signals.each_ref().map(|it| it.notified().now_or_never().is_some())
        };
        assert_eq!(woken(1, &[]), [true, true]);
        assert_eq!(woken(1, &[1]), [false, true]);
        assert_eq!(woken(1, &[1]), [false, false]);
        assert_eq!(woken(1, &[]), [false, true]);
    }
}
