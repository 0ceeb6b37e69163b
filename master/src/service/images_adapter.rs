//! The adapter of the [controller of pushed images](controllers::images).

use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::Adapter;
use controllers::images::{Blob, Images, Order, Reports};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use images::Key;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::backups::blobs::restore;
use super::images::{agents, wanted};
use super::master::Master;
use crate::leader::changes_of;

pub(crate) struct ImageAdapter(pub(crate) Arc<Master>);

impl Adapter<Images> for ImageAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.images.is_used || self.0.images.is_active()
    }

    fn reports(&self, _: &State, _: View<'_>) -> Reports {
        let (census, mut reports) =
            (self.0.images.census(agents(&self.0), Instant::now()), Reports::default());
        let rounded_up = |duration: Duration| duration.as_nanos().div_ceil(1_000_000) as u64;
        let ids = |numbers: Vec<u32>| numbers.into_iter().map(AgentId).collect();
        reports
            .agents
            .extend(census.agents.into_iter().map(|(id, wait)| (AgentId(id), rounded_up(wait))));
        for images::Holding { key, bytes, holders, surplus, is_short, lease } in census.blobs {
            let blob = Blob {
                bytes,
                holders: ids(holders),
                surplus: ids(surplus),
                is_short,
                lease_ms: rounded_up(lease),
            };
            reports.blobs.insert(key.to_string(), blob);
        }
        reports
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.images.changes())
    }

    fn perform(&self, _: u64, order: Order) -> BoxFuture<'static, ()> {
        let master = self.0.clone();
        Box::pin(async move {
            match order {
                Order::Survey(agent) => master.images.refresh(agent.0).await,
                Order::Delete(copies) => {
                    let copies = copies
                        .into_iter()
                        .filter_map(|(agent, blob)| Some((agent.0, Key::try_from(blob).ok()?)));
                    let copies: Vec<_> = copies.collect();
                    master.images.delete(copies, || wanted(&master), Instant::now()).await;
                }
                Order::Replicate(blob) => {
                    let Ok(key) = Key::try_from(blob) else { return };
                    tracing::info!(blob = %key, "restoring the copies of pushed images");
                    master.images.replicate(&key).await;
                }
                Order::Restore { blob, backup, policy } => {
                    let Ok(key) = Key::try_from(blob.clone()) else { return };
                    if let Err(error) = restore(&master, key, &policy, backup).await {
                        tracing::warn!(blob, %error, "cannot restore a part of a pushed image");
                    }
                }
            }
        })
    }

    fn stop(&self) {
        self.0.images.reset();
    }
}
