//! Enforces the cluster feature level: finds the level that every member supports, keeps older masters from
//! joining, and marks the data directory so that an older binary cannot open it.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use journal::runtime::{planted, sleep, timeout};
use journal::{Identity, Journal, MemberStatus};
use protocol::quorum::{self, IdentifyRequest};
use protocol::rpc::{self, ConnectOptions};
use statemachine::cluster::FeatureLevel;
use tokio::sync::{Mutex, MutexGuard};
use tonic::Status;

use super::replica::Reader;

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a starting master waits for a peer's level.
const STARTUP_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This master's view of feature levels. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct FeatureGate {
    /// `--max-feature-level`.
    maximum: FeatureLevel,
    options: ConnectOptions,
    committed: Arc<OnceLock<Reader>>,
    /// The highest level that this master has proposed. Probes and membership changes hold the lock, so no
    /// member can join between a probe and the commit of its result.
    proposed: Arc<Mutex<FeatureLevel>>,
    #[cfg(feature = "simulation")]
    pub(crate) simulated_peers: Option<Arc<dyn SimulatedPeers>>,
}

/// Replaces the `Identify` RPC in a simulation.
#[cfg(feature = "simulation")]
pub trait SimulatedPeers: std::fmt::Debug + Send + Sync {
    /// Returns the identity of the master at `address`, if it is reachable.
    fn identify(&self, address: &str) -> Option<quorum::Identity>;
}

/// A running member of the quorum could not read the first entry of this master as a leader.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot run beside the master at {address}: it supports feature level {level}, and this release requires {minimum}; \
     upgrade all masters to the previous release first and remove their --max-feature-level, or stop them all before \
     you start this release",
    minimum = FeatureLevel::MINIMUM
)]
pub struct OutdatedPeer {
    address: String,
    level: FeatureLevel,
}

/// Keeps the feature level from rising while a master is added to the quorum.
#[derive(Debug)]
pub(crate) struct JoinGuard<'a>(MutexGuard<'a, FeatureLevel>);

impl FeatureGate {
    pub(crate) fn new(maximum: Option<FeatureLevel>, options: ConnectOptions) -> Self {
        let maximum = maximum.unwrap_or(FeatureLevel::LATEST);
        Self {
            maximum,
            options,
            committed: Arc::default(),
            proposed: Arc::default(),
            #[cfg(feature = "simulation")]
            simulated_peers: None,
        }
    }

    /// Connects the gate to the committed state.
    pub(crate) fn attach(&self, committed: &Reader) {
        self.committed.get_or_init(|| committed.clone());
    }

    /// Returns the options for calls to other masters.
    pub(crate) fn connect_options(&self) -> ConnectOptions {
        self.options.clone()
    }

    /// Returns the committed feature level.
    pub(crate) fn current(&self) -> FeatureLevel {
        self.committed.get().map_or_default(|it| it.load().state.cluster.feature_level)
    }

    /// Returns the level that this master advertises to the leader.
    pub(crate) fn supported(&self) -> FeatureLevel {
        self.maximum.max(self.current())
    }

