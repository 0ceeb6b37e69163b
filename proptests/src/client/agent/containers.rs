//! The processes on a simulated host: command tasks, and custom executors that use the v1 executor API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_core::decide::{ExecutorCall, ExecutorRequest, Input};
use agent_model::exit::{Exit, KillReason, Limitation, LimitedResource};
use agent_model::keys::ExecutorKey;
use agent_model::launch::{ContainerLaunch, LaunchFailure, Process};
use futures::channel::oneshot;
use protocol::v1::executor::{Event, call, event};
use protocol::v1::{self, TaskState};
use statemachine::resources::Scalar;

use super::Agent;
use super::settings::NullOutlet;
use crate::client::compose_file::STEP;
use crate::client::container::{Awaited, SERVICE};
use crate::client::job_owner::SHORT_ARRAY;
use crate::client::metered_file::JOBS;
use crate::client::site_file::MONITOR_MS;
use crate::client::{Container, ContainerEvent, ProcessState, Program};
use crate::environment::Environment;
use crate::invariants::{bandwidth, launches};
use crate::sim_event::SimEvent;

pub(super) const PROCESS: Process = Process { pid: 2, start_time_ticks: 1 };
const TASK_MS_MAX: u64 = 8_000;
const STEP_MS_MAX: u64 = 3_000;
const CRASH_MS_MAX: u64 = 300;
/// How often a kill cancels a launch in progress. The other launches have reached their shim, and start first.
const CANCEL_PERMILLE: u64 = 700;
/// How often a host evicts the task of a job because a service needs its memory.
const RECLAIM_PERMILLE: u64 = 150;

impl Agent {
    /// Kills one of its custom executors.
    pub fn crash_executor(&mut self, env: &mut Environment) {
        let custom: Vec<_> =
            self.containers.all.iter().filter(|(_, it)| it.command.is_none()).collect();
        if let Some((id, _)) = env.rng.pick(&custom) {
            self.schedule(id, 1, exit(9, None), env);
        }
    }

    /// Handles an event in a container, whether or not the agent is running.
    pub fn process(&mut self, id: &str, event: ContainerEvent, env: &mut Environment) {
        let container = self
            .containers
            .all
            .get_mut(id)
            .filter(|it| !matches!(it.process_state, ProcessState::Ended(_)));
        let Some(container) = container else { return };
        match event {
            ContainerEvent::Start => {
                container.process_state = ProcessState::Running;
                match container.command.clone() {
                    Some(task) => self.run_task(id, &task, env),
                    None => self.schedule(id, 50, ContainerEvent::Subscribe, env),
                }
            }
            ContainerEvent::Exit(mut exit) => {
                exit.position = container.slot.as_ref().map(|it| it.queue.position());
                exit.accounting = container.slot.as_ref().map(|slot| {
                    Box::new(::task_slots::Accounting {
                        exit_code: exit.status.map(|status| (status >> 8) as u8),
                        usage: Some(super::task_slots::USAGE),
                        earlier: super::task_slots::unrecorded(&slot.queue),
                    })
                });
                if let Some(task) = &container.command {
                    if exit.status == Some(0) && container.slot.is_none() {
                        env.oracle.workloads.indexes.succeeded(&task.task_id.value);
                    }
                    env.oracle.workloads.exited(&task.task_id.value, exit.status == Some(0));
                }
                container.process_state = ProcessState::Ended(exit);
                container.cpus.clear();
            }
            ContainerEvent::Probe(generation) => self.probe(id, generation, env),
            ContainerEvent::Slot(event) => self.slot_event(id, &event, env),
            ContainerEvent::Subscribe if container.command.is_some() => {}
            ContainerEvent::Subscribe => {
                let request = ExecutorRequest::Subscribe(
                    container.unacknowledged.clone(),
                    Arc::new(NullOutlet),
                );
                self.inputs.push_back(executor_call(container, request));
            }
            ContainerEvent::Finish(task, state) => {
                if container.cpus.remove(&task).is_some() {
                    self.update(id, &task, state);
                }
            }
        }
        self.notify(id);
        self.drain(env);
    }

    pub(super) fn schedule(
        &self,
        id: &str,
        within_ms: u64,
        event: ContainerEvent,
        env: &mut Environment,
    ) {
        let delay_ms = env.rng.between(1, within_ms);
        env.after(delay_ms, SimEvent::Container(self.number, id.to_owned(), event));
    }

