//! Supplies the controller of overuse with the agents' measurements.

use std::convert::Infallible;
use std::sync::Arc;

use controllers::Adapter;
use controllers::overuse::{OveruseRecorder, Reports};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use platform_state::usage::Overuse;
use scheduler_core::model::Workload;
use scheduler_core::{State, View};
use task_usage::load::Use;

use super::master::Master;
use crate::leader::changes_of;

/// The adapter of [`OveruseRecorder`].
pub(crate) struct OveruseAdapter(pub(crate) Arc<Master>);

impl Adapter<OveruseRecorder> for OveruseAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.platform.usage.agents.is_empty()
            || !state.is_unused() && !self.0.feed.reports(|all| &all.excesses).is_empty()
    }

    fn reports(&self, _: &State, _: View<'_>) -> Reports {
        let convert = |(name, Use { millicpus, memory_mb }): (String, Use)| {
            let workload = if name.starts_with('/') {
                Workload::Service(name.parse().ok()?)
            } else {
                Workload::Job(name.into())
            };
            Some((workload, Overuse { millicpus, memory_mb }))
        };
        let reports = self.0.feed.reports(|all| &all.excesses).into_iter();
        reports
            .map(|(agent, excesses)| (agent, excesses.into_iter().filter_map(convert).collect()))
            .collect()
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.feed.reported(|all| all.excesses.is_some()))
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}
