//! Runs the controller of conditions, with the leader's real observations of the quorum.

use std::convert::Infallible;
use std::time::Duration;

use controllers::Adapter;
use controllers::conditions::{Findings, Recorder};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use journal::runtime;
use master::testing::leader::LeaderLoop;
use scheduler_core::{State, View};

/// The controller's waits are a tenth of the real ones, so that a run's faults outlast them.
const SECOND_MS: u64 = 100;
const SAMPLING_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct QuorumReports(pub(super) LeaderLoop);

impl Adapter<Recorder<SECOND_MS>> for QuorumReports {
    fn reports(&self, _: &State, _: View<'_>) -> Findings {
        self.0.quorum_findings()
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let next = |(leader, known): (LeaderLoop, Findings)| async move {
            while leader.quorum_findings() == known {
                runtime::sleep(SAMPLING_INTERVAL).await;
            }
            let findings = leader.quorum_findings();
            Some(((), (leader, findings)))
        };
        futures::stream::unfold((self.0.clone(), Findings::default()), next).boxed()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}
