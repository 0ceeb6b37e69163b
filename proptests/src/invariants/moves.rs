//! A service restores its spread one stateless instance at a time, and loses no capacity by that.

use scheduler_core::model::{Scale, StopCause};
use scheduler_core::{Event, State};
use task_preparation::replica::Contents;

use super::{Violation, require};

/// Returns what the replica with this id really has outside its volumes.
pub fn contents_of(replica: &str) -> Contents {
    match replica.bytes().fold(0, u8::wrapping_add) % 4 {
        0 => Contents::Files,
        1 => Contents::Listener,
        _ => Contents::Empty,
    }
}

/// Checks an event against the scheduler's state before it, and the cluster's states around its entry.
pub(super) fn event(
    state: &State,
    clusters: [&statemachine::State; 2],
    event: &Event,
) -> Result<(), Violation> {
    let Some(service) = event.service().and_then(|id| state.services.get(id)) else {
        return Ok(());
    };
    let Scale::Count(count) = service.current.scale else { return Ok(()) };
    let serving = service.instances.values().filter(|instance| instance.accepts_traffic()).count();
    let (moving, detail) =
        (state.moves.get(&service.id), || format!("{event:?} with {serving} of {count} serving"));
    match event {
        Event::MoveStarted { instance, .. } => {
            // No simulated replica has a route, which would let a listener move.
            let replica = service.instances.get(instance).and_then(|moved| moved.replica);
            let has_data = replica
                .is_some_and(|own| contents_of(&own.id.to_string()) != Contents::Empty)
                || service.current.spec.template.has_group_volumes()
                || service
                    .instances
                    .values()
                    .any(|instance| instance.reservation.is_some() || instance.may_have_data());
            require(!has_data, "only stateless instances move", detail)?;
            require(
                moving.is_none() && service.instances.len() == serving,
                "one instance moves at a time",
                detail,
            )
        }
        Event::InstanceWithdrawn { instance, stopping, .. }
            if stopping.cause == StopCause::Evacuated
                && moving.is_some_and(|known| known.instance == *instance) =>
        {
            let is_drained = service.instances.get(instance).is_some_and(|leaving| {
                clusters.iter().any(|cluster| {
                    cluster.agents.get(&leaving.agent).is_none_or(|agent| agent.drain.is_some())
                })
            });
            require(
                is_drained || serving > count as usize,
                "a move keeps the full capacity",
                detail,
            )
        }
        _ => Ok(()),
    }
}
