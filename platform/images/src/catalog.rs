//! The leader's record of which agents have which blobs. It has no I/O.
//!
//! The disks are the truth, so a new leader rebuilds the record from the agents' inventories.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::api::{Endpoint, Inventory, Source};
use crate::blob::Key;
use crate::peer::Call;

/// The number of hosts that keep a blob.
pub(crate) const COPIES: usize = 2;
/// Copies beyond this number are deleted. One more than [`COPIES`] stays, so that a host that comes and goes causes no
/// further transfers.
const COPIES_MAX: usize = 3;
/// How long a blob is kept that no image has yet.
pub(crate) const UPLOAD_LEASE: Duration = Duration::from_secs(3600);
/// The interval between the inventories of an agent with blobs.
const HOLDER_INTERVAL: Duration = Duration::from_secs(20);
/// That for an agent without blobs. Its inventory has only its free space, and is also due when it reports a change of that.
const IDLE_INTERVAL: Duration = Duration::from_hours(24);
/// The delay after a failed inventory, which doubles up to the maximum, or for a holder up to [`HOLDER_INTERVAL`].
const FIRST_DELAY: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(600);
/// The minimum that a blob counts for in a quota, which thereby limits their number.
const BLOB_BYTES_MIN: u64 = 1 << 20;

/// A connected agent.
#[derive(Clone, PartialEq, Eq)]
pub struct Agent {
    pub id: u32,
    pub endpoint: Endpoint,
    /// The token of its session.
    pub token: String,
    /// Whether it is being drained. Its copies then do not count.
    pub is_leaving: bool,
    /// The rounded free space of its work directory, as it last reported it.
    pub free_mb: Option<u64>,
}

/// What the connected agents store at one moment.
#[derive(Debug)]
pub struct Census {
    /// The id of each agent, with the time until its next inventory.
    pub agents: Vec<(u32, Duration)>,
    pub blobs: Vec<Holding>,
}

/// The copies of one blob.
#[derive(Debug)]
pub struct Holding {
    pub key: Key,
    pub bytes: u64,
    pub holders: Vec<u32>,
    /// The holders beyond the maximum number of copies.
    pub surplus: Vec<u32>,
    /// Whether it has fewer copies than the agents allow and safety requires.
    pub is_short: bool,
    /// How much longer a push relies on it.
    pub lease: Duration,
}

#[derive(Debug)]
struct Known {
    agent: Arc<Agent>,
    blobs: BTreeSet<Key>,
    /// `None` unless its latest inventory has succeeded.
    free_bytes: Option<u64>,
    /// When its next inventory is due; `None` before the first attempt, and once the previous one is outdated.
    due: Option<Instant>,
    failures: u32,
    has_held: bool,
    /// Counts the leader's own changes of `blobs`, which an inventory in flight may lack.
    revision: u64,
}

#[derive(Debug)]
struct Copies {
    bytes: u64,
    agents: BTreeSet<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    agents: BTreeMap<u32, Known>,
    copies: BTreeMap<Key, Copies>,
    /// Until when blobs are kept although no image has them.
    leases: BTreeMap<Key, Instant>,
}

impl std::fmt::Debug for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

impl Agent {
    pub(crate) fn source(&self, call: &Call) -> Source {
        Source { endpoint: self.endpoint.clone(), ticket: call.ticket(&self.token) }
    }
}

/// Returns what a blob counts for in a quota.
pub(crate) fn charge(bytes: u64) -> u64 {
    bytes.max(BLOB_BYTES_MIN)
}

impl Catalog {
    pub(crate) fn is_empty(&self) -> bool {
        self.agents.is_empty()
    }

    /// Replaces the connected agents. One with another session starts without blobs.
    pub(crate) fn connect(&mut self, agents: Vec<Agent>) {
        let agents: BTreeMap<u32, Agent> = agents.into_iter().map(|it| (it.id, it)).collect();
        let is_gone =
            |it: &&Known| agents.get(&it.agent.id).is_none_or(|own| own.token != it.agent.token);
        for id in self.agents.values().filter(is_gone).map(|it| it.agent.id).collect::<Vec<_>>() {
            self.replace_blobs(id, BTreeMap::new());
            self.agents.remove(&id);
        }
        for (id, agent) in agents {
            let (agent, blobs) = (Arc::new(agent), BTreeSet::new());
            let new = Known {
                agent: agent.clone(),
                blobs,
                free_bytes: None,
                due: None,
                failures: 0,
                has_held: false,
                revision: 0,
            };
            let known = self.agents.entry(id).or_insert(new);
            if !known.has_held && known.failures == 0 && known.agent.free_mb != agent.free_mb {
                known.due = None;
            }
            known.agent = agent;
        }
    }

