//! The simulated world: an in-memory agent, its containers and the messages it sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use agent_model::exit::{Exit, KillReason};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::{Process, RecoveredContainer};
use futures::channel::oneshot;
use protocol::agents::{self, from_agent, to_agent};
use protocol::v1;

use super::framework_slots::Slots;
use super::{FRAMEWORK, settings};
use crate::decide::live::LiveState;
use crate::decide::{ContainerResponse, Effect, Input, Settings, Transition};
use crate::deferral::Deferral;
use crate::state::State;
use crate::state::apply::apply;
use crate::state::event::Event;

/// An in-memory agent and its environment.
pub(super) struct World {
    pub(super) state: State,
    pub(super) live: LiveState,
    pub(super) settings: Settings,
    /// The encoded checkpoint events.
    pub(super) log: Vec<Vec<u8>>,
    pub(super) commits: usize,
    pub(super) deferral: Deferral,
    /// The time as `deferral` sees it. Without it, each transition is committed at once.
    pub(super) frozen_at: Option<Instant>,
    /// The exit records that are still on the host.
    exits: BTreeMap<String, Exit>,
    pub(super) index: u64,
    pub(super) unknown: u64,
    pub(super) launches: Vec<to_agent::Message>,
    /// Custom executors in the master's accounting.
    pub(super) ledger: BTreeSet<ExecutorKey>,
    /// Executor exits in flight to the master.
    pub(super) ended: VecDeque<ExecutorKey>,
    /// Whether the master waits for the framework to stop.
    pub(super) waits: bool,
    /// Launched containers that have not terminated, and whether each has started.
    pub(super) containers: BTreeMap<String, (ExecutorKey, bool)>,
    /// Every container that was ever launched.
    pub(super) launched: BTreeSet<String>,
    /// Containers killed since the last agent restart.
    pub(super) killed: BTreeSet<String>,
    /// Client containers that have not terminated, and whether each has started.
    pub(super) client_containers: BTreeMap<String, bool>,
    /// Terminated containers that are being removed.
    pub(super) removing: Vec<String>,
    /// Containers that still have more than a sandbox on the host.
    pub(super) uncleaned: BTreeSet<String>,
    /// Whether the agent has unregistered and stopped.
    pub(super) has_left: bool,
    /// Pending responses to clients.
    pub(super) client_responses: Vec<oneshot::Receiver<ContainerResponse>>,
    /// Updates as the master sees them, by task.
    pub(super) reported: BTreeMap<TaskKey, Vec<v1::TaskStatus>>,
    /// Containers of default executors that clients have seen.
    pub(super) pods: BTreeSet<String>,
    pub(super) slots: Slots,
    pub(super) now: Instant,
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            live: LiveState::default(),
            settings: settings(),
            log: Vec::new(),
            commits: 0,
            deferral: Deferral::default(),
            frozen_at: None,
            exits: BTreeMap::new(),
            index: 0,
            unknown: 0,
            launches: Vec::new(),
            ledger: BTreeSet::new(),
            ended: VecDeque::new(),
            waits: false,
            containers: BTreeMap::new(),
            launched: BTreeSet::new(),
            killed: BTreeSet::new(),
            client_containers: BTreeMap::new(),
            removing: Vec::new(),
            uncleaned: BTreeSet::new(),
            has_left: false,
            client_responses: Vec::new(),
            reported: BTreeMap::new(),
            pods: BTreeSet::new(),
            slots: Slots::default(),
            now: Instant::now(),
        };
        world.decide(|transition| transition.start("boot", &v1::AgentInfo::default()));
        world.connect();
        world
    }

    pub(super) fn decide(&mut self, decision: impl FnOnce(&mut Transition<'_>)) {
        let Self { state, live, settings, now, .. } = self;
        let mut transition = Transition::new(state, live, settings, *now, 0.0);
        decision(&mut transition);
        let (events, effects) = (transition.events, transition.effects);
        let (events, effects) = if let Some(now) = self.frozen_at {
            self.deferral.add(now, events, effects)
        } else {
            let (mut all_events, mut all_effects) = self.take_deferred();
            all_events.extend(events);
            all_effects.extend(effects);
            (all_events, all_effects)
        };
        self.commits += usize::from(!events.is_empty());
        let encoded = events.iter().map(|event| rmp_serde::to_vec_named(event).expect("encoded"));
        self.log.extend(encoded);
        for effect in effects {
            self.see(effect);
        }
    }

    fn take_deferred(&mut self) -> (Vec<Event>, Vec<Effect>) {
        self.deferral.add(self.now + Duration::from_secs(1), Vec::new(), Vec::new())
    }

    pub(super) fn see(&mut self, effect: Effect) {
        match effect {
            Effect::Launch(executor, container) => {
                assert!(self.launched.insert(container.id.clone()), "a container is launched once");
                self.check_slot(&container);
                self.uncleaned.insert(container.id.clone());
                self.containers.insert(container.id, (executor, false));
            }
            Effect::AwaitStart(_, container_id) => self.check_runs(&container_id, false),
            Effect::Await(_, container_id) => self.check_runs(&container_id, true),
            Effect::Kill { container_id, .. } => {
                self.killed.insert(container_id);
            }
            Effect::LaunchNested(client) => self.client_container_requested(client.id),
            Effect::LaunchStandalone(container) | Effect::LaunchExecutorChild(container, _) => {
                self.client_container_requested(container.id);
            }
            Effect::Discard { container_id, .. } => {
                assert!(
                    !self.client_containers.contains_key(&container_id),
                    "{container_id} has ended"
                );
                let is_pod = self.pods.contains(&container_id);
                let has_child =
                    |id: &String| agent_model::container_id::parent(id) == Some(&container_id);
                assert!(
                    !is_pod || !self.client_containers.keys().any(has_child),
                    "{container_id} is in use"
                );
                assert!(!self.removing.contains(&container_id), "it is removed once");
                self.check_slot_removal(&container_id);
                self.exits.remove(&container_id);
                self.removing.push(container_id);
            }
            Effect::RespondToClient(reply, response) => drop(reply.send(response)),
            Effect::Send(message) => self.receive(*message),
            Effect::Reprocess(message) => self.direct(*message),
            Effect::Greet(_, hello) => self.greeted(&hello),
            Effect::Stop(_) => {
                assert_eq!(self.uncleaned, BTreeSet::new(), "nothing but sandboxes is left");
                self.has_left = true;
            }
            _ => {}
        }
    }

    /// Checks that the agent awaits the right event: awaiting the exit of a starting container would miss its start.
    fn check_runs(&self, container_id: &str, runs: bool) {
        let known = self.containers.get(container_id).map(|(_, runs)| *runs);
        assert_eq!(known, Some(runs), "{container_id} runs");
    }

    pub(super) fn receive(&mut self, message: from_agent::Message) {
        match message {
            from_agent::Message::Update(update) => {
                let status = update.status.expect("a status");
                let framework_id = update.framework_id;
                let key = TaskKey { framework_id, task_id: status.task_id.value.clone() };
                let reported = self.reported.entry(key).or_default();
                if reported.last().is_none_or(|last| last.uuid != status.uuid) {
                    let is_new = reported.iter().all(|known| known.uuid != status.uuid);
                    assert!(is_new, "no update is repeated after a later one");
                    let last = reported.last().map(v1::TaskStatus::state);
                    let is_terminated = last.is_some_and(v1::TaskState::is_terminal);
                    assert!(!is_terminated, "no update follows a terminal one");
                    reported.push(status);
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

    /// Processes a Hello, which lists the running frameworks.
    pub(super) fn greeted(&mut self, hello: &agents::Hello) {
        if !hello.running_frameworks.iter().any(|it| it == FRAMEWORK) {
            self.stopped();
        }
    }

    /// Handles the report that the framework has stopped, after which its resources are offered again.
    pub(super) fn stopped(&mut self) {
        assert!(self.containers.is_empty(), "a stopped framework has no containers");
        self.waits = false;
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &ExecutorKey> {
        let executors = self.state.executors.iter();
        let custom = executors.filter(|(_, known)| !known.has_ended && !known.is_command);
        custom.map(|(key, _)| key)
    }

    pub(super) fn take(&mut self, input: Input) {
        self.decide(|transition| transition.take(input));
    }

    /// Selects a running or a starting container by number.
    pub(super) fn choose(&self, number: usize, is_running: bool) -> Option<(String, ExecutorKey)> {
        let fitting = self.containers.iter().filter(|(_, (_, runs))| *runs == is_running);
        let fitting: Vec<_> = fitting.map(|(id, (key, _))| (id.clone(), key.clone())).collect();
        fitting.get(number.checked_rem(fitting.len())?).cloned()
    }

    pub(super) fn exited(&mut self, number: usize, status: i32) {
        let Some((container_id, executor)) = self.choose(number, true) else { return };
        self.containers.remove(&container_id);
        let killed = (status == 512).then_some(KillReason::Ordered);
        let leaves_slot = number % 8 != 7;
        let exit = Exit { status: Some(status), killed, leaves_slot, ..Exit::default() };
        if leaves_slot && status == 0 {
            self.slots.reusable.insert(container_id.clone());
        }
        self.exits.insert(container_id.clone(), exit.clone());
        self.take(Input::Exited { executor, container_id, exit });
    }

    pub(super) fn discarded(&mut self, number: usize) {
        if let Some(position) = number.checked_rem(self.removing.len()) {
            let container_id = self.removing.swap_remove(position);
            self.uncleaned.remove(&container_id);
            self.take(Input::Discarded { container_id });
        }
    }

    /// Unregisters the agent, with the master's confirmation.
    pub(super) fn leave(&mut self) {
        self.take(Input::Unregister);
        self.direct(to_agent::Message::Unregistered(agents::Unregistered {}));
    }

    pub(super) fn restart(&mut self) {
        let before = std::mem::replace(&mut self.state, replay(&self.log));
        // The crash loses the deferred events, and their effects never run.
        let mut whole = self.state.clone();
        for event in self.take_deferred().0 {
            apply(&mut whole, &event);
        }
        assert_eq!(before, whole, "replay reproduces the state");
        self.live = LiveState::default();
        self.slots = Slots::default();
        self.killed.clear();
        self.removing.clear();
        let running = self.state.containers();
        // A starting agent removes orphans.
        let is_known = |id: &String| running.iter().any(|(_, known)| known == id);
        self.uncleaned.retain(|id| is_known(id) || self.state.client_containers.contains_key(id));
        self.decide(|transition| transition.start("boot", &v1::AgentInfo::default()));
        for (key, container_id) in running {
            let runs = self.containers.get(&container_id).map(|(_, runs)| *runs);
            let exit = self.exits.get(&container_id).cloned();
            let found = exit.map_or_else(|| found(runs, &container_id), RecoveredContainer::Gone);
            if found == RecoveredContainer::NeverRan {
                self.containers.remove(&container_id);
            }
            self.decide(|transition| {
                transition.recover_container(&key, &container_id, found, Vec::new());
            });
        }
        self.recover_client_containers();
        self.connect();
    }
}

/// Returns what recovery finds for a container. A starting container is adopted if it has a shim, and is relaunched
/// otherwise.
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

pub(super) fn replay(log: &[Vec<u8>]) -> State {
    let mut state = State::default();
    for bytes in log {
        let event: Event = rmp_serde::from_slice(bytes).expect("decoded");
        apply(&mut state, &event);
    }
    state
}
