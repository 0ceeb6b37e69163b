//! Decides which task of a namespace's framework takes over the [slot](TaskSlot) of an earlier one.
//!
//! An idle slot is a terminated container whose cleanup is postponed. Nothing is checkpointed: a restarted agent removes it
//! like any other container that it does not know.

use std::time::Duration;

use agent_model::container_id;
use agent_model::exit::Exit;
use agent_model::launch::{ContainerLaunch, TaskSlot};

use super::slot_settings::{IdleSlot, SlotSettings};
use super::{Timer, Transition};

/// How long a slot waits for a task.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Beyond this many containers and idle slots, each new container closes an idle slot, whose address others may need.
const ADDRESSES_MAX: usize = 128;

impl Transition<'_> {
    /// Returns the slot of a container that is about to be launched.
    pub(super) fn enter_slot(&mut self, container: &ContainerLaunch) -> Option<TaskSlot> {
        let of_namespace = |id: &str| self.state.framework_workload(id).is_some();
        let is_tenant = container.task.as_ref().is_some_and(|it| of_namespace(&it.framework_id));
        let settings = is_tenant.then(|| SlotSettings::of(container)).flatten().map(Box::new);
        let idle = &mut self.live.idle_slots;
        let found = idle.iter().rposition(|slot| Some(&slot.settings) == settings.as_ref());
        let predecessor = found.map(|position| idle.remove(position).container_id);
        if found.is_none()
            && !idle.is_empty()
            && idle.len() + self.live.containers.len() > ADDRESSES_MAX
        {
            let oldest = idle.remove(0);
            self.clean_up(oldest.container_id);
        }
        let live = self.live.containers.entry(container.id.clone()).or_default();
        (live.slot, live.predecessor) = (Some(settings?), predecessor.clone());
        Some(predecessor.map_or(TaskSlot::New, TaskSlot::After))
    }

    /// Cleans up the predecessor of a container whose launch has ended.
    pub(super) fn remove_predecessor(&mut self, container_id: &str) {
        let live = self.live.containers.get_mut(container_id);
        if let Some(predecessor) = live.and_then(|live| live.predecessor.take()) {
            self.clean_up(predecessor);
        }
    }

    /// Makes a terminated container an idle slot, if it has succeeded and nothing else can still use it.
    pub(super) fn keep_slot_or_clean_up(
        &mut self,
        id: &str,
        settings: Option<Box<SlotSettings>>,
        exit: &Exit,
    ) {
        let is_reusable = exit.leaves_slot
            && exit.status == Some(0)
            && exit.killed.is_none()
            && exit.limitation.is_none()
            && self.live.leaving.is_none()
            && self.live.draining.config.is_none()
            && !self.state.client_containers.keys().any(|it| container_id::belongs(it, id));
        let container_id = id.to_owned();
        let Some(settings) = settings.filter(|_| is_reusable) else {
            return self.clean_up(container_id);
        };
        // Its id stays in use, and a departing agent waits for it.
        self.live.cleaning.insert(container_id.clone(), Vec::new());
        self.live.idle_slots.push(IdleSlot { container_id: container_id.clone(), settings });
        self.live.timers.set(self.now + IDLE_TIMEOUT, Timer::IdleSlot { container_id });
    }

    /// Cleans up the selected idle slots.
    pub(super) fn close_idle_slots(&mut self, is_selected: impl Fn(&IdleSlot) -> bool) {
        let closed: Vec<_> = self.live.idle_slots.extract_if(.., |it| is_selected(it)).collect();
        for slot in closed {
            self.clean_up(slot.container_id);
        }
    }
}
