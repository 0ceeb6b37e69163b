//! Property tests: the invariants hold for random input sequences with agent crashes.

mod client_containers;
mod commits;
mod framework_slots;
mod invariants;
mod master;
mod retries;
mod scenarios;
mod stop_timeouts;
mod world;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_model::launch::LaunchFailure;
use proptest::prelude::*;
use protocol::agents::{self, to_agent};
use protocol::v1;
use uuid::Uuid;

use self::world::{World, process, replay};
use super::{Correction, Input, Settings, Shortage, UuidSource};
use crate::outlet::Outlet;
use crate::state::event::Event;

const FRAMEWORK: &str = "f";

/// One step of a history. Numbers select among the current candidates.
#[derive(Debug, Clone)]
enum Step {
    /// The master launches a task: on its own, or on one of two executors.
    Launch {
        executor: Option<u8>,
    },
    /// The master launches up to three tasks together, on one of two default executors or of two custom
    /// ones.
    LaunchGroup {
        executor: u8,
        is_default: bool,
        count: usize,
    },
    /// The master launches a confined task with one of a few sets of settings.
    LaunchConfined(u8),
    /// The master repeats an earlier launch.
    Repeat(usize),
    Kill(usize),
    /// The agent preempts a container.
    Preempt(usize),
    Acknowledge(usize),
    Started(usize),
    NotLaunched(usize),
    Exited(usize, i32),
    /// A client launches a nested or standalone container.
    LaunchNested(usize),
    ClientStarted(usize),
    ClientExited(usize),
    /// The removal of a container completes.
    Discarded(usize),
    /// A client waits for a container or removes it.
    RemoveClient(usize),
    ShutdownFramework,
    /// One second passes, and expired timers fire.
    Wait,
    Unknown,
    Reconnect,
    /// The master receives an executor's exit, possibly much later.
    DeliverExit,
    /// The agent crashes and recovers its containers.
    Restart,
    /// The checkpoint runs out of space, or regains it.
    Shortage(Option<Shortage>),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => proptest::option::of(0..2_u8).prop_map(|executor| Step::Launch { executor }),
        6 => (0..2_u8, 0..4_u8, 1..4_usize).prop_map(|(executor, kind, count)| {
            Step::LaunchGroup { executor, is_default: kind > 0, count }
        }),
        6 => (0..3_u8).prop_map(Step::LaunchConfined),
        1 => any::<usize>().prop_map(Step::Repeat),
        2 => any::<usize>().prop_map(Step::Kill),
        1 => any::<usize>().prop_map(Step::Preempt),
        8 => any::<usize>().prop_map(Step::Acknowledge),
        5 => any::<usize>().prop_map(Step::Started),
        1 => any::<usize>().prop_map(Step::NotLaunched),
        4 => (any::<usize>(), 0..3_i32).prop_map(|(which, code)| Step::Exited(which, code << 8)),
        2 => any::<usize>().prop_map(Step::LaunchNested),
        2 => any::<usize>().prop_map(Step::ClientStarted),
        1 => any::<usize>().prop_map(Step::ClientExited),
        2 => any::<usize>().prop_map(Step::Discarded),
        2 => any::<usize>().prop_map(Step::RemoveClient),
        1 => Just(Step::ShutdownFramework),
        1 => Just(Step::Wait),
        1 => Just(Step::Unknown),
        1 => Just(Step::Reconnect),
        2 => Just(Step::DeliverExit),
        1 => Just(Step::Restart),
        1 => Just(Step::Shortage(Some(Shortage::Disk))),
        2 => Just(Step::Shortage(None)),
    ]
}

impl World {
    fn preempt(&mut self, number: usize) {
        let chosen = self.choose(number, number.is_multiple_of(2));
        if let Some((container_id, executor)) = chosen {
            self.take(Input::Corrected(vec![Correction { executor, container_id }]));
        }
    }

    fn reconcile_unknown_task(&mut self) {
        self.unknown += 1;
        self.direct(to_agent::Message::Reconcile(agents::Reconcile {
            tasks: vec![v1::TaskStatus {
                task_id: format!("u{}", self.unknown).into(),
                ..Default::default()
            }],
            framework_id: FRAMEWORK.to_owned(),
            partition_aware: false,
        }));
    }

    fn run(&mut self, step: &Step) {
        self.now += Duration::from_millis(10);
        match *step {
            Step::Launch { executor } => self.launch(executor),
            Step::LaunchGroup { executor, is_default, count } => {
                self.launch_group(executor, is_default, count);
            }
            Step::LaunchConfined(variant) => self.launch_confined(variant),
            Step::Repeat(number) => {
                let position = number.checked_rem(self.launches.len());
                if let Some(launch) =
                    position.and_then(|position| self.launches.get(position).cloned())
                {
                    self.direct(launch);
                }
            }
            Step::Kill(number) => self.kill(number),
            Step::Preempt(number) => self.preempt(number),
            Step::Acknowledge(number) => self.acknowledge(number),
            Step::Started(number) => {
                if let Some((container_id, executor)) = self.choose(number, false) {
                    self.containers.insert(container_id.clone(), (executor.clone(), true));
                    self.take(Input::Started {
                        executor,
                        container_id,
                        process: process(),
                        networks: Vec::new(),
                        image_digest: None,
                        skipped_edits: None,
                    });
                }
            }
            Step::NotLaunched(number) => {
                if let Some((container_id, executor)) = self.choose(number, false) {
                    self.containers.remove(&container_id);
                    let error = LaunchFailure::Failed("no".to_owned());
                    self.take(Input::NotLaunched { executor, container_id, error });
                }
            }
            Step::Exited(number, status) => self.exited(number, status),
            Step::LaunchNested(number) => self.launch_client_container(number),
            Step::ClientStarted(number) => self.client_container_started(number),
            Step::ClientExited(number) => self.client_container_exited(number),
            Step::Discarded(number) => self.discarded(number),
            Step::RemoveClient(number) => self.remove_client_container(number),
            Step::ShutdownFramework => self.shut_framework_down(),
            Step::Wait => {
                self.now += Duration::from_secs(1);
                let now = self.now;
                while let Some(timer) = self.live.timers.take_due(now) {
                    self.take(Input::Due(timer));
                }
                assert!(self.live.idle_slots.is_empty(), "an idle slot ends within a second");
            }
            Step::Unknown => self.reconcile_unknown_task(),
            Step::Reconnect => {
                self.take(Input::Disconnected);
                self.connect();
            }
            Step::DeliverExit => {
                if let Some(key) = self.ended.pop_front() {
                    self.ledger.remove(&key);
                }
            }
            Step::Restart => self.restart(),
            Step::Shortage(shortage) => self.live.shortage = shortage,
        }
    }
}

