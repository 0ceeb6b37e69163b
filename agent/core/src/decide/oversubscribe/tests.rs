//! Tests of oversubscription and preemption.

use std::time::Instant;

use agent_model::launch::{LaunchFailure, Process, RecoveredContainer};
use futures::channel::oneshot;
use protocol::agents::{Hello, Launch, Welcome, to_agent};

use super::*;
use crate::decide::live::LiveState;
use crate::decide::tests::{null_outlet, settings};
use crate::decide::{Input, Settings};
use crate::state::State;

/// An in-memory agent and its effects.
struct Agent {
    state: State,
    live: LiveState,
    settings: Settings,
    effects: Vec<Effect>,
}

impl Agent {
    fn new() -> Self {
        let (state, live, effects) = (State::default(), LiveState::default(), Vec::new());
        Self { state, live, settings: settings(), effects }
    }

    fn decide(&mut self, decision: impl FnOnce(&mut Transition<'_>)) {
        let now = Instant::now();
        let mut transition =
            Transition::new(&mut self.state, &mut self.live, &self.settings, now, 0.0);
        decision(&mut transition);
        self.effects.extend(transition.effects);
    }

    fn take(&mut self, input: Input) {
        self.decide(|transition| transition.take(input));
    }

    fn greet(&mut self) -> Hello {
        let (reply, mut hello) = oneshot::channel();
        self.take(Input::Greeting { reply });
        let greeted = self.effects.pop();
        let Some(Effect::Greet(reply, greeting)) = greeted else {
            panic!("a greeting: {greeted:?}")
        };
        reply.send(greeting).expect("awaited");
        *hello.try_recv().ok().flatten().expect("sent")
    }

    fn welcome(&mut self) {
        let (agent_id, cluster_id) = ("a".to_owned(), "c".to_owned());
        let welcome = Welcome { cluster_id, agent_id, term: 1, ..Welcome::default() };
        let outbound = null_outlet();
        let (reply, _) = oneshot::channel();
        self.take(Input::Welcomed { welcome, outbound, reply });
    }

    /// Launches the command task `t` and returns its executor and container.
    fn launch(&mut self, is_aware: bool) -> Correction {
        use v1::framework_info::{Capability, capability::Type};
        let aware = is_aware.then_some(Capability { r#type: Some(Type::PartitionAware.into()) });
        let framework = v1::FrameworkInfo {
            id: Some("f".into()),
            capabilities: aware.into_iter().collect(),
            ..Default::default()
        };
        let task = v1::TaskInfo {
            task_id: "t".into(),
            command: Some(v1::CommandInfo::default()),
            resources: revocable("cpus:1"),
            ..Default::default()
        };
        let launch = Launch {
            index: 1,
            framework: Some(framework),
            task: Some(task),
            starts_executor: Some(true),
        };
        self.take(Input::Directive(Box::new(to_agent::Message::Launch(launch.into()))));
        let (executor, container_id) = self.state.containers().pop().expect("a container");
        Correction { executor, container_id }
    }

    fn start(&mut self, it: &Correction) {
        let (executor, container_id) = (it.executor.clone(), it.container_id.clone());
        self.take(Input::Started {
            executor,
            container_id,
            process: process(),
            networks: Vec::new(),
            image_digest: None,
            skipped_edits: None,
        });
    }

    fn exit(&mut self, it: &Correction, exit: Exit) {
        let (executor, container_id) = (it.executor.clone(), it.container_id.clone());
        self.take(Input::Exited { executor, container_id, exit });
    }

    /// Restarts the agent, which finds the container running.
    fn restart(&mut self, it: &Correction) {
        self.live = LiveState::default();
        self.effects.clear();
        let found = RecoveredContainer::Adopted { process: Some(process()) };
        self.decide(|transition| {
            transition.recover_container(&it.executor, &it.container_id, found, Vec::new());
        });
    }

    /// Counts the kills without a grace period.
    fn kills(&self) -> usize {
        let is_kill =
            |effect: &&Effect| matches!(effect, Effect::Kill { grace, .. } if grace.is_zero());
        self.effects.iter().filter(is_kill).count()
    }

    /// Returns the latest status of `t`.
    fn reported(&self) -> v1::TaskStatus {
        let task = self.state.tasks.values().next().expect("a task");
        task.unacknowledged.last().expect("an update").clone()
    }

    /// Returns the estimates that were sent outside a Hello.
    fn estimates(&mut self) -> Vec<Vec<v1::Resource>> {
        let sent = std::mem::take(&mut self.effects).into_iter();
        sent.filter_map(|effect| match effect {
            Effect::Send(message) => match *message {
                from_agent::Message::Oversubscribed(reported) => Some(reported.resources),
                _ => None,
            },
            _ => None,
        })
        .collect()
    }
}

fn process() -> Process {
    Process { pid: 1, start_time_ticks: 1 }
}

fn killed() -> Exit {
    Exit { status: Some(9), killed: Some(KillReason::Ordered), ..Exit::default() }
}

fn revocable(text: &str) -> Vec<v1::Resource> {
    let mut resources = protocol::resource::parse(text, "*").expect("resources");
    for resource in &mut resources {
        resource.revocable = Some(v1::resource::RevocableInfo::default());
    }
    resources
}

fn check_terminal_status(agent: &Agent, state: v1::TaskState, preempted: bool) {
    let reported = agent.reported();
    let reason = preempted.then_some(Reason::ContainerPreempted.into());
    assert_eq!((reported.state(), reported.reason), (state, reason), "{reported:?}");
    let source =
        if preempted { v1::task_status::Source::Agent } else { v1::task_status::Source::Executor };
    assert_eq!(reported.source(), source);
}

/// A preemption is reported as such, once, also across an agent restart.
#[test]
fn preemption_is_reported_once() {
    for (is_aware, state) in [(true, v1::TaskState::TaskGone), (false, v1::TaskState::TaskLost)] {
        for restarts in [false, true] {
            let mut agent = Agent::new();
            let it = agent.launch(is_aware);
            agent.start(&it);
            agent.take(Input::Corrected(vec![it.clone()]));
            agent.take(Input::Corrected(vec![it.clone()]));
            assert_eq!((agent.kills(), agent.live.counts.executors_preempted), (1, 1));
            if restarts {
                agent.restart(&it);
                assert_eq!(agent.kills(), 1, "the preemption was checkpointed");
            }
            agent.exit(&it, killed());
            check_terminal_status(&agent, state, true);
        }
    }
}

#[test]
fn exit_before_preemption_keeps_its_status() {
    let mut agent = Agent::new();
    let it = agent.launch(true);
    agent.start(&it);
    agent.take(Input::Corrected(vec![it.clone()]));
    agent.exit(&it, Exit { status: Some(0), killed: None, ..Exit::default() });
    check_terminal_status(&agent, v1::TaskState::TaskFinished, false);
}

#[test]
fn ordinary_kill_is_not_a_preemption() {
    let mut agent = Agent::new();
    let it = agent.launch(true);
    agent.start(&it);
    agent.exit(&it, killed());
    check_terminal_status(&agent, v1::TaskState::TaskKilled, false);
}

#[test]
fn container_is_preempted_during_launch() {
    let mut agent = Agent::new();
    let it = agent.launch(true);
    agent.take(Input::Corrected(vec![it.clone()]));
    let (executor, container_id) = (it.executor.clone(), it.container_id.clone());
    let error = LaunchFailure::Cancelled;
    agent.take(Input::NotLaunched { executor, container_id, error });
    check_terminal_status(&agent, v1::TaskState::TaskGone, true);
    let mut agent = Agent::new();
    let it = agent.launch(true);
    agent.take(Input::Corrected(vec![it.clone()]));
    agent.decide(|transition| {
        transition.recover_container(
            &it.executor,
            &it.container_id,
            RecoveredContainer::NeverRan,
            Vec::new(),
        );
    });
    check_terminal_status(&agent, v1::TaskState::TaskGone, true);
}

#[test]
fn terminated_container_is_not_preempted() {
    let mut agent = Agent::new();
    let it = agent.launch(true);
    agent.start(&it);
    agent.exit(&it, Exit { status: Some(0), killed: None, ..Exit::default() });
    agent.take(Input::Corrected(vec![it]));
    assert_eq!((agent.kills(), agent.live.counts.executors_preempted), (0, 0));
}

#[test]
fn each_leader_receives_the_latest_estimate_once() {
    let mut agent = Agent::new();
    agent.take(Input::Estimated(revocable("cpus:1")));
    assert_eq!(agent.greet().oversubscribed, revocable("cpus:1"));
    agent.welcome();
    assert!(agent.estimates().is_empty(), "it was in the Hello");
    agent.take(Input::Estimated(revocable("cpus:1")));
    assert!(agent.estimates().is_empty(), "unchanged");
    agent.take(Input::Estimated(Vec::new()));
    assert_eq!(agent.estimates(), [Vec::new()]);
    agent.take(Input::Disconnected);
    assert_eq!(agent.greet().oversubscribed, []);
    agent.take(Input::Estimated(revocable("cpus:2")));
    agent.welcome();
    assert_eq!(agent.estimates(), [revocable("cpus:2")], "it came between Hello and Welcome");
}
