//! The simulated world: an in-memory agent, its containers and the messages it sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use agent_model::exit::{Exit, KillReason};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::{Process, RecoveredContainer};
use futures::channel::oneshot;
use protocol::agents::{self, from_agent, to_agent};
use protocol::v1;

use super::{FRAMEWORK, settings};
use crate::decide::live::LiveState;
use crate::decide::{ContainerResponse, Effect, Input, Settings, Transition};
use crate::state::State;
use crate::state::apply::apply;
use crate::state::event::Event;

/// An agent without a disk, and the world around it.
pub(super) struct World {
    pub(super) state: State,
    pub(super) live: LiveState,
    pub(super) settings: Settings,
    /// What the disk would hold.
    pub(super) log: Vec<Vec<u8>>,
    pub(super) index: u64,
    pub(super) unknown: u64,
    pub(super) launches: Vec<to_agent::Message>,
    /// Custom executors that the master reckons with.
    pub(super) ledger: BTreeSet<ExecutorKey>,
    /// Ends of executors that are on their way to the master.
    pub(super) ended: VecDeque<ExecutorKey>,
    /// The master waits to hear that nothing of the framework runs.
    pub(super) waits: bool,
    /// Containers that were asked for and have not ended; whether they run.
    pub(super) containers: BTreeMap<String, (ExecutorKey, bool)>,
    /// Every container that was ever asked for.
    pub(super) asked: BTreeSet<String>,
    /// Those that this run of the agent had killed.
    pub(super) killed: BTreeSet<String>,
    /// Those of clients that were asked for and have not ended; whether they run.
    pub(super) guests: BTreeMap<String, bool>,
    /// Those that have ended and are being removed.
    pub(super) leftovers: Vec<String>,
    /// Those of which the machine has more than a sandbox.
    pub(super) uncleaned: BTreeSet<String>,
    /// The agent was to leave its cluster, and has ended.
    pub(super) has_left: bool,
    /// What clients wait to hear.
    pub(super) asked_by_clients: Vec<oneshot::Receiver<ContainerResponse>>,
    /// Updates as the master sees them, by task.
    pub(super) told: BTreeMap<TaskKey, Vec<v1::TaskStatus>>,
    /// Containers of default executors that clients have seen.
    pub(super) pods: BTreeSet<String>,
    pub(super) now: Instant,
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            live: LiveState::default(),
            settings: settings(),
            log: Vec::new(),
            index: 0,
            unknown: 0,
            launches: Vec::new(),
            ledger: BTreeSet::new(),
            ended: VecDeque::new(),
            waits: false,
            containers: BTreeMap::new(),
            asked: BTreeSet::new(),
            killed: BTreeSet::new(),
            guests: BTreeMap::new(),
            leftovers: Vec::new(),
            uncleaned: BTreeSet::new(),
            has_left: false,
            asked_by_clients: Vec::new(),
            told: BTreeMap::new(),
            pods: BTreeSet::new(),
            now: Instant::now(),
        };
        world.decide(|turn| turn.start("boot", &v1::AgentInfo::default()));
        world.connect();
        world
    }

    pub(super) fn decide(&mut self, decision: impl FnOnce(&mut Transition<'_>)) {
        let Self { state, live, settings, now, .. } = self;
        let mut turn = Transition::new(state, live, settings, *now, 0.0);
        decision(&mut turn);
        let (events, effects) = (turn.events, turn.effects);
        let encoded = events.iter().map(|event| rmp_serde::to_vec_named(event).expect("encoded"));
        self.log.extend(encoded);
        for effect in effects {
            self.see(effect);
        }
    }

    pub(super) fn see(&mut self, effect: Effect) {
        match effect {
            Effect::Launch(executor, container) => {
                assert!(self.asked.insert(container.id.clone()), "a container is made once");
                self.uncleaned.insert(container.id.clone());
                self.containers.insert(container.id, (executor, false));
            }
            Effect::AwaitStart(_, container_id) => self.check_runs(&container_id, false),
            Effect::Await(_, container_id) => self.check_runs(&container_id, true),
            Effect::Kill { container_id, .. } => {
                self.killed.insert(container_id);
            }
            Effect::LaunchGuest(guest) => self.guest_asked_for(guest.id),
            Effect::LaunchStandalone(container) | Effect::LaunchExecutorChild(container, _) => {
                self.guest_asked_for(container.id);
            }
            Effect::Discard { container_id, .. } => {
                assert!(!self.guests.contains_key(&container_id), "{container_id} has ended");
                let is_pod = self.pods.contains(&container_id);
                let has_child =
                    |id: &String| agent_model::container_id::parent(id) == Some(&container_id);
                assert!(!is_pod || !self.guests.keys().any(has_child), "{container_id} is in use");
                assert!(!self.leftovers.contains(&container_id), "it is removed once");
                self.leftovers.push(container_id);
            }
            Effect::AnswerGuest(reply, answer) => drop(reply.send(answer)),
            Effect::Send(message) => self.hear(*message),
            Effect::Again(message) => self.say(*message),
            Effect::Greet(_, hello) => self.greeted(&hello),
            Effect::Stop(_) => {
                assert_eq!(self.uncleaned, BTreeSet::new(), "nothing but sandboxes is left");
                self.has_left = true;
            }
            _ => {}
        }
    }

    /// The end of what does not run yet is not waited for: nobody would hear of its start.
    fn check_runs(&self, container_id: &str, runs: bool) {
        let known = self.containers.get(container_id).map(|(_, runs)| *runs);
        assert_eq!(known, Some(runs), "{container_id} runs");
    }

    pub(super) fn hear(&mut self, message: from_agent::Message) {
        match message {
            from_agent::Message::Update(update) => {
                let status = update.status.expect("a status");
                let framework_id = update.framework_id;
                let key = TaskKey { framework_id, task_id: status.task_id.value.clone() };
                let told = self.told.entry(key).or_default();
                if told.iter().all(|known| known.uuid != status.uuid) {
                    let last = told.last().map(v1::TaskStatus::state);
                    let is_over = last.is_some_and(v1::TaskState::is_terminal);
                    assert!(!is_over, "nothing comes after an end");
                    told.push(status);
                }
            }
            from_agent::Message::ExecutorExited(exited) => {
                let agents::ExecutorExited { framework_id, executor_id, .. } = exited;
                self.ended.push_back(ExecutorKey { framework_id, executor_id });
            }
            from_agent::Message::FrameworkStopped(_) => self.stopped(),
            _ => {}
        }
    }

    /// The agent says what runs before a new leader takes it in.
    pub(super) fn greeted(&mut self, hello: &agents::Hello) {
        if !hello.running_frameworks.iter().any(|it| it == FRAMEWORK) {
            self.stopped();
        }
    }

    /// The agent says that nothing of the framework runs: others may get what it had.
    pub(super) fn stopped(&mut self) {
        assert!(self.containers.is_empty(), "what has stopped has no containers");
        self.waits = false;
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &ExecutorKey> {
        let executors = self.state.executors.iter();
        let custom = executors.filter(|(_, known)| !known.has_ended && !known.is_command);
        custom.map(|(key, _)| key)
    }

    pub(super) fn take(&mut self, input: Input) {
        self.decide(|turn| turn.take(input));
    }

    /// The container that a number chooses, among those that run or do not yet.
    pub(super) fn choose(&self, number: usize, is_running: bool) -> Option<(String, ExecutorKey)> {
        let fitting = self.containers.iter().filter(|(_, (_, runs))| *runs == is_running);
        let fitting: Vec<_> = fitting.map(|(id, (key, _))| (id.clone(), key.clone())).collect();
        fitting.get(number.checked_rem(fitting.len())?).cloned()
    }

    pub(super) fn exited(&mut self, number: usize, status: i32) {
        let Some((container_id, executor)) = self.choose(number, true) else { return };
        self.containers.remove(&container_id);
        let killed = (status == 512).then_some(KillReason::Ordered);
        let exit = Exit { status: Some(status), killed, ..Exit::default() };
        self.take(Input::Exited { executor, container_id, exit });
    }

    pub(super) fn discarded(&mut self, number: usize) {
        if let Some(place) = number.checked_rem(self.leftovers.len()) {
            let container_id = self.leftovers.swap_remove(place);
            self.uncleaned.remove(&container_id);
            self.take(Input::Discarded { container_id });
        }
    }

    /// The operator wants the agent to leave its cluster, and the master has taken note.
    pub(super) fn leave(&mut self) {
        self.take(Input::Unregister);
        self.say(to_agent::Message::Unregistered(agents::Unregistered {}));
    }

    pub(super) fn restart(&mut self) {
        let before = std::mem::replace(&mut self.state, refold(&self.log));
        assert_eq!(before, self.state, "the disk says what memory says");
        self.live = LiveState::default();
        self.killed.clear();
        self.leftovers.clear();
        let running = self.state.containers();
        // An agent that starts removes what it does not know.
        let is_known = |id: &String| running.iter().any(|(_, known)| known == id);
        self.uncleaned.retain(|id| is_known(id) || self.state.guests.contains_key(id));
        self.decide(|turn| turn.start("boot", &v1::AgentInfo::default()));
        for (key, container_id) in running {
            let runs = self.containers.get(&container_id).map(|(_, runs)| *runs);
            let found = found(runs, &container_id);
            if found == RecoveredContainer::NeverRan {
                self.containers.remove(&container_id);
            }
            self.decide(|turn| turn.take_up(&key, &container_id, found, Vec::new()));
        }
        self.take_up_guests();
        self.connect();
    }
}

/// What an agent that starts finds of a container. One that did not run yet may have had a shim; otherwise it is given up,
/// and made anew.
pub(super) fn found(runs: Option<bool>, container_id: &str) -> RecoveredContainer {
    let has_shim = container_id.bytes().fold(0, u8::wrapping_add).is_multiple_of(2);
    match runs {
        Some(true) => RecoveredContainer::Adopted { process: Some(process()) },
        Some(false) if has_shim => RecoveredContainer::Adopted { process: None },
        _ => RecoveredContainer::NeverRan,
    }
}

pub(super) fn process() -> Process {
    Process { pid: 1, start_time_ticks: 1 }
}

pub(super) fn refold(log: &[Vec<u8>]) -> State {
    let mut state = State::default();
    for bytes in log {
        let event: Event = rmp_serde::from_slice(bytes).expect("decoded");
        apply(&mut state, &event);
    }
    state
}
