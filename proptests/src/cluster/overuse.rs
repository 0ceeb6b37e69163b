//! Runs the controller of overuse, with reports that are noisy, and late on every new session.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use controllers::Adapter;
use controllers::overuse::{OveruseRecorder, Reports};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use journal::runtime;
use platform_state::usage::Overuse;
use scheduler_core::model::Workload;
use scheduler_core::{State, View};
use statemachine::Session;

use crate::client::metered_file::overuse_of;
use crate::executor::lock;

/// The time between two reports, and before a session's first.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const NOISE_MB: u64 = 20;

/// When this master first saw each session.
#[derive(Default)]
pub(super) struct OveruseReports(Mutex<BTreeMap<Session, Instant>>);

impl Adapter<OveruseRecorder> for OveruseReports {
    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        let (mut reports, mut sessions) = (Reports::new(), lock(&self.0));
        for (service, instance, megabytes) in overuse_of(state) {
            let Some(session) =
                view.cluster.agents.get(&instance.agent).and_then(|agent| agent.session())
            else {
                continue;
            };
            if runtime::elapsed(*sessions.entry(session).or_insert_with(runtime::now))
                >= REPORT_INTERVAL
            {
                let measured = Overuse {
                    millicpus: megabytes,
                    memory_mb: megabytes + runtime::random() % NOISE_MB,
                };
                reports
                    .entry(instance.agent)
                    .or_default()
                    .push((Workload::Service(service.id.clone()), measured));
            }
        }
        reports
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        stream::repeat(()).then(|()| runtime::sleep(REPORT_INTERVAL)).boxed()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}
