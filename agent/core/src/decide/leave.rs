//! Shuts the agent down permanently, after terminating its containers.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::agents::{Refused, Unregister, from_agent};

use super::live::{Departure, Unregistration};
use super::{Effect, StopReason, Timer, Transition};
use crate::state::event::Event;

/// How long an agent that leaves waits for a master to take note.
const FAREWELL_LIMIT: Duration = Duration::from_secs(15);
/// Longest grace of its executors.
pub(super) const LEAVING_GRACE_MAX: Duration = Duration::from_secs(300);
/// How long it cleans up after its last executor. A plugin of a network may take a minute.
const CLEANING_LIMIT: Duration = Duration::from_secs(120);

impl Transition<'_> {
    /// The operator wants the agent gone (SIGUSR1): it unregisters, and ends with its last container.
    pub(super) fn unregister(&mut self) {
        if self.live.leaving.is_some() {
            return;
        }
        // One that never registered has nobody to tell.
        let is_registered = self.state.identity.is_some();
        let farewell = if is_registered { Unregistration::Owed } else { Unregistration::Needless };
        self.live.timers.set(self.now + FAREWELL_LIMIT, Timer::Farewell);
        self.leave(StopReason::Left, farewell);
    }

    /// The master will not have this agent. To one that unregisters, this says that it is unknown by
    /// now: the answer to its farewell was lost with another leader.
    pub(super) fn refused(&mut self, refused: &Refused) {
        let end = if refused.gone {
            StopReason::Gone
        } else {
            StopReason::Removed(refused.reason.clone())
        };
        match &mut self.live.leaving {
            _ if !refused.shutdown => {}
            Some(leaving) => {
                if refused.gone {
                    leaving.end = end;
                }
                self.farewell(Unregistration::Taken);
            }
            None => self.leave(end, Unregistration::Needless),
        }
    }

    fn leave(&mut self, end: StopReason, farewell: Unregistration) {
        tracing::warn!(?end, "agent is shutting down; killing its tasks");
        self.live.leaving = Some(Departure { end, farewell });
        self.say_farewell();
        let frameworks: Vec<String> = self.state.frameworks.keys().cloned().collect();
        for framework in frameworks {
            self.end_framework(&framework, 0);
        }
        self.end_standalone();
        self.leave_when_empty();
    }

    /// Unregisters, if that is owed: to every leader that the agent meets until one has answered.
    pub(super) fn say_farewell(&mut self) {
        let leaving = self.live.leaving.as_ref();
        if leaving.is_some_and(|leaving| leaving.farewell == Unregistration::Owed) {
            self.send(from_agent::Message::Unregister(Unregister {}));
        }
    }

    /// The farewell is over, one way or the other.
    pub(super) fn farewell(&mut self, farewell: Unregistration) {
        let owed = self.live.leaving.as_mut().filter(|it| it.farewell == Unregistration::Owed);
        if let Some(leaving) = owed {
            leaving.farewell = farewell;
            self.leave_when_empty();
        }
    }

    /// Ends an agent on its way out once nothing is left of its containers but sandboxes.
    pub(super) fn leave_when_empty(&mut self) {
        let Some(leaving) = self.live.leaving.clone() else { return };
        let have_ended = self.state.executors.values().all(|executor| executor.has_ended);
        if !have_ended || leaving.farewell == Unregistration::Owed {
            return;
        }
        if self.remains().is_empty() {
            self.stop(leaving);
        } else {
            // the first of these to be due counts
            self.live.timers.set(self.now + CLEANING_LIMIT, Timer::Leave);
        }
    }

    /// Containers of clients that have not ended, and those of which more than a sandbox is left.
    fn remains(&self) -> BTreeSet<&String> {
        let ended = self.live.cleaning.keys().chain(self.live.leftovers.keys());
        self.running_guests().chain(ended).collect()
    }

    /// Nothing is waited for any longer.
    pub(super) fn leave_behind(&mut self) {
        let Some(leaving) = self.live.leaving.clone() else { return };
        tracing::warn!(containers = ?self.remains(), "agent is exiting before these containers were cleaned up");
        self.stop(leaving);
    }

    fn stop(&mut self, leaving: Departure) {
        match leaving.end {
            // whatever starts the agent again, the machine stays out until somebody clears the directory
            StopReason::Gone => self.record(Event::Gone),
            // who is not wanted under its id, and has ended all it ran, may come back under another: on a
            // machine that is in service again nobody has to clear the work directory first
            StopReason::Removed(_) => self.record(Event::Unregistered),
            StopReason::Left if leaving.farewell == Unregistration::Taken => {
                self.record(Event::Unregistered);
            }
            StopReason::Left => {}
        }
        self.effect(Effect::Stop(leaving.end));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use futures::channel::oneshot;
    use protocol::agents::{Resources, Unregistered, Welcome, to_agent};

    use super::*;
    use crate::decide::Input;
    use crate::decide::live::LiveState;
    use crate::decide::tests::{null_outlet, settings};
    use crate::state::State;

    fn welcome() -> Input {
        let (agent_id, cluster_id) = ("a".to_owned(), "c".to_owned());
        let welcome = Welcome { cluster_id, agent_id, term: 1, ..Welcome::default() };
        let (outbound, (reply, _)) = (null_outlet(), oneshot::channel());
        Input::Welcomed { welcome, outbound, reply }
    }

    fn unregistered() -> Input {
        Input::Directive(Box::new(to_agent::Message::Unregistered(Unregistered {})))
    }

    fn refused() -> Input {
        refused_for(false)
    }

    fn refused_for(gone: bool) -> Input {
        let refused = Refused { reason: "no".to_owned(), shutdown: true, gone };
        Input::Directive(Box::new(to_agent::Message::Refused(refused)))
    }

    /// How often the agent says farewell, how it ends, and whether it still knows who it is.
    fn check(inputs: Vec<Input>, farewells: usize, end: Option<&StopReason>, is_known: bool) {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut turn = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        for input in inputs {
            turn.take(input);
        }
        let (mut said, mut stops) = (0, Vec::new());
        for effect in turn.effects {
            match effect {
                Effect::Send(message) => {
                    said += usize::from(matches!(*message, from_agent::Message::Unregister(_)));
                }
                Effect::Stop(end) => stops.push(end),
                _ => {}
            }
        }
        assert_eq!((said, stops.first()), (farewells, end));
        assert_eq!(state.identity.is_some(), is_known);
        assert_eq!(state.is_gone, end == Some(&StopReason::Gone));
    }

    #[test]
    fn an_agent_leaves_when_its_farewell_was_taken() {
        let left = Some(&StopReason::Left);
        check(vec![welcome(), Input::Unregister], 1, None, true);
        check(vec![welcome(), Input::Unregister, Input::Unregister], 1, None, true);
        check(vec![welcome(), Input::Unregister, unregistered()], 1, left, false);
        check(vec![welcome(), Input::Unregister, refused()], 1, left, false);
    }

    #[test]
    fn what_frameworks_have_stored_outlives_the_agents_id() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut turn = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        let total = vec![protocol::v1::Resource::scalar("disk", 64.0)];
        let resources = Resources { index: 1, total: total.clone(), destroyed: Vec::new() };
        let resources = Input::Directive(Box::new(to_agent::Message::Resources(resources)));
        for (input, told) in [(welcome(), 0), (resources, 0), (refused(), 1)] {
            turn.take(input);
            turn.effects.clear();
            turn.take(Input::Greeting { reply: oneshot::channel().0 });
            let greeting = turn.effects.drain(..).find_map(|effect| match effect {
                Effect::Greet(_, hello) => Some(hello.checkpointed_resources),
                _ => None,
            });
            assert_eq!(greeting.as_deref(), Some(&total[..told]), "the master knows the others");
        }
    }

    #[test]
    fn a_new_leader_hears_the_farewell_again() {
        let again = vec![welcome(), Input::Unregister, Input::Disconnected, welcome()];
        check(again, 2, None, true);
    }

    #[test]
    fn nobody_is_waited_for_without_end() {
        let late = vec![welcome(), Input::Unregister, Input::Due(Timer::Farewell)];
        check(late, 1, Some(&StopReason::Left), true);
        check(vec![Input::Unregister], 0, Some(&StopReason::Left), false);
    }

    #[test]
    fn an_agent_does_not_clean_up_without_end() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        live.cleaning.insert("c".to_owned(), Vec::new());
        let now = Instant::now();
        let mut turn = Transition::new(&mut state, &mut live, &settings, now, 0.0);
        turn.take(Input::Unregister);
        assert!(turn.effects.is_empty(), "it still cleans up");
        while let Some(timer) = turn.live.timers.take_due(now + CLEANING_LIMIT) {
            turn.take(Input::Due(timer));
        }
        assert!(matches!(turn.effects[..], [Effect::Stop(StopReason::Left)]));
    }

    #[test]
    fn an_agent_that_is_not_wanted_ends_without_farewell() {
        let removed = StopReason::Removed("no".to_owned());
        check(vec![welcome(), refused()], 0, Some(&removed), false);
    }

    /// semantics 228
    #[test]
    fn an_agent_that_is_marked_gone_stays_it() {
        let gone = Some(&StopReason::Gone);
        check(vec![welcome(), refused_for(true)], 0, gone, true);
        check(vec![welcome(), Input::Unregister, refused_for(true)], 1, gone, true);
    }
}
