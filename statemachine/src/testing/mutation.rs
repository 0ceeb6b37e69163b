//! Hooks for mutation tests, which inject bugs into decisions and applied events. Compiled only with the
//! `testing` feature.

use std::cell::Cell;

use crate::{Effect, Event, State};

/// An injected bug.
#[derive(Clone, Copy, Debug)]
pub struct Mutation {
    /// Returns the events that a decision records in place of the given one.
    pub record: fn(&State, Event) -> Vec<Event>,
    /// Modifies the state and the effects after an event has been applied.
    pub fold: fn(&State, &Event, &mut State, &mut Vec<Effect>),
}

impl Default for Mutation {
    fn default() -> Self {
        Self { record: |_, event| vec![event], fold: |_, _, _, _| {} }
    }
}

thread_local! {
    static PLANTED: Cell<Option<Mutation>> = const { Cell::new(None) };
}

/// Injects a bug into all later decisions and applied events of this thread, or removes it.
pub fn plant(mutation: Option<Mutation>) {
    PLANTED.set(mutation);
}

pub(crate) fn recorded(state: &State, event: Event) -> Vec<Event> {
    match PLANTED.get() {
        Some(mutation) => (mutation.record)(state, event),
        None => vec![event],
    }
}

/// Applies an event, followed by the injected bug.
pub(crate) fn applied(
    event: &Event,
    state: &mut State,
    effects: &mut Vec<Effect>,
    fold: impl FnOnce(&mut State, &mut Vec<Effect>),
) {
    let Some(mutation) = PLANTED.get() else { return fold(state, effects) };
    let (before, mut own) = (state.clone(), Vec::new());
    fold(state, &mut own);
    (mutation.fold)(&before, event, state, &mut own);
    effects.append(&mut own);
}

#[cfg(test)]
mod tests {
    use super::super::World;
    use super::*;

    #[test]
    fn an_injected_bug_is_active_until_it_is_removed() {
        let offered = || {
            let mut world = World::new();
            world.agent("cpus:4;mem:64");
            let framework = world.framework(&["*"]);
            world.allocate();
            (world.offers(framework).len(), world.sent().is_empty())
        };
        plant(Some(Mutation {
            record: |_, event| match event {
                Event::OffersMade(_) => Vec::new(),
                event => vec![event],
            },
            fold: |_, _, _, effects| effects.clear(),
        }));
        assert_eq!(offered(), (0, true));
        plant(None);
        assert_eq!(offered(), (1, false));
    }
}
