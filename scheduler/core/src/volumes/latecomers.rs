//! Keeps a service from starting on volumes that an operation is about to move or replace, unless its plan stops that service.

use super::users::group_records;
use crate::model::operations::{DrainStage, Operation, RestoreStage, Work};
use crate::model::{Path, State, Workload};
use crate::template::Template;

/// Returns the numbers of the transfers for which an operation stops services.
fn transfers(operation: &Operation) -> &[u64] {
    match &operation.work {
        Work::Drain(drain) => match &drain.stage {
            DrainStage::Moving(number) => std::slice::from_ref(number),
            DrainStage::Starting | DrainStage::Recovering | DrainStage::Draining => &[],
        },
        Work::Restore(restore) => match &restore.stage {
            RestoreStage::Started(numbers) => numbers,
            RestoreStage::Planned(_) => &[],
        },
        // The services of a copy have no instances until its volumes are filled.
        Work::Copy(_) | Work::Backup(_) | Work::Removal(_) | Work::Retirement(_) => &[],
    }
}

/// Returns whether a running operation would stop a new instance of a service, although its plan does not name that service.
pub(crate) fn is_latecomer(state: &State, service: &Path, template: &Template) -> bool {
    state.operations.running.values().any(|operation| {
        let all = &state.platform.backups.transfers;
        let own = transfers(operation).iter().filter_map(|number| all.get(number));
        let is_affected = own.filter(|transfer| transfer.phase.is_active()).any(|transfer| {
            let mut shared = group_records(state, template).filter_map(|it| it.labels.as_ref());
            transfer.volumes.iter().any(|(volume, _)| *volume.owner == *service.as_str())
                || shared.any(|labels| transfer.includes(labels))
        });
        let named = Some(Workload::Service(service.clone()));
        is_affected && !operation.plan.effects.iter().any(|effect| effect.workload() == named)
    })
}
