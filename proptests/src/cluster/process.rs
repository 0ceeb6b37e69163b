//! The tasks of a master's process, and the reports that they send to the event loop.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

use journal::{ChangeError, Committed, Config, Journal, Member, runtime};
use master::leader::Release;
use master::testing::leader::{LaunchHook, LeaderLoop};
use master::{CommittedState, Reader, Replica};
use protocol::quorum::Identity;
use statemachine::LeaderSettings;
use statemachine::cluster::FeatureLevel;

use super::disk::SimulatedDisk;
use super::replica::ObservedReplica;
use super::transport::Link;
use super::{CLUSTER, Node};
use crate::invariants::platform::Fact;
use crate::sim_event::Request;

#[derive(Debug)]
pub(super) enum Report {
    Opened(Box<Services>),
    OpenFailed(String),
    Applied {
        previous: u64,
        entry: Committed,
        after: Arc<CommittedState>,
        services: Box<scheduler_core::State>,
    },
    Restored(Arc<CommittedState>, Box<scheduler_core::State>),
    Released(Box<Release<u64>>),
    LeadershipLost,
    /// A scheduler's call has passed the read barrier.
    Confirmed(Box<Request>),
    Read {
        index: u64,
        known: usize,
    },
    MembershipChanged(Result<(), ChangeError>),
    /// The leader has acknowledged a command of the administrator.
    Administered(Fact),
}

#[derive(Clone, Debug)]
pub(super) struct Reporter(pub(super) Node, pub(super) mpsc::Sender<(Node, Report)>);

impl Reporter {
    pub(super) fn send(&self, report: Report) {
        let _ = self.1.send((self.0, report));
    }
}

/// Handles on a master whose journal is open.
#[derive(Clone, Debug)]
pub(super) struct Services {
    pub(super) journal: Journal,
    pub(super) reader: Reader,
    pub(super) leader: LeaderLoop,
}

/// The flags and environment with which a master starts.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) config: Config,
    pub(super) founders: Option<BTreeMap<u64, Member>>,
    pub(super) max_level: FeatureLevel,
    /// See [`crate::Plan::is_metered`].
    pub(super) is_metered: bool,
    pub(super) disk: SimulatedDisk,
    pub(super) link: Link,
    pub(super) reporter: Reporter,
}

impl Process {
    pub(super) async fn run(self, settings: Arc<LeaderSettings>) {
        let Self { config, founders, max_level, is_metered, disk, link, reporter } = self;
        let (replica, reader) = Replica::new();
        let machine =
            ObservedReplica { replica, reader: reader.clone(), reporter: reporter.clone() };
        let opened =
            Journal::open_on(config, Box::new(machine), Arc::new(link.clone()), Arc::new(disk));
        let journal = match Box::pin(opened).await {
            Ok(journal) => journal,
            Err(error) => return reporter.send(Report::OpenFailed(format!("{error:?}"))),
        };
        let identity = Identity {
            incarnation: journal.identity().incarnation,
            feature_level: max_level.into(),
            ..Identity::default()
        };
        runtime::spawn(link.clone().serve(journal.clone(), identity));
        let releases = reporter.clone();
        let deliver = move |release: Option<_>| {
            releases.send(release.map(Box::new).map_or(Report::LeadershipLost, Report::Released));
        };
        let leader = LeaderLoop::start(
            journal.clone(),
            reader.clone(),
            settings,
            max_level,
            Arc::new(link),
            is_metered.then_some(super::hook::decorate as LaunchHook),
            deliver,
        );
        leader.control(super::load::LoadReports);
        leader.control(super::conditions::QuorumReports(leader.clone()));
        if is_metered {
            leader.control(super::overuse::OveruseReports::default());
        }
        reporter.send(Report::Opened(Box::new(Services {
            journal: journal.clone(),
            reader,
            leader,
        })));
        while let Some(founders) = &founders
            && journal.form(founders.clone(), CLUSTER).await.is_err()
        {
            runtime::sleep(std::time::Duration::from_secs(1)).await;
        }
    }
}

/// Adds, removes or replaces a voter. It may be repeated after a failure.
pub(super) async fn change_membership(
    journal: &Journal,
    joins: Option<(u64, Member)>,
    leaves: Option<u64>,
) -> Result<(), ChangeError> {
    match (joins, leaves) {
        (Some((new, member)), Some(old)) => journal.replace(old, new, member).await,
        (Some((new, member)), None) => journal.add(new, member).await,
        (None, Some(old)) if journal.members().await?.iter().any(|it| it.node == old) => {
            journal.remove(old).await
        }
        (None, _) => Ok(()),
    }
}
