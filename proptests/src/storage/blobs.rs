//! The blobs of pushed images on the agents, and the adapter through which the leader maintains them.

use std::collections::{BTreeMap, BTreeSet};

use controllers::Adapter;
use controllers::images::{Blob, Images, Order, Reports};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use platform_state::images;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::Storage;
use super::repository::delay;
use crate::executor::lock;
use crate::invariants::{Violation, require};

const COPIES: usize = 2;
/// The reports are always current, so no inventory becomes due.
const INVENTORY_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Stores {
    copies: BTreeMap<String, BTreeSet<AgentId>>,
    connected: Vec<AgentId>,
    /// The blobs of the committed images, at the last tick and at the leader's last round.
    pushed: BTreeSet<String>,
    known: BTreeSet<String>,
    /// The deletions since the last check, except those that have raced with a push, which the leases prevent.
    deleted: Vec<String>,
}

impl Stores {
    /// Gives one agent the blobs of new images. Returns whether the reports have changed.
    pub(super) fn observe(&mut self, state: &images::State, connected: &[AgentId]) -> bool {
        let pushed = state.blobs();
        for blob in pushed.difference(&self.pushed) {
            self.copies.entry(blob.clone()).or_default().extend(connected.first());
        }
        let is_changed = pushed != self.pushed || connected != self.connected;
        (self.pushed, self.connected) = (pushed, connected.to_vec());
        is_changed
    }

    fn describe(&self, blob: &str) -> Option<Blob> {
        let holders: Vec<_> = self
            .copies
            .get(blob)?
            .iter()
            .copied()
            .filter(|it| self.connected.contains(it))
            .collect();
        let is_short = holders.len() < self.connected.len().min(COPIES);
        (!holders.is_empty()).then(|| Blob { holders, is_short, ..Blob::default() })
    }

    fn spread(&mut self, blob: String) {
        self.copies.entry(blob).or_default().extend(self.connected.iter().take(COPIES));
    }

    pub(super) fn check(&mut self, state: &images::State) -> Result<(), Violation> {
        let needed = self.deleted.drain(..).find(|blob| state.blobs().contains(blob));
        require(needed.is_none(), "a committed image keeps its blobs", || {
            format!("{needed:?} is deleted")
        })
    }

    pub(super) fn unfinished(&self, state: &platform_state::State) -> Option<String> {
        let saved = state.backups.blobs();
        let is_short = |blob: &&String| {
            self.describe(blob).map_or(saved.contains_key(blob.as_str()), |it| it.is_short)
        };
        state.images.blobs().iter().find(is_short).map(|blob| format!("{blob} has too few copies"))
    }
}

pub(super) struct ImageAdapter(pub(super) Storage);

impl Adapter<Images> for ImageAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.images.is_used
    }

    fn reports(&self, state: &State, _: View<'_>) -> Reports {
        let stores = &mut lock(&self.0.0).blobs;
        stores.known = state.platform.images.blobs();
        Reports {
            agents: stores.connected.iter().map(|agent| (*agent, INVENTORY_MS)).collect(),
            blobs: stores
                .copies
                .keys()
                .filter_map(|blob| Some((blob.clone(), stores.describe(blob)?)))
                .collect(),
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.0.changes()
    }

    fn perform(&self, _: u64, order: Order) -> BoxFuture<'static, ()> {
        let storage = self.0.clone();
        Box::pin(async move {
            if !matches!(order, Order::Delete(_)) {
                delay(&storage).await;
            }
            let model = &mut *lock(&storage.0);
            model.is_changed = true;
            match order {
                Order::Delete(copies) => {
                    for (agent, blob) in copies {
                        model.blobs.copies.entry(blob.clone()).or_default().remove(&agent);
                        model.blobs.deleted.extend(model.blobs.known.get(&blob).cloned());
                    }
                }
                Order::Replicate(blob) if model.blobs.describe(&blob).is_some() => {
                    model.blobs.spread(blob);
                }
                Order::Restore { blob, .. } if model.now >= model.repository.failing_until => {
                    model.blobs.spread(blob);
                }
                Order::Survey(_) | Order::Replicate(_) | Order::Restore { .. } => {}
            }
        })
    }
}