    /// Returns the agents whose inventory was never requested, or is outdated.
    pub(crate) fn newcomers(&self) -> Vec<u32> {
        self.agents.values().filter(|it| it.due.is_none()).map(|it| it.agent.id).collect()
    }

    pub(crate) fn agent(&self, id: u32) -> Option<Arc<Agent>> {
        self.agents.get(&id).map(|known| known.agent.clone())
    }

    pub(crate) fn revision(&self, agent: &Agent) -> Option<u64> {
        self.agents.get(&agent.id).filter(|it| it.agent.token == agent.token).map(|it| it.revision)
    }

    /// Applies the result of an inventory that was requested at `revision`. The copies of a silent agent do not count.
    pub(crate) fn surveyed(
        &mut self,
        agent: &Agent,
        revision: Option<u64>,
        found: Option<Inventory>,
        now: Instant,
    ) {
        let current = self.revision(agent);
        let Some(known) = self.agents.get_mut(&agent.id).filter(|_| current.is_some()) else {
            return;
        };
        known.free_bytes = found.as_ref().map(|it| it.free_bytes);
        known.has_held |= found.as_ref().is_some_and(|it| !it.blobs.is_empty());
        known.failures = if found.is_some() { 0 } else { (known.failures + 1).min(16) };
        let interval = if known.has_held { HOLDER_INTERVAL } else { IDLE_INTERVAL };
        let delay = if found.is_some() {
            interval
        } else {
            interval.min(DELAY_MAX).min(FIRST_DELAY * (1 << known.failures))
        };
        if found.is_some() && current != revision {
            known.due = Some(now);
            return;
        }
        known.due = Some(now + delay);
        self.replace_blobs(agent.id, found.unwrap_or_default().blobs);
    }

    fn replace_blobs(&mut self, id: u32, blobs: BTreeMap<Key, u64>) {
        let earlier = self.agents.get(&id).into_iter().flat_map(|it| &it.blobs);
        for key in earlier.filter(|it| !blobs.contains_key(it)).cloned().collect::<Vec<_>>() {
            self.remove(id, &key);
        }
        for (key, bytes) in blobs {
            self.insert(id, key, bytes);
        }
    }

    fn insert(&mut self, id: u32, key: Key, bytes: u64) {
        let Some(known) = self.agents.get_mut(&id) else { return };
        known.blobs.insert(key.clone());
        let new = Copies { bytes, agents: BTreeSet::new() };
        self.copies.entry(key).or_insert(new).agents.insert(id);
    }

    fn remove(&mut self, id: u32, key: &Key) {
        self.agents.get_mut(&id).map(|it| it.blobs.remove(key));
        if let Some(copies) = self.copies.get_mut(key) {
            copies.agents.remove(&id);
            if copies.agents.is_empty() {
                self.copies.remove(key);
            }
        }
    }

    /// Records that an agent has stored a blob of `bytes`, or has deleted it.
    pub(crate) fn changed(&mut self, agent: &Agent, key: &Key, bytes: Option<u64>, now: Instant) {
        let Some(known) = self.agents.get_mut(&agent.id) else { return };
        known.revision += 1;
        known.has_held = true;
        known.due = known.due.map(|it| it.min(now + HOLDER_INTERVAL));
        match bytes {
            Some(bytes) => self.insert(agent.id, key.clone(), bytes),
            None => self.remove(agent.id, key),
        }
    }

    pub(crate) fn lease(&mut self, key: &Key, until: Instant) {
        self.leases.insert(key.clone(), until);
    }

    pub(crate) fn bytes(&self, key: &Key) -> Option<u64> {
        self.copies.get(key).map(|it| it.bytes)
    }

    /// Returns what the blobs of a namespace count for in its quota.
    pub(crate) fn usage(&self, namespace: &str) -> u64 {
        let own = self.copies.iter().filter(|(key, _)| key.namespace() == namespace);
        own.map(|(_, it)| charge(it.bytes)).fold(0, u64::saturating_add)
    }

