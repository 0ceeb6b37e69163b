//! What the leader has observed of nodes. It is not journaled, because the nodes repeat it to the next leader.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use statemachine::AgentId;

/// How long a clone is reported after its last attempt.
const CLONE_RETENTION: Duration = Duration::from_secs(600);
/// How long an agent counts as leaving after the last request to remove it.
const LEAVING_RETENTION: Duration = Duration::from_secs(60);
const RELEASE_CHARS_MAX: usize = 64;

#[derive(Debug, Default)]
struct Observed {
    release: Option<String>,
    /// The address from which its agent last registered.
    source: Option<IpAddr>,
    clone: Option<(IpAddr, Instant)>,
}

/// The observations, by the names of authenticated nodes.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    nodes: Mutex<BTreeMap<String, Observed>>,
    /// When the removal of each agent was last requested.
    leaving: Mutex<BTreeMap<AgentId, Instant>>,
}

impl Observations {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Observed>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_release(&self, name: &str, release: &str) {
        let release = release.chars().take(RELEASE_CHARS_MAX).collect();
        self.lock().entry(name.to_owned()).or_default().release = Some(release);
    }

    pub(crate) fn release(&self, name: &str) -> Option<String> {
        self.lock().get(name)?.release.clone()
    }

    pub(crate) fn note_source(&self, name: &str, source: IpAddr) {
        self.lock().entry(name.to_owned()).or_default().source = Some(source);
    }

    pub(crate) fn source(&self, name: &str) -> Option<IpAddr> {
        self.lock().get(name)?.source
    }

    /// Records that another machine uses a node's key, and returns the cause of its rejection.
    pub(crate) fn note_clone(&self, name: &str, at: IpAddr) -> String {
        let before =
            self.lock().entry(name.to_owned()).or_default().clone.replace((at, Instant::now()));
        let text = describe_clone(name, at);
        if before.is_none_or(|(known, since)| known != at || since.elapsed() > CLONE_RETENTION) {
            tracing::warn!("{text}");
        }
        text
    }

    /// Describes the other machine of each node whose key was recently used twice.
    pub(crate) fn clones(&self) -> BTreeMap<String, String> {
        let describe = |(name, observed): (&String, &Observed)| {
            let (at, since) = observed.clone?;
            (since.elapsed() <= CLONE_RETENTION).then(|| (name.clone(), describe_clone(name, at)))
        };
        self.lock().iter().filter_map(describe).collect()
    }

    /// Records whether a request to remove an agent is in progress.
    pub(crate) fn set_leaving(&self, agent: AgentId, is_leaving: bool) {
        let mut all = self.leaving.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|id, since| *id != agent && since.elapsed() <= LEAVING_RETENTION);
        all.extend(is_leaving.then(|| (agent, Instant::now())));
    }

    pub(crate) fn is_leaving(&self, agent: AgentId) -> bool {
        let all = self.leaving.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&agent).is_some_and(|since| since.elapsed() <= LEAVING_RETENTION)
    }

    /// Drops a node's entry, after its removal or a change.
    pub(crate) fn remove(&self, name: &str) {
        self.lock().remove(name);
    }
}

fn describe_clone(name: &str, at: IpAddr) -> String {
    format!(
        "the machine at {at} has a copy of node '{name}' and is rejected. To add it as a new node, run `mesolith leave` there \
         and join; if the original is gone for good, run `mesolith join --replace` there"
    )
}