/// Returns settings with short timeouts.
pub(super) fn settings() -> Settings {
    let second = Duration::from_secs(1);
    Settings {
        environment: Vec::new(),
        host_environment: Vec::new(),
        limited: vec!["mem"],
        policy: task_preparation::Policy::denying([]),
        work_dir: PathBuf::from("/w"),
        ip: "127.0.0.1".to_owned(),
        address: "127.0.0.1:5051".to_owned(),
        socket: None,
        confined_socket: None,
        speaks_tls: false,
        registration_timeout: second,
        reregistration_timeout: second,
        docker_stop_timeout: None,
        ignores_stop_timeout: false,
        default_container: None,
        shutdown_grace: second,
        recovery_timeout: second,
        session_id: "s".to_owned(),
        tokens: None,
        uuids: Arc::new(SequentialUuids::default()),
        acls: None,
    }
}

/// Generates the steps of one history.
fn steps(max: usize) -> impl Strategy<Value = Vec<Step>> {
    proptest::collection::vec(step(), 1..max)
}

proptest! {
    #[test]
    fn invariants_hold_for_any_history(steps in steps(80), defers in any::<bool>()) {
        let mut world = World::new();
        world.frozen_at = defers.then_some(world.now);
        for step in steps {
            world.run(&step);
            world.check();
        }
        world.frozen_at = None;
        world.decide(|_| ());
        // Once everything has terminated and is acknowledged, the state is empty.
        for _ in 0..10_000 {
            if world.state.tasks.is_empty() && world.state.executors.is_empty() {
                break;
            }
            world.run(&Step::Started(0));
            world.run(&Step::Exited(0, 0));
            world.run(&Step::Acknowledge(0));
            // A default executor waits for the client containers that it has killed.
            if !world.live.awaited_children.is_empty() {
                world.run(&Step::ClientStarted(0));
                world.run(&Step::ClientExited(0));
                world.run(&Step::Discarded(0));
            }
        }
        // Idle slots expire.
        world.run(&Step::Wait);
        world.end_client_containers();
        prop_assert_eq!(replay(&world.log), world.state.clone(), "replay reproduces the state");
        prop_assert!(world.state.tasks.is_empty() && world.state.executors.is_empty());
        prop_assert!(world.state.frameworks.is_empty());
        prop_assert!(!world.waits, "the framework was reported as stopped");
    }

    #[test]
    fn unregistering_agent_cleans_up_all_containers(before in steps(40), after in steps(40)) {
        let mut world = World::new();
        for step in before {
            world.run(&step);
        }
        world.leave();
        for step in after {
            if !world.has_left {
                world.run(&step);
            }
        }
        // An agent that has restarted in the meantime must be unregistered again.
        if !world.has_left {
            world.leave();
        }
        for _ in 0..10_000 {
            if world.has_left {
                break;
            }
            world.run(&Step::Started(0));
            world.run(&Step::Exited(0, 0));
            world.run(&Step::ClientStarted(0));
            world.run(&Step::ClientExited(0));
            world.run(&Step::Discarded(0));
        }
        prop_assert!(world.has_left);
    }

    #[test]
    fn compacted_log_replays_to_the_same_state(steps in steps(40)) {
        let mut world = World::new();
        for step in steps {
            world.run(&step);
        }
        let compacted = Event::Compacted(Box::new(world.state.clone()));
        let bytes = rmp_serde::to_vec_named(&compacted).expect("encoded");
        prop_assert_eq!(replay(&[bytes]), world.state);
    }
}

#[derive(Debug, Default)]
struct SequentialUuids(AtomicU64);

impl UuidSource for SequentialUuids {
    fn generate(&self) -> Uuid {
        // Reversed bits keep the sort order of ids independent of their age, as with random ids.
        Uuid::from_u64_pair(self.0.fetch_add(1, Ordering::Relaxed).reverse_bits(), 1)
    }
}

#[derive(Debug)]
struct NullOutlet;

impl<T> Outlet<T> for NullOutlet {
    fn try_send(&self, _message: T) -> bool {
        panic!("the state machine must send through effects")
    }

    fn queued(&self) -> usize {
        0
    }
}

pub(super) fn null_outlet<T>() -> Arc<dyn Outlet<T>> {
    Arc::new(NullOutlet)
}
