//! Chooses the agent that would take over a unit, by the rules of a move.

use std::sync::Arc;

use platform_state::backups::{Phase, Source, Transfer};
use statemachine::AgentId;

use super::backup::latest;
use super::protected::Protected;
use crate::host::View;
use crate::model::State;
use crate::placement::Requirement;
use crate::volumes::matching::{Pairs, newest};
use crate::volumes::targets::choose_target;
use crate::volumes::units::{Part, Unit};

/// Lists the volumes of a unit. Only its backup describes those of a removed agent.
fn volumes(state: &State, units: &[Unit], unit: &Unit) -> Pairs {
    if unit.agent().is_some() {
        let volumes = unit.parts.iter().flat_map(Part::volumes);
        return volumes.map(|volume| (volume.clone(), volume.id().into())).collect();
    }
    let parts: Vec<&Part> = unit.parts.iter().collect();
    let saved = newest(units, &parts, latest(state, &parts).as_slice());
    saved.into_iter().flat_map(|(_, pairs)| pairs).collect()
}

/// Chooses a successor for `own` among the candidates. It has capacity for the units of the same holder that precede `own`
/// in `all` too, because those fail together.
pub fn choose_successor(
    (state, view): (&State, View<'_>),
    (units, all): (&[Unit], &[Protected<'_>]),
    (own, holder): (&Protected<'_>, AgentId),
    is_candidate: impl Fn(AgentId) -> bool,
) -> Result<AgentId, String> {
    let transfer = |unit: &Unit, phase: Phase| Transfer {
        at: view.now,
        source: Source::Agent(holder),
        volumes: volumes(state, units, unit),
        phase,
    };
    let mut assumed = state.clone();
    let earlier = all.iter().take_while(|other| !std::ptr::eq(other.unit, own.unit));
    for (number, other) in (0..u64::MAX).rev().zip(earlier) {
        let is_moving = state.platform.backups.active().any(|(_, known)| other.is_in(known));
        let lease = other.leases(state).find(|lease| lease.holder == holder && !is_moving);
        if let Some(successor) = lease.and_then(|lease| lease.successor) {
            let arrival = Arc::new(transfer(other.unit, Phase::Copying(successor)));
            assumed.platform.backups.transfers.insert(number, arrival);
        }
    }
    let requirements: Vec<Requirement> =
        own.unit.users.values().flat_map(|spec| Requirement::of(spec)).collect();
    let candidates = view.cluster.agents.iter().filter(|(id, agent)| {
        **id != holder && is_candidate(**id) && requirements.iter().all(|it| it.is_met(agent))
    });
    let mut cluster = view.cluster.clone();
    cluster.agents = candidates.map(|(id, agent)| (*id, Arc::clone(agent))).collect();
    let view = View { cluster: &cluster, ..view };
    choose_target(&assumed, view, units, &transfer(own.unit, Phase::Waiting))
}
