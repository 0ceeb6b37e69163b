//! The adapter of the [controller of retirements](controllers::retirements).

use std::sync::Arc;

use controllers::Adapter;
use controllers::retirements::{Order, Outcome, ReportedCopy, Reports, Retirements};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::volumes::kept::Cause;
use scheduler_core::{State, View};

use super::backups::conflicts;
use super::image_retention::image_copies;
use super::master::Master;
use super::nodes::removal::retire_master;
use super::operator::OperatorError;
use crate::leader::changes_of;

pub(crate) struct RetirementAdapter(pub(crate) Arc<Master>);

impl Adapter<Retirements> for RetirementAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.operations.is_empty()
            || !state.inventories.is_empty()
            || self.0.feed.reports(|all| &all.kept).into_iter().any(|(_, own)| !own.is_empty())
    }

    fn reports(&self, state: &State, _: View<'_>) -> Reports {
        let reports = self.0.feed.reports(|all| &all.kept).into_iter();
        reports
            .map(|(agent, report)| {
                let copies = report.iter().map(|(id, copy)| {
                    let kept = conflicts::kept(agent, id, copy);
                    ReportedCopy {
                        name: kept.describe(state, &[]).1.into(),
                        is_left_over: kept.cause == Cause::Transfer
                            && copy.arrival.is_none()
                            && copy.expires_ms.is_some(),
                        id: kept.id,
                        volume: kept.volume,
                    }
                });
                (agent, copies.collect())
            })
            .collect()
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.feed.reported(|all| all.kept.is_some()))
    }

    fn perform(&self, term: u64, order: Order) -> BoxFuture<'static, Outcome> {
        let master = self.0.clone();
        Box::pin(async move {
            match order {
                Order::CheckImages(agent) => Outcome::Images(image_copies(&master, agent).await),
                Order::RetireMaster(name) => match retire_master(&master, term, &name).await {
                    Ok(Some(next)) => Outcome::Retired(Box::new(next)),
                    Ok(None) => Outcome::Rejected(format!("node '{name}' is no longer a master")),
                    Err(OperatorError::Invalid(cause)) => Outcome::Rejected(cause),
                    Err(error) => {
                        tracing::info!(
                            node = &*name,
                            ?error,
                            "cannot remove the node's master yet"
                        );
                        Outcome::Unavailable
                    }
                },
            }
        })
    }

    fn publish(&self, _: u64, removed: Vec<Arc<str>>) {
        for name in removed {
            self.0.nodes.remove(&name);
        }
    }
}
