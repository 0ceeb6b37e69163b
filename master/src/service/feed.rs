//! The leader's end of the [feed](network::feed): the table for the agents, and their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_channel::{Reports, Select};
use ingress::config::{AGENTS_KEY, KEY_PREFIX};
use network::feed::{Json, Table, View};
use statemachine::AgentId;
use tokio::sync::watch;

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
        for key in table.changed_since(&self.table).filter(|it| !it.starts_with(KEY_PREFIX)) {
            match table.get::<Json>(key) {
                Some(value) => public.set(key, &value),
                None => public.remove(key),
            }
        }
        let ingress_hosts = Arc::new(table.get(AGENTS_KEY).unwrap_or_default());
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

/// The published table, and the reports of the agents whose feed is open.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    pub(crate) published: watch::Sender<Published>,
    pub(crate) assignments: watch::Sender<Arc<Assignments>>,
    pub(crate) leases: watch::Sender<Arc<LeaseOrders>>,
    /// The connection tests that clients wait for, by their ids.
    pub(crate) probes: watch::Sender<BTreeMap<String, network::model::Probe>>,
    /// The agents whose feed may be open, but that do not respond to probes.
    pub(crate) silent: watch::Sender<BTreeSet<AgentId>>,
    /// Each with the number of the stream that delivered them.
    reports: Mutex<BTreeMap<AgentId, (u64, Reports)>>,
    /// The agents that have opened a stream to this master, also if it has ended.
    subscribers: Mutex<BTreeSet<AgentId>>,
    reported: watch::Sender<()>,
    streams: AtomicU64,
}

impl Hub {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<AgentId, (u64, Reports)>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an agent's latest report of one kind.
    pub(crate) fn report<T: Clone>(&self, agent: AgentId, kind: Select<T>) -> Option<T> {
        kind(&self.lock().get(&agent)?.1).clone()
    }

    /// Returns the latest reports of one kind from all agents.
    pub(crate) fn reports<T: Clone>(&self, kind: Select<T>) -> Vec<(AgentId, T)> {
        self.lock()
            .iter()
            .filter_map(|(agent, (_, all))| Some((*agent, kind(all).clone()?)))
            .collect()
    }

    /// Returns a receiver that changes whenever a report arrives or a feed closes.
    pub(crate) fn reported(&self) -> watch::Receiver<()> {
        self.reported.subscribe()
    }

    /// Returns whether an agent has opened a stream to this master. An Apache Mesos agent never does.
    pub(crate) fn has_subscribed(&self, agent: AgentId) -> bool {
        self.subscribers.lock().unwrap_or_else(PoisonError::into_inner).contains(&agent)
    }

    /// Replaces an agent's stream, and returns the number of the new one.
    pub(crate) fn open(&self, agent: AgentId) -> u64 {
        self.subscribers.lock().unwrap_or_else(PoisonError::into_inner).insert(agent);
        let stream = self.streams.fetch_add(1, Ordering::Relaxed);
        self.lock().insert(agent, (stream, Reports::default()));
        stream
    }

    /// Records the reports that a stream has delivered.
    pub(crate) fn receive(&self, agent: AgentId, stream: u64, mut reports: Reports) {
        if let Some(clock) = &mut reports.clock {
            clock.received_ms = Some(crate::config::clock::wall().0);
        }
        if let Some((_, all)) = self.lock().get_mut(&agent).filter(|it| it.0 == stream) {
            all.merge(reports);
        }
        self.reported.send_replace(());
    }

    /// Drops the reports of a stream that has ended.
    pub(crate) fn close(&self, agent: AgentId, stream: u64) {
        let mut reports = self.lock();
        if reports.get(&agent).is_some_and(|it| it.0 == stream) {
            reports.remove(&agent);
        }
        self.reported.send_replace(());
    }
}
