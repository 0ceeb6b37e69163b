//! A decision in progress. Each recorded event is applied to the working state immediately.

use std::sync::Arc;

use crate::events::Event;
use crate::model::context::Context;
use crate::model::effect::{Directive, Effect, FrameworkMessage};
use crate::model::state::State;
use crate::types::id::{AgentId, EventNumber, FrameworkId};
use crate::types::rejection::Rejection;

/// Collects a command's events. Later steps of a decision see the effects of earlier events.
///
/// A rejected command must not have recorded any event, so validation comes first.
#[derive(Debug)]
pub struct Draft<'a> {
    state: &'a mut State,
    context: &'a Context,
    events: Vec<Event>,
    effects: Vec<Effect>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(state: &'a mut State, context: &'a Context) -> Self {
        Self { state, context, events: Vec::new(), effects: Vec::new() }
    }

    /// Returns the working state, with all recorded events applied.
    pub fn state(&self) -> &State {
        self.state
    }

    /// Returns the decision's external inputs.
    pub fn context(&self) -> &'a Context {
        self.context
    }

    /// Records an event and applies it to the working state.
    pub fn record(&mut self, event: impl Into<Event>) {
        #[cfg(not(any(test, feature = "testing")))]
        self.push_event(event.into());
        #[cfg(any(test, feature = "testing"))]
        for event in crate::mutation::recorded(self.state, event.into()) {
            self.push_event(event);
        }
    }

    /// Runs a step that may fail after recording events, and undoes the step if it does.
    pub(crate) fn atomically<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        let (state, events, effects) = (self.state.clone(), self.events.len(), self.effects.len());
        let result = step(self);
        if result.is_err() {
            *self.state = state;
            self.events.truncate(events);
            self.effects.truncate(effects);
        }
        result
    }

    fn push_event(&mut self, event: Event) {
        let level = self.state.cluster.feature_level;
        assert!(
            event.feature_level() <= level,
            "{} recorded at feature level {level}",
            event.name()
        );
        crate::events::apply(self.state, self.context.now, &event, &mut self.effects);
        self.events.push(event);
    }

    /// Sends a message that has no event, such as a response about the current state.
    pub fn say(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Sends a message about the current state to a framework, if it is connected.
    pub fn tell(&mut self, framework: FrameworkId, message: FrameworkMessage) {
        self.state.send(framework, message, &mut self.effects);
    }

    /// Sends a directive that follows from the current state to an agent, if it is connected.
    pub fn direct(&mut self, agent: AgentId, directive: Directive) {
        self.state.direct(agent, directive, &mut self.effects);
    }

    /// Returns the number of recorded events.
    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    pub(crate) fn finish(self, reply: Reply) -> Decision {
        Decision { events: self.events, effects: self.effects, reply }
    }
}

/// The result of a command. The events have been applied to the working state. The effects and the reply may be sent
/// only after these and all earlier events are committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The recorded events; may be empty.
    pub events: Vec<Event>,
    /// The messages to send.
    pub effects: Vec<Effect>,
    /// The reply to the caller.
    pub reply: Reply,
}

/// The reply to a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Reply {
    /// The command succeeded.
    #[default]
    Done,
    /// The command filled a journal entry and must be repeated to finish.
    Unfinished,
    /// The framework is subscribed under this number and wire id.
    Subscribed(FrameworkId, Arc<str>),
    /// The agent is registered under this number.
    Registered(AgentId),
    /// The operation was sent to the agent in the directive with this number.
    Converted(AgentId, EventNumber),
}

/// Validates a command, then records its events.
pub(crate) trait Decide {
    /// Records the command's events in `draft`.
    ///
    /// # Errors
    /// Returns the rejection, in which case no event has been recorded.
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection>;
}
