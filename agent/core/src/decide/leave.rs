//! Shuts the agent down permanently, after terminating its containers.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_model::exit::{Exit, KillReason};
use agent_model::keys::ExecutorKey;
use protocol::agents::{Refused, Unregister, from_agent};
use protocol::v1;

use super::grace::duration;
use super::live::{Departure, Termination, Unregistration};
use super::{Effect, StopReason, Timer, Transition};
use crate::state::Executor;
use crate::state::event::Event;

/// How long an agent waits for the master to confirm its unregistration.
const UNREGISTRATION_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum shutdown grace period of its executors.
const LEAVING_GRACE_MAX: Duration = Duration::from_secs(300);
/// How long it waits for cleanup after its last executor. A network plugin may take a minute.
const CLEANING_LIMIT: Duration = Duration::from_secs(120);

impl Transition<'_> {
    /// Returns the grace period between SHUTDOWN and the kill. It is capped while the agent drains or unregisters.
    pub(super) fn shutdown_grace(&self, executor: &Executor) -> Duration {
        let own = executor.info.shutdown_grace_period.as_ref();
        let own = own.copied().map_or(self.settings.shutdown_grace, duration);
        let drain = self.live.draining.config.as_ref();
        let max = drain.and_then(|config| config.max_grace_period).map(duration);
        let max = max.or(self.live.leaving.is_some().then_some(LEAVING_GRACE_MAX));
        max.map_or(own, |max| own.min(max))
    }

    /// Unregisters the agent (SIGUSR1). It exits after its last container.
    pub(super) fn unregister(&mut self) {
        if self.live.leaving.is_some() {
            return;
        }
        // An agent that never registered has no master to notify.
        let is_registered = self.state.identity.is_some();
        let unregistration =
            if is_registered { Unregistration::Pending } else { Unregistration::NotNeeded };
        self.leave(StopReason::Left, unregistration);
    }

    /// Sends the first unregistration, unless an external volume is still in use. The masters then report the tasks as
    /// lost, and their successors would become second writers.
    fn announce_departure(&mut self) {
        if self.live.leaving.as_ref().is_none_or(|it| it.is_announced) {
            return;
        }
        let has_external = |container: &v1::ContainerInfo| {
            container
                .volumes
                .iter()
                .filter_map(|it| it.source.as_ref())
                .any(|it| it.docker_volume.is_some())
        };
        let tasks = self.state.tasks.values().filter(|it| !it.is_terminal());
        let mut containers = tasks.filter_map(|it| it.info.as_ref()?.container.as_ref());
        if !containers.any(has_external)
            && let Some(leaving) = &mut self.live.leaving
        {
            leaving.is_announced = true;
            self.live.timers.set(self.now + UNREGISTRATION_TIMEOUT, Timer::UnregistrationTimeout);
            self.send_unregistration();
        }
    }

    /// Handles a rejection by the master. If the agent is unregistering, it means that an earlier leader already
    /// removed the agent and the confirmation was lost.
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
                self.unregistration(Unregistration::Confirmed);
            }
            None => self.leave(end, Unregistration::NotNeeded),
        }
    }

    fn leave(&mut self, end: StopReason, unregistration: Unregistration) {
        tracing::warn!(?end, "agent is shutting down; killing its tasks");
        self.live.leaving = Some(Departure { end, unregistration, is_announced: false });
        self.announce_departure();
        let executors: Vec<ExecutorKey> = self.state.executors.keys().cloned().collect();
        // Without a confirmation the agent keeps its id, and delivers the updates after its next start.
        if unregistration == Unregistration::Pending && !crate::planted("LeavingDiscardsUpdates") {
            for executor in &executors {
                let executor = executor.clone();
                self.record(Event::ExecutorShutDown { executor, directive_index: 0 });
            }
        } else {
            self.discard_all_tasks();
        }
        for executor in &executors {
            self.end(executor);
        }
        self.end_standalone();
        self.leave_when_empty();
    }

    fn discard_all_tasks(&mut self) {
        let frameworks: Vec<String> = self.state.frameworks.keys().cloned().collect();
        for framework in frameworks {
            self.discard_tasks(&framework, 0);
        }
    }

    /// Returns the termination of a task whose container the agent killed in order to leave.
    pub(super) fn departure(&self, key: &ExecutorKey, exit: &Exit) -> Option<Termination> {
        let executor = self.live.leaving.as_ref().and(self.state.executors.get(key))?;
        let is_killed = exit.killed == Some(KillReason::Ordered)
            || exit.status.is_none()
            || executor.is_custom();
        is_killed.then(|| Termination {
            state: v1::TaskState::TaskLost,
            reason: v1::task_status::Reason::AgentRemoved,
            message: "Agent was leaving the cluster".to_owned(),
            limitation: None,
        })
    }

    /// Sends a pending unregistration. It is resent to each new leader until one confirms it.
    pub(super) fn send_unregistration(&mut self) {
        let leaving = self.live.leaving.as_ref().filter(|it| it.is_announced);
        if leaving.is_none_or(|leaving| leaving.unregistration != Unregistration::Pending) {
            return;
        }
        // The master reports a task as lost unless it has received the task's terminal state.
        let terminal = self.state.tasks.iter().filter(|(_, task)| task.is_terminal());
        for task in terminal.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.send_oldest(&task);
        }
        self.send(from_agent::Message::Unregister(Unregister {}));
    }

    /// Completes a pending unregistration with this outcome.
    pub(super) fn unregistration(&mut self, unregistration: Unregistration) {
        let pending =
            self.live.leaving.as_mut().filter(|it| it.unregistration == Unregistration::Pending);
        if let Some(leaving) = pending {
            leaving.unregistration = unregistration;
            if unregistration == Unregistration::Confirmed {
                self.discard_all_tasks();
            }
            self.leave_when_empty();
        }
    }

    /// Stops a departing agent once only the sandboxes of its containers remain.
    pub(super) fn leave_when_empty(&mut self) {
        self.announce_departure();
        let Some(leaving) = self.live.leaving.clone() else { return };
        self.close_idle_slots(|_| true);
        let have_ended = self.state.executors.values().all(|executor| executor.has_ended);
        if !have_ended || leaving.unregistration == Unregistration::Pending {
            return;
        }
        if self.remains().is_empty() {
            self.stop(leaving);
        } else {
            // The earliest of these timers applies.
            self.live.timers.set(self.now + CLEANING_LIMIT, Timer::Leave);
        }
    }

    /// Returns the running client containers and the containers whose cleanup is incomplete.
    fn remains(&self) -> BTreeSet<&String> {
        let ended = self.live.cleaning.keys().chain(self.live.removing.keys());
        self.running_client_containers().chain(ended).collect()
    }

    /// Stops the agent without waiting for the remaining cleanup.
    pub(super) fn force_stop(&mut self) {
        let Some(leaving) = self.live.leaving.clone() else { return };
        tracing::warn!(containers = ?self.remains(), "agent is exiting before these containers were cleaned up");
        self.stop(leaving);
    }

    fn stop(&mut self, leaving: Departure) {
        match leaving.end {
            // The agent stays out across restarts until an operator clears the work directory.
            StopReason::Gone => self.record(Event::Gone),
            // A removed agent that has terminated all its tasks may register under a new id, so a host can return to
            // service without clearing the work directory.
            StopReason::Removed(_) => self.record(Event::Unregistered),
            StopReason::Left if leaving.unregistration == Unregistration::Confirmed => {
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

    /// Checks the number of Unregister messages, the stop reason, and whether the agent keeps its identity.
    fn check(
        inputs: Vec<Input>,
        unregistrations: usize,
        end: Option<&StopReason>,
        has_identity: bool,
    ) {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        for input in inputs {
            transition.take(input);
        }
        let (mut sent, mut stops) = (0, Vec::new());
        for effect in transition.effects {
            match effect {
                Effect::Send(message) => {
                    sent += usize::from(matches!(*message, from_agent::Message::Unregister(_)));
                }
                Effect::Stop(end) => stops.push(end),
                _ => {}
            }
        }
        assert_eq!((sent, stops.first()), (unregistrations, end));
        assert_eq!(state.identity.is_some(), has_identity);
        assert_eq!(state.is_gone, end == Some(&StopReason::Gone));
    }

    #[test]
    fn agent_stops_once_unregistration_is_confirmed() {
        let left = Some(&StopReason::Left);
        check(vec![welcome(), Input::Unregister], 1, None, true);
        check(vec![welcome(), Input::Unregister, Input::Unregister], 1, None, true);
        check(vec![welcome(), Input::Unregister, unregistered()], 1, left, false);
        check(vec![welcome(), Input::Unregister, refused()], 1, left, false);
    }

    #[test]
    fn checkpointed_resources_survive_a_new_agent_id() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        let total = vec![protocol::v1::Resource::scalar("disk", 64.0)];
        let resources = Resources { index: 1, total: total.clone(), destroyed: Vec::new() };
        let resources = Input::Directive(Box::new(to_agent::Message::Resources(resources)));
        for (input, expected) in [(welcome(), 0), (resources, 0), (refused(), 1)] {
            transition.take(input);
            transition.effects.clear();
            transition.take(Input::Greeting { reply: oneshot::channel().0 });
            let greeting = transition.effects.drain(..).find_map(|effect| match effect {
                Effect::Greet(_, hello) => Some(hello.checkpointed_resources),
                _ => None,
            });
            assert_eq!(
                greeting.as_deref(),
                Some(&total[..expected]),
                "only a new agent sends them"
            );
        }
    }

    #[test]
    fn unregistration_is_resent_to_a_new_leader() {
        let again = vec![welcome(), Input::Unregister, Input::Disconnected, welcome()];
        check(again, 2, None, true);
    }

    #[test]
    fn unregistration_times_out() {
        let late = vec![welcome(), Input::Unregister, Input::Due(Timer::UnregistrationTimeout)];
        check(late, 1, Some(&StopReason::Left), true);
        check(vec![Input::Unregister], 0, Some(&StopReason::Left), false);
    }

    #[test]
    fn shutdown_cleanup_times_out() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        live.cleaning.insert("c".to_owned(), Vec::new());
        let now = Instant::now();
        let mut transition = Transition::new(&mut state, &mut live, &settings, now, 0.0);
        transition.take(Input::Unregister);
        assert!(transition.effects.is_empty(), "it still cleans up");
        while let Some(timer) = transition.live.timers.take_due(now + CLEANING_LIMIT) {
            transition.take(Input::Due(timer));
        }
        assert!(matches!(transition.effects[..], [Effect::Stop(StopReason::Left)]));
    }

    #[test]
    fn removed_agent_stops_without_unregistering() {
        let removed = StopReason::Removed("no".to_owned());
        check(vec![welcome(), refused()], 0, Some(&removed), false);
    }

    #[test]
    fn gone_state_is_checkpointed() {
        let gone = Some(&StopReason::Gone);
        check(vec![welcome(), refused_for(true)], 0, gone, true);
        check(vec![welcome(), Input::Unregister, refused_for(true)], 1, gone, true);
    }
}
