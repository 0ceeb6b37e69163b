//! Defers the commit of status updates and acknowledgements that no message depends on yet, so that they share a later one.
//!
//! See `docs/internals/decisions/agents.md#deferred-commits`.

use std::time::{Duration, Instant};

use crate::decide::Effect;
use crate::state::event::Event;

/// How long events wait for others, with which they share a commit.
const DELAY: Duration = Duration::from_millis(10);

/// The events that are applied but not submitted to the checkpoint, and the effects that wait for them.
#[derive(Debug, Default)]
pub struct Deferral {
    events: Vec<Event>,
    effects: Vec<Effect>,
    due: Option<Instant>,
}

impl Deferral {
    /// Returns when the deferred events are committed by themselves, if there are any.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Adds the output of a transition. Returns the events to submit now, and the effects to execute once all submitted
    /// events are durable.
    pub fn add(
        &mut self,
        now: Instant,
        events: Vec<Event>,
        effects: Vec<Effect>,
    ) -> (Vec<Event>, Vec<Effect>) {
        let due = self.due.take().unwrap_or(now + DELAY);
        let can_wait = now < due
            && events.iter().all(is_deferrable)
            && effects.iter().all(|effect| is_observation(effect) || is_cleanup(effect));
        self.events.extend(events);
        if can_wait && !self.events.is_empty() {
            let (observations, cleanups): (Vec<_>, Vec<_>) =
                effects.into_iter().partition(is_observation);
            self.effects.extend(cleanups);
            self.due = Some(due);
            return (Vec::new(), observations);
        }
        self.effects.extend(effects);
        (std::mem::take(&mut self.events), std::mem::take(&mut self.effects))
    }
}

/// Returns whether an agent that has lost this event records it again: from the container's runtime directory, or when
/// the master repeats its message.
fn is_deferrable(event: &Event) -> bool {
    matches!(
        event,
        Event::UpdateStored { .. } | Event::UpdateAcknowledged { .. } | Event::ExecutorEnded { .. }
    )
}

/// Returns whether an effect only watches a running container, as recovery does whatever the checkpoint says of its task.
fn is_observation(effect: &Effect) -> bool {
    matches!(effect, Effect::Await(..) | Effect::WatchSlot(..))
}

/// Returns whether an effect is not urgent. This one deletes the exit record, so it must still follow the commit.
fn is_cleanup(effect: &Effect) -> bool {
    matches!(effect, Effect::Discard { with_sandbox: false, .. })
}
