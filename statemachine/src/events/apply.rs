//! The trait that each event kind implements.

use crate::model::effect::Effect;
use crate::model::state::State;
use crate::types::time::Time;

/// Applies one kind of event.
pub(crate) trait Apply {
    /// Updates `state`. Cannot fail, because a committed event is a fact.
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>);
}