    pub(super) fn launch(
        &mut self,
        executor: ExecutorKey,
        launch: &ContainerLaunch,
        env: &mut Environment,
    ) {
        let id = &launch.id;
        let task = self.state.task_in(&executor, id);
        let command = task.and_then(|key| self.state.tasks.get(&key)?.info.as_deref().cloned());
        let container = Container {
            executor,
            command,
            user: launch.user.clone(),
            process_state: ProcessState::Starting,
            healthy_at: None,
            image_digest: None,
            awaited: Some(Awaited::Start),
            slot: None,
            cpus: BTreeMap::new(),
            unacknowledged: call::Subscribe::default(),
        };
        self.containers.all.insert(id.clone(), container);
        self.schedule(id, 50, ContainerEvent::Start, env);
    }

    pub(super) fn kill(&mut self, id: &str, grace: Duration, env: &mut Environment) {
        let is_starting = self
            .containers
            .all
            .get(id)
            .is_some_and(|container| container.process_state == ProcessState::Starting);
        if is_starting
            && env.rng.chance(CANCEL_PERMILLE)
            && let Some(Container { executor, .. }) = self.containers.all.remove(id)
        {
            env.note(format_args!(
                "agent {} cancels the launch of {}",
                self.number, executor.executor_id
            ));
            return self.inputs.push_back(Input::NotLaunched {
                executor,
                container_id: id.to_owned(),
                error: LaunchFailure::Cancelled,
            });
        }
        self.close_slot(id, env);
        if let Some(task) = self.containers.all.get(id).and_then(|it| it.command.as_ref()) {
            env.oracle.signalled(&task.task_id.value);
        }
        self.schedule(id, grace.as_millis() as u64, exit(9, Some(KillReason::Ordered)), env);
    }

    pub(super) fn wait_for(&mut self, id: &str, awaited: Awaited) {
        if let Some(container) = self.containers.all.get_mut(id) {
            container.awaited = Some(awaited);
        }
        self.notify(id);
    }

    fn notify(&mut self, id: &str) {
        let Some(container) = self.containers.all.get_mut(id) else { return };
        let (executor, container_id) = (container.executor.clone(), id.to_owned());
        self.inputs.push_back(match (container.awaited, &container.process_state) {
            (Some(Awaited::Start), ProcessState::Running | ProcessState::Ended(_)) => {
                Input::Started {
                    executor,
                    container_id,
                    process: PROCESS,
                    networks: Vec::new(),
                    image_digest: container.image_digest.clone(),
                    skipped_edits: None,
                }
            }
            (Some(Awaited::Exit), ProcessState::Ended(exit)) => {
                Input::Exited { executor, container_id, exit: exit.clone() }
            }
            _ => return,
        });
        container.awaited = None;
    }

    fn run_task(&mut self, id: &str, task: &v1::TaskInfo, env: &mut Environment) {
        let running = self.containers.all.values().flat_map(|it| it.cpus.keys());
        env.oracle.record(launches::alone(&task.task_id.value, running));
        let Some(container) = self.containers.all.get_mut(id) else { return };
        let (framework, task_id) =
            (container.executor.framework_id.as_str(), task.task_id.value.as_str());
        env.note(format_args!("agent {} launches {task_id} of {framework}", self.number));
        let finding = env.oracle.launches.started(self.number, &(framework.into(), task_id.into()));
        // A restored scheduler cannot know the ids of the tasks that started and ended after the backup.
        let program = Program::of(task);
        if program.is_none() || env.oracle.workloads.restores == 0 {
            env.oracle.record(finding);
        }
        container.cpus.insert(task_id.to_owned(), cpus(&task.resources));
        let (status, state) = if env.rng.chance(850) {
            (0, TaskState::TaskFinished)
        } else {
            (1 << 8, TaskState::TaskFailed)
        };
        let end = match container.command {
            Some(_) => exit(status, None),
            None => ContainerEvent::Finish(task_id.to_owned(), state),
        };
        if program.as_ref().is_some_and(|it| it.crashes(self.number, env.healed)) {
            let within_ms = if program.as_ref().is_some_and(Program::is_site) {
                MONITOR_MS
            } else {
                CRASH_MS_MAX
            };
            self.schedule(id, within_ms, exit(1 << 8, None), env);
        } else if program.as_ref().is_some_and(|it| it.workload == SHORT_ARRAY) {
            // Some agents ignore the marker.
            if task_launch::LaunchMessage::of(task, None).is_ok_and(|message| message.may_be_slot)
                && env.rng.chance(900)
            {
                self.open_slot(id, task_id, env);
            } else {
                self.schedule(id, CRASH_MS_MAX, exit(0, None), env);
            }
        } else if program.as_ref().is_some_and(|program| program.workload == STEP) {
            self.schedule(id, STEP_MS_MAX, exit(0, None), env);
        } else if program.as_ref().is_some_and(|program| program.workload == JOBS[0])
            && env.rng.chance(RECLAIM_PERMILLE)
        {
            env.oracle.workloads.reclaimed(task_id);
            self.schedule(id, TASK_MS_MAX, eviction(), env);
        } else if !program.as_ref().map_or(task.name.ends_with(SERVICE), Program::is_service) {
            self.schedule(id, TASK_MS_MAX, end, env);
        }
        if let Some(program) = program {
            let running = self
                .containers
                .all
                .values()
                .filter(|other| other.process_state == ProcessState::Running);
            env.oracle.record(bandwidth::started(
                task,
                &program,
                running.filter_map(|other| other.command.as_ref()),
            ));
            if env.is_metered {
                env.oracle.record(launches::hooked(task, &self.info.hostname));
            }
            self.run_program(id, task, program, env);
        }
        let used = self.containers.all.values().flat_map(|it| it.cpus.values()).sum();
        env.oracle.record(launches::fits(
            self.number,
            Scalar(used),
            Scalar(cpus(&self.info.resources)),
        ));
    }

