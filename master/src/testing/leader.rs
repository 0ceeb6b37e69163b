//! Runs the leader loop without its front ends, for the cluster simulation.

use std::sync::Arc;

use futures::FutureExt;
use journal::{Journal, runtime};
use protocol::access::Rights;
use protocol::rpc::ConnectOptions;
use statemachine::cluster::FeatureLevel;
use statemachine::{Command, Session, Settings};
use tokio::sync::mpsc;

use crate::auth::Permissions;
use crate::frontends::chronos;
use crate::frontends::marathon::writer;
use crate::leader::{
    Caller, Decided, Inbox, Outgoing, Release, ReplyTo, Shell, WINDOW_BATCHES, inbox, lead,
};
use crate::quorum::features::FeatureGate;
pub use crate::quorum::features::SimulatedPeers;
use crate::quorum::leadership::{LeaderStatus, LeadershipWatch};
use crate::quorum::replica::Reader;

/// A handle on a running leader loop.
#[derive(Clone, Debug)]
pub struct LeaderLoop {
    inbox: Inbox,
    status: LeadershipWatch,
}

impl LeaderLoop {
    /// Starts the loop. `deliver` receives each release, and `None` when leadership ends.
    pub fn start(
        journal: Journal,
        committed: Reader,
        settings: Arc<Settings>,
        max_level: FeatureLevel,
        peers: Arc<dyn SimulatedPeers>,
        deliver: impl Fn(Option<Release<u64>>) + Send + 'static,
    ) -> Self {
        let (inbox, requests) = inbox();
        let (outgoing, mut released) = mpsc::channel(2 * WINDOW_BATCHES);
        let status = LeadershipWatch::new(journal.leadership(), journal.lease(), journal.heard());
        let mut features = FeatureGate::new(Some(max_level), ConnectOptions::default());
        features.simulated_peers = Some(peers);
        features.attach(&committed);
        runtime::spawn(lead(Shell {
            journal,
            committed,
            settings,
            extra_settings: statemachine::ExtraSettings::default(),
            accepts_mesos_agents: false,
            features,
            leadership: status.clone(),
            requests,
            outgoing,
            meter: Arc::default(),
            allocator: None,
            scheduler: scheduler_core::Options::default(),
            led: None,
            public: None,
            whitelist: None,
            faults: crate::leader::AgentFaults::default(),
        }));
        let handle = Self { inbox, status: status.clone() };
        runtime::spawn(async move {
            while let Some(next) = released.recv().await {
                deliver(match next {
                    Outgoing::Release(_, release) => Some(numbered(*release, &status)),
                    Outgoing::Lost => None,
                });
            }
        });
        handle
    }

    /// Returns the term in which this master serves.
    pub fn term(&self) -> Option<u64> {
        match self.status.now() {
            LeaderStatus::Leading(term) => Some(term),
            _ => None,
        }
    }

    /// Returns the address to which clients are redirected.
    pub fn redirect(&self) -> Option<String> {
        match self.status.now() {
            LeaderStatus::Following(address) => Some(address),
            _ => None,
        }
    }

    /// Queues a command, unless the inbox is full. Its decision is released with `ticket`.
    pub fn submit(&self, term: u64, command: Command, ticket: Option<u64>) {
        let ticket = ticket.map_or(ReplyTo::Discard, |number| ReplyTo::Scheduler(Session(number)));
        let _ = self.inbox.submit(term, (command, 0), Caller::default(), ticket).now_or_never();
    }

    /// Queues a write request of Marathon's API, unless the inbox is full. The response is discarded.
    pub fn change_services(&self, term: u64, request: marathon::api::Request) {
        let write = writer(request, Permissions(Rights::ALL), marathon::Options::default());
        let _ = self.inbox.transact(term, 0, Caller::default(), write).now_or_never();
    }

    /// Like [`Self::change_services`], for Chronos's API.
    pub fn change_jobs(&self, term: u64, request: marathon::api::Request) {
        let write =
            chronos::writer(request, Permissions(Rights::ALL), marathon::Options::default());
        let _ = self.inbox.transact(term, 0, Caller::default(), write).now_or_never();
    }
}

fn numbered(release: Release<ReplyTo>, status: &LeadershipWatch) -> Release<u64> {
    let decided = release.decided.into_iter().map(|Decided { ticket, outcome, effects }| {
        if let (Some(ReplyTo::Leader(term)), Ok(_)) = (&ticket, &outcome) {
            status.serve(*term);
        }
        let ticket = match ticket {
            Some(ReplyTo::Scheduler(Session(number))) => Some(number),
            _ => None,
        };
        Decided { ticket, outcome, effects }
    });
    Release { state: release.state, decided: decided.collect() }
}
