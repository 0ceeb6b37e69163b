//! Ends a drain's wait for a framework that has not accepted its inverse offer.

use crate::commands::draft::Draft;
use crate::events::agent::consent::{DrainConsentResolved, Resolution};
use crate::model::maintenance::Consent;
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId};
use crate::types::time::Time;

/// How long a drain waits for a framework's first response, connected or not. An election restarts it.
pub const CONSENT_TIMEOUT_MS: u64 = 60_000;

/// Records the end of each wait that is over.
pub(super) fn review_consents(draft: &mut Draft<'_>) {
    let (state, now) = (draft.state(), draft.context().now);
    let resolve = |(key, consent): (&(AgentId, FrameworkId), &Consent)| {
        let resolution = resolution(state, *key, *consent, now)?;
        Some(DrainConsentResolved { agent: key.0, framework: key.1, resolution })
    };
    let resolved: Vec<_> = state.maintenance.consents.iter().filter_map(resolve).collect();
    for event in resolved {
        draft.record(event);
    }
}

fn resolution(
    state: &State,
    (agent, framework): (AgentId, FrameworkId),
    consent: Consent,
    now: Time,
) -> Option<Resolution> {
    let deadline = state.agents.get(&agent)?.drain.as_ref()?.deadline();
    let asked_at = consent.asked_at.max(state.cluster.elected_at);
    if state.active_tasks_on(agent, framework).next().is_none() {
        Some(Resolution::Vacated)
    } else if deadline.is_some_and(|deadline| deadline <= now) || state.is_in_maintenance(agent) {
        Some(Resolution::Overridden)
    } else {
        let is_late = asked_at.after_ms(CONSENT_TIMEOUT_MS) <= now;
        (is_late && consent.refused_at.is_none()).then_some(Resolution::Unanswered)
    }
}
