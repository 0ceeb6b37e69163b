//! Moves the anonymous volumes that a replica has first written after the drain has begun to replace it.

use std::sync::Arc;

use platform_state::backups::{Phase, Source, Transfer};

use super::plan::transfer_of;
use super::{recovery_wait, transfer_wait};
use crate::model::operations::{Drain, Verdict};
use crate::model::{Replica, Scale, Service};
use crate::operations::driver::{Context, Driver, Move, Next};
use crate::operations::wait::Wait;
use crate::services::Rejection;
use crate::volumes::anonymous::home;
use crate::volumes::transfers::plan_move;
use crate::volumes::units::units;

impl Drain {
    /// Iterates over the replicas whose successors need data that is still on the agent. That of a per-agent service belongs there.
    fn stranded<'a>(
        &'a self,
        Context { state, view, .. }: Context<'a>,
    ) -> impl Iterator<Item = (&'a Service, Replica)> {
        let services = state.services.values().filter(move |it| {
            !self.options.stops_services && !it.is_removed && it.current.scale != Scale::PerAgent
        });
        services.flat_map(move |service| {
            let own = service.replicas().filter(move |(last, replica)| {
                replica.has_data
                    && last.passes_data_to(&service.current)
                    && home(state, view.cluster, last) == Some(self.agent)
            });
            own.map(move |(_, replica)| (&**service, replica))
        })
    }

    fn running_moves<'a>(
        &'a self,
        context: Context<'a>,
    ) -> impl Iterator<Item = (u64, &'a Arc<Transfer>)> {
        let all = context.state.platform.backups.active();
        all.filter(move |(_, it)| {
            it.source == Source::Agent(self.agent) && !self.options.stops_services
        })
    }

    /// Returns whether the drain cannot end yet, because such volumes have not left the agent.
    pub(super) fn has_late_data(&self, context: Context<'_>) -> bool {
        self.stranded(context).next().is_some() || self.running_moves(context).next().is_some()
    }

    pub(super) fn late_data_waits(&self, context: Context<'_>) -> Vec<Wait> {
        let services = self.stranded(context).map(|(service, _)| recovery_wait(context, service));
        self.running_moves(context).map(transfer_wait).chain(services).collect()
    }

    /// Starts the next such move. If that is impossible, it reactivates the agent, so that the service restarts on its data.
    pub(super) fn move_late_data(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        let planned =
            self.stranded(context).find_map(|(service, replica)| plan(context, service, replica));
        Ok(match planned {
            None => None,
            Some(Ok(transfer)) => {
                Some(self.to(self.stage, vec![context.start_transfers(vec![transfer])?.1]))
            }
            Some(Err(cause)) => {
                let cause = format!(
                    "cannot move the data that a container wrote while it stopped: {cause}"
                );
                Some(Move {
                    actions: self.cancel(context)?,
                    next: Next::End(Verdict::Failed(cause.into())),
                })
            }
        })
    }
}

/// Plans the move of a replica's volume. Returns `None` if that is running, or cannot be planned yet.
fn plan(
    Context { state, view, .. }: Context<'_>,
    service: &Service,
    replica: Replica,
) -> Option<Result<Transfer, String>> {
    // The replica must have stopped. So must its empty successor, which may occupy the only suitable host.
    if service
        .instances
        .values()
        .any(|it| it.replica.is_some_and(|own| own.number == replica.number))
    {
        return None;
    }
    let all = units(state, view.cluster);
    let (unit, part) = all
        .iter()
        .find_map(|unit| Some((unit, unit.parts.iter().find(|it| it.id == Some(replica.id))?)))?;
    if transfer_of(state, unit).is_some() {
        return None;
    }
    let latest = state.platform.backups.transfers.values().rfind(|it| it.includes(&part.labels));
    Some(match latest.map(|it| &it.phase) {
        Some(Phase::Failed(cause)) => Err(cause.to_string()),
        _ => plan_move(state, view, &all, unit),
    })
}
