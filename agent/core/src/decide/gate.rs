//! Delays the container of a [gated](task_launch::LaunchMessage::is_gated) task until the masters know that it starts.

use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::LaunchFailure;
use protocol::v1::TaskState;

use super::{Effect, Transition};

impl Transition<'_> {
    /// Sends `TASK_STARTING` instead of launching a container. After a restart, that may be acknowledged already.
    pub(super) fn hold_launch(&mut self, key: &ExecutorKey, container_id: &str) {
        self.live.gated.insert(container_id.to_owned(), key.clone());
        if let Some(task) = self.state.task_in(key, container_id) {
            self.advance(&task, TaskState::TaskStarting);
        }
    }

    /// Cancels the held launches that this transition has killed, and continues those that are acknowledged.
    pub(super) fn review_gates(&mut self) {
        while let Some((id, key)) = self.killed_launch() {
            self.live.gated.remove(&id);
            self.effects.retain(|effect| !is_kill_of(effect, &id));
            self.container_not_launched(&key, &id, &LaunchFailure::Cancelled);
        }
        for (id, key) in std::mem::take(&mut self.live.gated) {
            let task = self.current(&key, &id).and_then(|_| self.state.task_in(&key, &id));
            let Some(task) = task else { continue };
            if !self.is_acknowledged(&task) {
                self.live.gated.insert(id, key);
            } else if let Some(container) = self.container(&key, &id) {
                self.effect(Effect::Launch(key, Box::new(container)));
            }
        }
    }

    fn killed_launch(&self) -> Option<(String, ExecutorKey)> {
        let is_killed = |id: &str| self.effects.iter().any(|effect| is_kill_of(effect, id));
        let (id, key) = self.live.gated.iter().find(|(id, _)| is_killed(id))?;
        Some((id.clone(), key.clone()))
    }

    fn is_acknowledged(&self, task: &TaskKey) -> bool {
        self.state.tasks.get(task).is_some_and(|known| {
            known.state() == TaskState::TaskStarting && known.unacknowledged.first().is_none()
        })
    }
}

fn is_kill_of(effect: &Effect, id: &str) -> bool {
    matches!(effect, Effect::Kill { container_id, .. } if container_id == id)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use protocol::agents::{Acknowledge, Kill, Launch, to_agent};
    use protocol::v1;
    use task_launch::{Form, LaunchMessage};

    use super::*;
    use crate::decide::Input;
    use crate::decide::live::LiveState;
    use crate::decide::tests::settings;
    use crate::state::State;

    /// Returns whether any container was launched up to and including this message.
    fn launches(transition: &mut Transition<'_>, message: to_agent::Message) -> bool {
        transition.take(Input::Directive(Box::new(message)));
        transition.effects.iter().any(|effect| matches!(effect, Effect::Launch(..)))
    }

    #[test]
    fn a_gated_task_starts_after_its_acknowledgement_unless_it_is_killed() {
        for is_killed in [false, true] {
            let (mut state, mut live) = (State::default(), LiveState::default());
            let settings = settings();
            let transition =
                &mut Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
            let mut task = v1::TaskInfo { task_id: "t".into(), ..Default::default() };
            let message = LaunchMessage { is_gated: true, ..LaunchMessage::default() };
            message.attach(Form::Typed, &mut task, None);
            let framework = Some(v1::FrameworkInfo { id: Some("f".into()), ..Default::default() });
            let launch = Launch { index: 1, framework, task: Some(task), starts_executor: None };
            assert!(!launches(transition, to_agent::Message::Launch(Box::new(launch))));
            let key = TaskKey { framework_id: "f".into(), task_id: "t".into() };
            let TaskKey { framework_id, task_id } = key.clone();
            let first = transition.state.tasks[&key].unacknowledged.first().expect("an update");
            assert_eq!(first.state(), TaskState::TaskStarting);
            let uuid = first.uuid().to_vec().into();
            if is_killed {
                let kill =
                    Kill { framework_id: "f".into(), task_id: "t".into(), ..Kill::default() };
                assert!(!launches(transition, to_agent::Message::Kill(kill)));
                assert_eq!(transition.state.tasks[&key].state(), TaskState::TaskKilled);
            }
            let acknowledge = Acknowledge { framework_id, task_id, uuid };
            let has_launched = launches(transition, to_agent::Message::Acknowledge(acknowledge));
            assert_eq!(has_launched, !is_killed);
        }
    }
}