    pub(crate) async fn lock_for_join(&self) -> JoinGuard<'_> {
        let mut required = self.proposed.lock().await;
        *required = self.current().max(*required).max(FeatureLevel::MINIMUM);
        JoinGuard(required)
    }

    /// Returns a level above `current` that every voter and learner supports, or the reason why there is none.
    pub(crate) async fn probe(
        &self,
        journal: &Journal,
        current: FeatureLevel,
    ) -> Result<FeatureLevel, String> {
        if self.maximum <= current {
            return Err("this master allows no higher level".to_owned());
        }
        let mut proposed = self.proposed.try_lock().map_err(|_| "a master is joining")?;
        let members = journal.members().await.map_err(|error| error.to_string())?;
        let own = journal.identity().node;
        let peers =
            members.iter().filter(|member| member.node != own && !planted("LevelRaisedEarly"));
        let levels = try_join_all(peers.map(|peer| self.probe_peer(peer, current))).await?;
        let level = levels.into_iter().fold(self.maximum, Ord::min);
        *proposed = level.max(*proposed);
        Ok(level)
    }

    async fn identify(&self, address: &str) -> Result<Option<quorum::Identity>, String> {
        #[cfg(feature = "simulation")]
        if let Some(peers) = &self.simulated_peers {
            return Ok(peers.identify(address));
        }
        let channel = rpc::channel(address, &self.options).map_err(|error| error.to_string())?;
        let mut client = rpc::quorum_client(channel);
        let response = timeout(PROBE_TIMEOUT, client.identify(IdentifyRequest {})).await;
        Ok(response.ok().and_then(Result::ok).map(tonic::Response::into_inner))
    }

    async fn probe_peer(
        &self,
        peer: &MemberStatus,
        current: FeatureLevel,
    ) -> Result<FeatureLevel, String> {
        let address = &peer.address;
        let identity =
            self.identify(address).await?.filter(|it| it.incarnation == peer.incarnation);
        let level =
            advertised(&identity.ok_or_else(|| format!("master {address} is unreachable"))?);
        if level <= current {
            return Err(format!("master {address} supports only level {level}"));
        }
        Ok(level)
    }

    /// Fails if a member responds with a level below the minimum. An absent member is ignored, so that a quorum that
    /// has lost one can still open its data.
    pub(crate) async fn check_peers(&self, journal: &Journal) -> Result<(), OutdatedPeer> {
        if self.current() >= FeatureLevel::MINIMUM {
            return Ok(());
        }
        let (members, own) = (journal.members().await.unwrap_or_default(), journal.identity().node);
        let probes = members.into_iter().filter(|it| it.node != own).map(|peer| async move {
            let identity = timeout(STARTUP_PROBE_TIMEOUT, self.identify(&peer.address)).await;
            let identity = identity.ok()?.ok()?.filter(|it| it.incarnation == peer.incarnation)?;
            let level = advertised(&identity);
            (level < FeatureLevel::MINIMUM).then_some(OutdatedPeer { address: peer.address, level })
        });
        join_all(probes).await.into_iter().flatten().next().map_or(Ok(()), Err)
    }

    /// Repeats [`Self::check_peers`] until it fails. Never returns once the cluster has reached the minimum level.
    pub(crate) async fn watch_peers(&self, journal: &Journal) -> OutdatedPeer {
        while self.current() < FeatureLevel::MINIMUM {
            sleep(RETRY_INTERVAL).await;
            if let Err(peer) = self.check_peers(journal).await {
                return peer;
            }
        }
        std::future::pending().await
    }

    /// Probes until the level can rise above `current`. Never returns if this master allows no higher level.
    pub(crate) async fn next_level(
        &self,
        journal: &Journal,
        current: FeatureLevel,
    ) -> FeatureLevel {
        if self.maximum <= current {
            return std::future::pending().await;
        }
        let mut logged = String::new();
        loop {
            match self.probe(journal, current).await {
                Ok(level) => return level,
                Err(reason) if reason != logged => {
                    tracing::info!(level = %current, reason, "cannot raise the feature level yet");
                    logged = reason;
                }
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl JoinGuard<'_> {
    /// Rejects a master that could not read the journal.
    pub(crate) fn check(&self, address: &str, joining: &quorum::Identity) -> Result<(), Status> {
        let (supported, required) = (advertised(joining), *self.0);
        if supported >= required {
            return Ok(());
        }
        Err(Status::invalid_argument(format!(
            "cannot add the master at {address}: it supports feature level {supported}, but the \
             cluster is at level {required}; upgrade it first"
        )))
    }
}

/// Returns a peer's level, capped at this version's. A peer without feature levels sends 0.
fn advertised(identity: &quorum::Identity) -> FeatureLevel {
    identity.feature_level.max(1).try_into().unwrap_or(FeatureLevel::LATEST)
}

/// Raises the format of the data directory as the cluster's feature level rises.
pub(crate) async fn fence_directory(committed: Reader, dir: PathBuf) {
    for level in [FeatureLevel::MINIMUM, FeatureLevel::LATEST] {
        let mut applied = committed.listen();
        while committed.load().state.cluster.feature_level < level {
            // A lagging receiver is harmless: the loop reads the newest state.
            let _ = applied.recv().await;
        }
        drop(applied);
        loop {
            let dir = dir.clone();
            let fence = move || Identity::raise_format(&dir, format_of(level));
            let Ok(Err(error)) = tokio::task::spawn_blocking(fence).await else { break };
            tracing::warn!(%error, "cannot record the feature level in the data directory; retrying");
            sleep(RETRY_INTERVAL * 30).await;
        }
    }
}

/// Returns the journal format of a directory at a feature level.
fn format_of(level: FeatureLevel) -> u32 {
    u32::from(level) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_reads_exactly_the_formats_up_to_the_latest_level() {
        assert_eq!(format_of(FeatureLevel::LATEST), journal::LATEST_FORMAT);
    }
}
