//! Released names and forms of public items.

use crate::commands::Command;
use crate::commands::draft::Decision;
use crate::model::context::Context;
use crate::model::settings::LeaderSettings;
use crate::model::state::State;
use crate::types::rejection::Rejection;

/// Former name of [`AllocatorState`](crate::allocator::AllocatorState).
#[deprecated(note = "renamed to `AllocatorState`")]
pub type Book = crate::model::allocation::state::AllocatorState;

/// The settings that release 0.2.0 added to [`Settings`](crate::Settings). Later ones are only in [`LeaderSettings`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraSettings {
    /// See [`LeaderSettings::agent_ping_timeout_ms`].
    pub agent_ping_timeout_ms: Option<u64>,
}

/// Calls [`LeaderSettings::decide`] with the context's settings, and the defaults of all others.
pub fn decide(
    state: &mut State,
    context: &Context,
    command: &Command,
) -> Result<Decision, Rejection> {
    decide_with(state, context, ExtraSettings::default(), command)
}

/// Calls [`LeaderSettings::decide`] with the context's settings and `extra`, and the defaults of all others.
pub fn decide_with(
    state: &mut State,
    context: &Context,
    extra: ExtraSettings,
    command: &Command,
) -> Result<Decision, Rejection> {
    let mut settings = LeaderSettings::from(context.settings.clone());
    settings.agent_ping_timeout_ms = extra.agent_ping_timeout_ms;
    settings.decide(state, context.now, context.seed, context.principal.clone(), command)
}
