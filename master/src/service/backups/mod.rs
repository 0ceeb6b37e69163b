//! The adapter of the [controller of backups](controllers::backups), and the settings and views of backups.

pub(crate) mod agents;
mod append_only;
pub(super) mod blobs;
pub(crate) mod conflicts;
mod exclusion;
pub(crate) mod local;
pub(crate) mod overview;
pub(crate) mod presence;
pub(crate) mod recovery;
mod repository;
pub(crate) mod settings;
pub(crate) mod stale_locks;
mod tags;
pub(crate) mod versions;
pub(crate) mod worker;

use std::sync::Arc;

use controllers::Adapter;
use controllers::backups::{Assignments, Backups, Order, Outcome, Reports};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::{State, View};

use super::builtin::volume_units;
use super::master::Master;
use crate::leader::changes_of;

pub(crate) struct BackupAdapter(pub(crate) Arc<Master>);

impl Adapter<Backups> for BackupAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.backups.is_used() || recovery::is_pending(&self.0)
    }

    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        Reports {
            units: volume_units(&self.0, state, view.cluster),
            agents: agents::statuses(&self.0),
            free_bytes: agents::free_bytes(&self.0),
            access: settings::fingerprint(&self.0, &state.platform.backups),
            is_recovering: recovery::is_pending(&self.0),
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.feed.reported(|all| all.volumes.is_some() || all.host.is_some()))
    }

    fn perform(&self, term: u64, order: Order) -> BoxFuture<'static, Outcome> {
        let master = self.0.clone();
        Box::pin(async move {
            let (operation, result) = match order {
                Order::Repository(policy, task) => {
                    let work = worker::run(move |watch| {
                        repository::perform(&master, &policy, &task, watch)
                    });
                    ("back up the cluster or maintain its repository", work.await)
                }
                Order::PrepareRecovery => {
                    ("restore the cluster", recovery::prepare(&master, term).await)
                }
                Order::FinishRecovery => {
                    ("restore the cluster", worker::run(move |_| recovery::finish(&master)).await)
                }
            };
            result
                .map_err(|error| error.to_string())
                .inspect_err(|error| tracing::warn!(error, "cannot {operation}"))
        })
    }

    fn publish(&self, term: u64, assignments: Option<Assignments>) {
        let Some(assignments) = assignments else { return };
        self.0.feed.assign(agents::render(&self.0, term, assignments));
    }

    fn stop(&self) {
        self.0.feed.assign(super::feed::Assignments::default());
    }
}
