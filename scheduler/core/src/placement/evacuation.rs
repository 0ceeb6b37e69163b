//! Finds the drain or the maintenance that the tasks of an agent leave for.

use statemachine::AgentId;
use statemachine::cluster::FeatureLevel;

use super::demand::maintenance_period;
use crate::host::View;
use crate::model::Evacuation;

/// Returns the cause to record with the stop of a task that must leave its agent.
pub(crate) fn evacuation_of(view: View<'_>, agent: AgentId) -> Option<Evacuation> {
    if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
        return None;
    }
    let drain = view.cluster.agents.get(&agent).and_then(|agent| agent.drain.as_ref());
    drain.map(|drain| Evacuation::Drain(drain.started_at)).or_else(|| {
        let period = maintenance_period(view, agent)?;
        period.contains(&view.now).then_some(Evacuation::Maintenance)
    })
}
