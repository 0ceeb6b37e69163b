//! The shims of task slots on a simulated host, with the real queue, and the agent's reports about them.

use std::time::Duration;

use agent_core::decide::Input;
use agent_model::exit::Exit;
use task_slots::{Assignment, Next, Queue, Step, Usage, task_of_index};

use super::Agent;
use crate::client::container::{Slot, SlotEvent};
use crate::client::{ContainerEvent, ProcessState};
use crate::environment::Environment;
use crate::sim_event::SimEvent;

const REPORT_MS_MAX: u64 = 300;
const SHORT_MS_MAX: u64 = 150;
const LONG_MS_MAX: u64 = 3_000;

/// What every simulated index uses.
pub(super) const USAGE: Usage = Usage { cpu_us: 1500, memory_kb: 2048 };

/// Returns the usage of the successes that the scheduler has not confirmed.
pub(super) fn unrecorded(queue: &Queue) -> Vec<Usage> {
    vec![USAGE; queue.position().saturating_sub(queue.recorded()) as usize]
}

impl Agent {
    /// Starts the container's own index.
    pub(super) fn open_slot(&mut self, id: &str, task: &str, env: &mut Environment) {
        let Some(container) = self.containers.all.get_mut(id) else { return };
        let queue = Queue::new(Duration::from_millis(env.now));
        container.slot = Some(Slot { queue, task: task.to_owned(), is_settled: false });
        self.run_index(id, env);
    }

    pub(super) fn assign(&mut self, id: &str, assignment: &Assignment, env: &mut Environment) {
        let Some(slot) = self.running_slot(id) else { return };
        slot.is_settled = assignment.next == Next::Closed;
        slot.queue.assign(assignment);
        self.step_slot(id, env);
    }

    pub(super) fn close_slot(&mut self, id: &str, env: &mut Environment) {
        if let Some(slot) = self.running_slot(id) {
            slot.queue.close();
            self.step_slot(id, env);
        }
    }

    pub(super) fn slot_event(&mut self, id: &str, event: &SlotEvent, env: &mut Environment) {
        let (now, current) = (Duration::from_millis(env.now), self.up.then_some(self.generation));
        let Some(slot) = self.running_slot(id) else { return };
        match *event {
            SlotEvent::Exit(false) => self.end_slot(id, 1 << 8, env),
            SlotEvent::Exit(true) => {
                env.oracle.workloads.indexes.succeeded(&slot.task);
                slot.queue.succeeded(now);
                self.step_slot(id, env);
            }
            SlotEvent::Timeout => self.step_slot(id, env),
            SlotEvent::Poll(generation) if current == Some(generation) && !slot.is_settled => {
                let progress = slot.queue.progress(now);
                let earlier = unrecorded(&slot.queue);
                let executor = self.containers.all[id].executor.clone();
                self.inputs.extend(
                    progress.map(|it| Input::SlotsProgressed(vec![(executor, it, earlier)])),
                );
                self.watch_slot(id, env);
            }
            SlotEvent::Poll(_) => {}
        }
    }

    pub(super) fn watch_slot(&self, id: &str, env: &mut Environment) {
        let poll = ContainerEvent::Slot(SlotEvent::Poll(self.generation));
        self.schedule(id, REPORT_MS_MAX, poll, env);
    }

    /// Starts the next index of an idle slot, or ends the slot.
    fn step_slot(&mut self, id: &str, env: &mut Environment) {
        let now = Duration::from_millis(env.now);
        let Some(slot) = self.running_slot(id) else { return };
        slot.queue.expire(now);
        if !slot.queue.progress(now).is_some_and(|it| it.is_idle) {
            return;
        }
        match slot.queue.step(now) {
            Step::Start(index) => {
                slot.queue.started(now);
                slot.task = task_of_index(&slot.task, index);
                let finding = env.oracle.workloads.index_started(&slot.task, true);
                env.oracle.record(finding);
                self.run_index(id, env);
            }
            Step::Wait => self.await_deadline(id, env),
            Step::Exit => self.end_slot(id, 0, env),
        }
    }

    fn run_index(&mut self, id: &str, env: &mut Environment) {
        let within_ms = if env.rng.chance(30) { LONG_MS_MAX } else { SHORT_MS_MAX };
        let exit = ContainerEvent::Slot(SlotEvent::Exit(env.rng.chance(970)));
        self.schedule(id, within_ms, exit, env);
        self.await_deadline(id, env);
    }

    fn await_deadline(&mut self, id: &str, env: &mut Environment) {
        let Some(at) = self.running_slot(id).and_then(|it| it.queue.deadline()) else { return };
        let event = ContainerEvent::Slot(SlotEvent::Timeout);
        let delay_ms = (at.as_millis() as u64).saturating_sub(env.now);
        env.after(delay_ms, SimEvent::Container(self.number, id.to_owned(), event));
    }

    fn end_slot(&mut self, id: &str, status: i32, env: &mut Environment) {
        if let Some(slot) = self.running_slot(id) {
            slot.queue.close();
        }
        let exit = Exit { status: Some(status), ..Exit::default() };
        self.schedule(id, 1, ContainerEvent::Exit(exit), env);
    }

    fn running_slot(&mut self, id: &str) -> Option<&mut Slot> {
        let container = self.containers.all.get_mut(id)?;
        container.slot.as_mut().filter(|_| container.process_state == ProcessState::Running)
    }
}
