//! Finds the planned stops that have waited long for their member set.

use platform_state::conditions::Code;
use scheduler_core::members::may_belong;
use scheduler_core::model::Service;
use scheduler_core::services::status;
use scheduler_core::waits::Wait;
use scheduler_core::{State, View};

use super::findings::Findings;

/// How long a member may take to start and catch up before the wait for it is a problem.
pub(super) const WAIT_MS: u64 = 120_000;

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    let has_transfers = state.platform.backups.active().next().is_some();
    let may_stop = |service: &Service| {
        let agents = service.instances.values().map(|instance| instance.agent);
        has_transfers
            || service.is_removed
            || service.rollout.is_some()
            || service.failed_update.is_some()
            || agents.filter_map(|id| view.cluster.agents.get(&id)).any(|it| it.is_draining())
    };
    for service in state.services.values().filter(|own| may_belong(own) && may_stop(own)) {
        if let Some(turn) = status(state, view, service).turn
            && findings.has_passed(turn.since.after_ms(WAIT_MS), view.now)
        {
            let cause = Wait::Turn(turn).to_string();
            findings.add(Code::STOP_BLOCKED.of(service.id.as_str(), &cause));
        }
    }
}