    pub(crate) fn holders(&self, key: &Key) -> impl Iterator<Item = &Arc<Agent>> {
        let ids = self.copies.get(key).into_iter().flat_map(|it| &it.agents);
        ids.filter_map(|id| self.agents.get(id)).map(|it| &it.agent)
    }

    /// Returns the number of hosts that have a blob.
    pub(crate) fn hosts(&self, key: &Key) -> usize {
        spread(self.holders(key)).0
    }

    /// Returns the numbers of hosts and of agents that each blob should be on.
    pub(crate) fn goal(&self) -> (usize, usize) {
        let usable =
            self.agents.values().filter(|it| it.free_bytes.is_some() && !it.agent.is_leaving);
        let (hosts, agents) = spread(usable.map(|it| &it.agent));
        (hosts.min(COPIES), agents.min(COPIES))
    }

    pub(crate) fn is_short(&self, key: &Key, goal: (usize, usize)) -> bool {
        let (hosts, agents) = spread(self.holders(key).filter(|it| !it.is_leaving));
        hosts < goal.0 || agents < goal.1
    }

    /// Returns the agents that a further copy can go to, the best first. Each blob has its own order, which spreads them.
    pub(crate) fn candidates(&self, key: &Key, bytes: u64) -> Vec<Arc<Agent>> {
        let staying: Vec<_> = self.holders(key).filter(|it| !it.is_leaving).collect();
        let shares_host =
            |it: &Agent| staying.iter().any(|own| own.endpoint.host() == it.endpoint.host());
        let is_useful = |it: &Agent| staying.len() < COPIES || !shares_host(it);
        let mut all: Vec<_> = self
            .agents
            .values()
            .filter(|it| !it.blobs.contains(key) && is_useful(&it.agent))
            .collect();
        all.sort_by_cached_key(|it| {
            let mut hasher = DefaultHasher::new();
            (key, it.agent.id).hash(&mut hasher);
            let lacks_space = it.free_bytes.is_none_or(|free| free < bytes);
            (lacks_space, it.agent.is_leaving, shares_host(&it.agent), hasher.finish())
        });
        all.into_iter().map(|it| it.agent.clone()).collect()
    }

    pub(crate) fn has_blobs_of(&self, agent: &Agent, namespace: &str) -> bool {
        let known = self.agents.get(&agent.id);
        known.is_some_and(|it| it.blobs.iter().any(|key| key.namespace() == namespace))
    }

    pub(crate) fn has_space(&self, agent: &Agent, bytes: u64) -> bool {
        self.agents.get(&agent.id).and_then(|it| it.free_bytes).is_some_and(|it| it >= bytes)
    }

    /// Describes all copies, and drops the leases that have ended.
    pub(crate) fn census(&mut self, now: Instant) -> Census {
        self.leases.retain(|_, until| *until > now);
        let (goal, until) =
            (self.goal(), |at: Option<Instant>| at.unwrap_or(now).saturating_duration_since(now));
        let blobs = self.copies.iter().map(|(key, copies)| Holding {
            key: key.clone(),
            bytes: copies.bytes,
            holders: copies.agents.iter().copied().collect(),
            surplus: self.surplus(key),
            is_short: self.is_short(key, goal),
            lease: until(self.leases.get(key).copied()),
        });
        let agents = self.agents.iter().map(|(id, known)| (*id, until(known.due)));
        Census { agents: agents.collect(), blobs: blobs.collect() }
    }

    pub(crate) fn is_leased(&self, key: &Key, now: Instant) -> bool {
        self.leases.get(key).is_some_and(|until| *until > now)
    }

    /// Returns the least useful holders of a blob that has more than [`COPIES_MAX`].
    pub(crate) fn surplus(&self, key: &Key) -> Vec<u32> {
        let (mut holders, mut hosts): (Vec<_>, _) = (self.holders(key).collect(), BTreeSet::new());
        holders.sort_by_cached_key(|&it| {
            (it.is_leaving, it.is_leaving || !hosts.insert(it.endpoint.host()))
        });
        holders.into_iter().skip(COPIES_MAX).map(|agent| agent.id).collect()
    }
}

/// Returns the numbers of distinct hosts and of agents.
fn spread<'a>(agents: impl Iterator<Item = &'a Arc<Agent>>) -> (usize, usize) {
    let hosts: Vec<&str> = agents.map(|it| it.endpoint.host()).collect();
    (hosts.iter().collect::<BTreeSet<_>>().len(), hosts.len())
}
