//! Pings agents for the probe controller, and passes on which of them are silent.

use std::sync::Arc;

use controllers::Adapter;
use controllers::probes::{Order, Probe, Probes, Silence, UNANSWERED_MAX};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::master::Master;
use crate::leader::{Caller, changes_of};

/// The adapter of [`Probes`].
pub(crate) struct ProbeAdapter(pub(crate) Arc<Master>);

impl Adapter<Probes> for ProbeAdapter {
    fn reports(&self, _: &State, _: View<'_>) -> Vec<AgentId> {
        self.0.ingress.lock().agents.keys().copied().collect()
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.feed.published.subscribe())
    }

    fn perform(&self, term: u64, order: Order) -> BoxFuture<'static, Vec<Probe>> {
        let master = self.0.clone();
        Box::pin(async move {
            match order {
                Order::Ping(agents) => {
                    let probe = |agent| {
                        let (session, unanswered) = master.streams.probe(agent, UNANSWERED_MAX)?;
                        Some(Probe { agent, session, unanswered })
                    };
                    agents.into_iter().filter_map(probe).collect()
                }
                Order::Report(silent) => {
                    // This fails only when the leadership has ended.
                    let _ = master
                        .inbox
                        .transact(term, 0, Caller::default(), |leader| {
                            leader.report_silence(silent);
                        })
                        .await;
                    Vec::new()
                }
            }
        })
    }

    fn publish(&self, _: u64, silence: Silence) {
        self.0
            .feed
            .silent
            .send_if_modified(|known| std::mem::replace(known, silence.agents) != *known);
        for agent in silence.newly_reported {
            let agent = self.0.committed.state().agent_text(agent);
            tracing::warn!(agent, "agent does not respond; its instances do not count as serving");
        }
    }
}