    /// Passes an event to a custom executor.
    pub(super) fn deliver(&mut self, key: &ExecutorKey, event: Event, env: &mut Environment) {
        let found = self
            .containers
            .all
            .iter_mut()
            .find(|(_, it)| it.executor == *key && it.process_state == ProcessState::Running);
        let Some((id, container)) = found else { return };
        let (id, pending) = (id.clone(), &mut container.unacknowledged);
        if event.r#type() == event::Type::Shutdown {
            self.schedule(&id, 500, exit(0, None), env);
        } else if let Some(done) = event.acknowledged {
            pending.unacknowledged_tasks.retain(|task| task.task_id != done.task_id);
            pending.unacknowledged_updates.retain(|update| update.status.uuid() != done.uuid);
        } else if let Some(event::Launch { task }) = event.launch {
            pending.unacknowledged_tasks.push(task.clone());
            self.run_task(&id, &task, env);
            self.update(&id, &task.task_id.value, TaskState::TaskRunning);
        } else if let Some(kill) = event.kill {
            self.schedule(
                &id,
                500,
                ContainerEvent::Finish(kill.task_id.value, TaskState::TaskKilled),
                env,
            );
        }
    }

    fn update(&mut self, id: &str, task: &str, state: TaskState) {
        let Some(container) = self.containers.all.get_mut(id) else { return };
        let status = v1::TaskStatus {
            task_id: task.into(),
            state: state.into(),
            source: Some(v1::task_status::Source::Executor.into()),
            uuid: Some(self.settings.uuids.generate().as_bytes().to_vec()),
            ..v1::TaskStatus::default()
        };
        container
            .unacknowledged
            .unacknowledged_updates
            .push(call::Update { status: status.clone() });
        self.inputs.push_back(executor_call(container, ExecutorRequest::Update(Box::new(status))));
    }
}

fn executor_call(container: &Container, request: ExecutorRequest) -> Input {
    Input::Call {
        call: Box::new(ExecutorCall { executor: container.executor.clone(), request }),
        reply: oneshot::channel().0,
    }
}

fn exit(status: i32, killed: Option<KillReason>) -> ContainerEvent {
    ContainerEvent::Exit(Exit { status: Some(status), killed, ..Exit::default() })
}

fn eviction() -> ContainerEvent {
    let limitation = Limitation {
        resource: LimitedResource::Borrowed,
        message: "the host is short of memory".into(),
    };
    ContainerEvent::Exit(Exit { status: Some(9), limitation: Some(limitation), ..Exit::default() })
}

/// Sums the non-revocable CPUs, in thousandths.
fn cpus(resources: &[v1::Resource]) -> i64 {
    let cpus = resources.iter().filter(|it| it.name == "cpus" && it.revocable.is_none());
    cpus.filter_map(|it| it.scalar.as_ref()).map(|it| Scalar::from_f64(it.value).0).sum()
}
