//! [Prepares](task_preparation) a launch of the built-in scheduler. The scheduler repeats its request, so nothing is
//! checkpointed.

use agent_model::error_text::shorten;
use agent_model::keys::TaskKey;
use agent_model::launch::ContainerLaunch;
use prost::Message;
use protocol::agents::{Launch, LaunchGroup};
use task_orders::Notice;
use task_preparation::Verdict;

use super::live::LiveState;
use super::{Effect, Transition};
use crate::state::State;
use crate::state::apply::framework_id;
use crate::state::event::Event;

/// The maximum number of concurrent preparations. Further requests are dropped.
const PREPARATIONS_MAX: usize = 64;

/// Identifies a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Preparation {
    task: TaskKey,
    version: u64,
}

impl Transition<'_> {
    /// Starts a preparation, unless it is running.
    pub(super) fn prepare(&mut self, request: &[u8]) {
        let launch = LaunchGroup::decode(request).unwrap_or_default();
        let (Some(framework), Some(first)) = (&launch.framework, launch.tasks.first()) else {
            return;
        };
        let framework_id = framework_id(framework).to_owned();
        let task = TaskKey { framework_id, task_id: first.task_id.value.clone() };
        let preparation = Preparation { task, version: launch.index };
        let running = &mut self.live.preparations;
        if running.len() < PREPARATIONS_MAX && running.insert(preparation.clone()) {
            match self.rehearse(launch) {
                Ok(containers) => self.effect(Effect::Prepare(preparation, containers)),
                Err(rejection) => self.prepared(preparation, Some(rejection)),
            }
        }
    }

    /// Decides a launch on an empty state, and returns its containers or its rejection.
    fn rehearse(&self, mut launch: LaunchGroup) -> Result<Vec<ContainerLaunch>, String> {
        let (mut state, mut live) = (State::default(), LiveState::default());
        state.identity.clone_from(&self.state.identity);
        let mut trial = Transition::new(&mut state, &mut live, self.settings, self.now, self.clock);
        if launch.executor.is_some() {
            trial.launch_group(launch);
        } else {
            let (task, framework) = (launch.tasks.pop(), launch.framework);
            trial.launch(Launch { framework, task, ..Launch::default() });
        }
        let containers = trial.effects.into_iter().filter_map(|effect| match effect {
            Effect::Launch(_, container) => Some(*container),
            _ => None,
        });
        let containers: Vec<_> = containers.collect();
        let rejection = trial.events.iter().find_map(|event| match event {
            Event::UpdateStored { status, .. } if containers.is_empty() => status.message.clone(),
            _ => None,
        });
        rejection.map_or(Ok(containers), Err)
    }

    /// Sends the verdict.
    pub(super) fn prepared(&mut self, preparation: Preparation, error: Option<String>) {
        self.live.preparations.remove(&preparation);
        let Preparation { task: TaskKey { framework_id, task_id: task }, version } = preparation;
        let verdict = Verdict { task, version, error: error.map(shorten) };
        self.notify(Notice::Prepared { framework: framework_id, verdict });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use protocol::v1;

    use super::*;
    use crate::decide::tests::settings;

    /// Returns the effects of a request that arrives twice, for a task that limits a resource.
    fn effects(limited: &str, executor: Option<v1::ExecutorInfo>) -> Vec<Effect> {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        let limits = [(limited.to_owned(), v1::value::Scalar { value: 1.0 })].into();
        let tasks = vec![v1::TaskInfo { task_id: "t".into(), limits, ..Default::default() }];
        let framework = Some(v1::FrameworkInfo { id: Some("f".into()), ..Default::default() });
        let launch = LaunchGroup { index: 7, framework, executor, tasks, starts_executor: true };
        for _ in 0..2 {
            transition.prepare(&launch.encode_to_vec());
        }
        assert!(transition.events.is_empty() && transition.state.tasks.is_empty());
        transition.effects
    }

    #[test]
    fn tasks_and_groups_are_prepared_once() {
        let r#type = Some(v1::executor_info::Type::Default.into());
        let default = v1::ExecutorInfo { executor_id: "e".into(), r#type, ..Default::default() };
        for executor in [None, Some(default)] {
            let effects = effects("mem", executor);
            assert!(matches!(&effects[..], [Effect::Prepare(_, all)] if all.len() == 1));
        }
    }

    #[test]
    fn the_rejection_of_a_launch_is_the_verdict() {
        let Effect::Notify(sent) = effects("cpus", None).remove(0) else { panic!() };
        let Notice::Prepared { framework, verdict } = *sent else { panic!() };
        let Verdict { task, version, error } = verdict;
        assert_eq!((&*framework, &*task, version), ("f", "t", 7));
        assert!(error.is_some_and(|error| error.contains("cgroups/cpu")));
    }
}
