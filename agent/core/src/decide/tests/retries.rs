//! Tests of status update retries and ordering.

use std::time::{Duration, Instant};

use agent_model::keys::TaskKey;
use futures::channel::oneshot;
use protocol::agents::{Acknowledge, Welcome, from_agent, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskFinished, TaskRunning};

use super::{null_outlet, settings};
use crate::decide::live::LiveState;
use crate::decide::status::StatusReport;
use crate::decide::{Effect, Input, Settings, Transition};
use crate::state::State;

/// An in-memory agent with one task.
struct Agent {
    state: State,
    live: LiveState,
    settings: Settings,
    now: Instant,
}

impl Agent {
    fn new() -> Self {
        let (state, live) = (State::default(), LiveState::default());
        let mut agent = Self { state, live, settings: settings(), now: Instant::now() };
        agent.connect();
        agent
    }

    /// Runs a transition and returns the updates that it sends.
    fn decide(&mut self, decision: impl FnOnce(&mut Transition<'_>)) -> Vec<v1::TaskStatus> {
        let Self { state, live, settings, now } = self;
        let mut transition = Transition::new(state, live, settings, *now, 0.0);
        decision(&mut transition);
        let update = |effect| match effect {
            Effect::Send(message) => match *message {
                from_agent::Message::Update(update) => update.status,
                _ => None,
            },
            _ => None,
        };
        transition.effects.into_iter().filter_map(update).collect()
    }

    fn connect(&mut self) -> Vec<v1::TaskStatus> {
        let (cluster_id, agent_id) = ("c".to_owned(), "a".to_owned());
        let welcome = Welcome { cluster_id, agent_id, term: 1, ..Welcome::default() };
        let (outbound, (reply, _)) = (null_outlet(), oneshot::channel());
        self.decide(|transition| transition.take(Input::Welcomed { welcome, outbound, reply }))
    }

    fn report(&mut self, state: v1::TaskState) -> Vec<v1::TaskStatus> {
        let task = TaskKey { framework_id: "f".to_owned(), task_id: "t".to_owned() };
        self.decide(|transition| transition.report(&task, None, StatusReport::of_command(state)))
    }

    fn acknowledge(&mut self, update: &v1::TaskStatus) -> Vec<v1::TaskStatus> {
        let acknowledge = Acknowledge {
            framework_id: "f".to_owned(),
            task_id: "t".to_owned(),
            uuid: update.uuid.clone().expect("a uuid").into(),
        };
        let message = to_agent::Message::Acknowledge(acknowledge);
        self.decide(|transition| transition.take(Input::Directive(Box::new(message))))
    }

    fn wait(&mut self, pause: Duration) -> Vec<v1::TaskStatus> {
        self.now += pause;
        let mut sent = Vec::new();
        while let Some(timer) = self.live.timers.take_due(self.now) {
            sent.extend(self.decide(|transition| transition.take(Input::Due(timer))));
        }
        sent
    }

    /// Returns the updates that are sent after this delay, and checks that none is sent earlier.
    fn sent_after(&mut self, seconds: u64) -> Vec<v1::TaskStatus> {
        assert_eq!(self.wait(Duration::from_millis(seconds * 1000 - 1)), []);
        self.wait(Duration::from_millis(1))
    }
}

#[test]
fn oldest_update_is_retried_until_acknowledged() {
    let mut agent = Agent::new();
    let [first] = &agent.report(TaskRunning)[..] else { panic!("sent at once") };
    let first = first.clone();
    assert_eq!(agent.report(TaskFinished), [], "it waits for the one before");
    for seconds in [10, 20, 40, 80, 160, 320, 600, 600] {
        assert_eq!(agent.sent_after(seconds), std::slice::from_ref(&first));
    }
    let [second] = &agent.acknowledge(&first)[..] else {
        panic!("the next update is sent at once")
    };
    let second = second.clone();
    assert_eq!(second.state(), TaskFinished);
    assert_eq!(agent.acknowledge(&first), [], "a late repetition");
    assert_eq!(agent.sent_after(10), std::slice::from_ref(&second), "the backoff restarts");
    assert_eq!(agent.acknowledge(&second), []);
    assert_eq!(agent.wait(Duration::from_secs(3600)), []);
    assert!(agent.state.tasks.is_empty());
}
