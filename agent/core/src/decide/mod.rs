//! The transition function: turns inputs into events and effects.
//!
//! Nothing here performs I/O or blocks. The runtime supplies inputs, persists the events and only then executes the
//! effects.

mod acknowledge;
mod call;
mod check;
mod client_container;
mod container;
mod container_end;
mod discard;
mod effect;
mod executor_children;
mod framework_slots;
mod gate;
mod grace;
mod group;
mod group_call;
mod input;
mod inventory;
mod kill;
mod launch;
mod leave;
pub mod live;
mod observations;
mod oversubscribe;
mod planned_check;
mod preparation;
mod reconcile;
mod recover;
mod replicas;
mod resources;
mod session;
mod settings;
mod shutdown;
mod slot_settings;
mod slots;
mod status;
mod subscribe;
mod termination;
#[cfg(test)]
mod tests;
mod timer;
mod totals;
mod uncounted;
mod update;
mod volumes;

use std::collections::BTreeMap;
use std::time::Instant;

use protocol::agents::{from_agent, to_agent};
use task_orders::{Notice, Order};

pub use self::call::{ExecutorCall, ExecutorRequest, ExecutorResponse};
pub use self::client_container::{ContainerCall, ContainerResponse};
pub use self::effect::{Effect, StopReason};
pub use self::input::{Correction, Input, Shortage};
use self::live::LiveState;
pub(crate) use self::live::Timer;
pub use self::preparation::Preparation;
pub use self::session::CAPABILITIES;
pub use self::settings::{Settings, UuidSource};
use crate::state::State;
use crate::state::apply::{PrunedEntries, apply};
use crate::state::event::Event;

/// The processing of a batch of inputs: the state that it changes, and the resulting events and effects.
#[derive(Debug)]
pub struct Transition<'a> {
    pub state: &'a mut State,
    pub live: &'a mut LiveState,
    pub settings: &'a Settings,
    pub now: Instant,
    /// Seconds since the epoch, for statuses.
    pub clock: f64,
    pub events: Vec<Event>,
    pub effects: Vec<Effect>,
    pub pruned: Vec<PrunedEntries>,
    /// The size of each framework's unacknowledged updates, in bytes. It is cached because a batch may hold an update
    /// for each of many tasks.
    waiting_bytes: BTreeMap<String, usize>,
}

impl<'a> Transition<'a> {
    pub fn new(
        state: &'a mut State,
        live: &'a mut LiveState,
        settings: &'a Settings,
        now: Instant,
        clock: f64,
    ) -> Self {
        let (events, effects, pruned) = (Vec::new(), Vec::new(), Vec::new());
        let waiting_bytes = BTreeMap::new();
        Self { state, live, settings, now, clock, events, effects, pruned, waiting_bytes }
    }

    /// Processes one input.
    pub fn take(&mut self, input: Input) {
        match input {
            Input::Greeting { reply } => self.greet(reply, false),
            Input::InventoryRequested { reply } => self.greet(reply, true),
            Input::Welcomed { welcome, outbound, reply } => self.welcome(welcome, outbound, reply),
            Input::Disconnected => self.disconnect(),
            Input::Directive(message) => self.direct(*message),
            Input::Order(order) => self.execute_order(*order),
            Input::Started {
                executor,
                container_id,
                process,
                networks,
                image_digest,
                skipped_edits,
            } => {
                self.container_started(
                    &executor,
                    &container_id,
                    process,
                    networks,
                    (image_digest, skipped_edits),
                );
            }
            Input::NotLaunched { executor, container_id, error } => {
                self.container_not_launched(&executor, &container_id, &error);
            }
            Input::Checked { executor, container_id, result, reply } => {
                self.checked(&executor, &container_id, result, reply);
            }
            Input::Exited { executor, container_id, exit } => {
                self.container_exited(&executor, &container_id, &exit);
            }
            Input::VolumesChanged { executor, container_id, outcomes } => {
                self.volumes_changed(&executor, &container_id, outcomes);
            }
            Input::Call { call, reply } => self.call(*call, reply),
            Input::ClientCall { container_id, call, reply } => {
                self.client_container_call(container_id, call, reply);
            }
            Input::ClientStarted { container_id, started } => {
                self.client_container_started(container_id, started);
            }
            Input::ClientExited { container_id, exit } => {
                self.client_container_exited(&container_id, &exit);
            }
            Input::Prepared { preparation, error } => self.prepared(preparation, error),
            Input::Replica(key, id, status, runs) => self.replica_changed(&key, &id, status, runs),
            Input::Observed(key, id, observation) => self.observed(key, &id, observation),
            Input::DataSpared(id) => self.data_spared(&id),
            Input::Visited(visits) => self.visited(visits),
            Input::Unclaimed(framework, data) => {
                self.notify(Notice::DataUnclaimed { framework, data });
            }
            Input::VolumesListed(volumes) => self.notify(Notice::VolumesListed { volumes }),
            Input::HostStopping(reply) => {
                self.live.host_shutdown = Some(reply);
                self.notify(Notice::HostStopping);
            }
            Input::SlotsProgressed(slots) => self.report_slots(slots),
            Input::Discarded { container_id } => self.discarded(&container_id),
            Input::Unsubscribed { executor, stream } => self.unsubscribed(&executor, stream),
            Input::Estimated(estimate) => self.estimated(estimate),
            Input::Corrected(corrections) => self.corrected(&corrections),
            Input::Unregister => self.unregister(),
            Input::Due(timer) => self.due(timer),
        }
        self.review_gates();
    }

    fn direct(&mut self, message: to_agent::Message) {
        use to_agent::Message as M;
        match message {
            M::Launch(launch) => self.launch(*launch),
            M::LaunchGroup(launch) => self.launch_group(*launch),
            M::Kill(kill) => self.kill(kill),
            M::Acknowledge(acknowledge) => self.acknowledge(acknowledge),
            M::FrameworkMessage(message) => self.framework_message(message),
            M::ShutdownExecutor(shutdown) => self.shutdown_executor(&shutdown),
            M::ShutdownFramework(shutdown) => self.shutdown_framework(&shutdown),
            M::Reconcile(reconcile) => self.reconcile(reconcile),
            M::Resources(resources) => self.resources(resources),
            M::Draining(draining) => self.drain(draining),
            M::FrameworkInfoChanged(changed) => self.framework_changed(*changed),
            M::Ping(_) => self.send(from_agent::Message::Pong(protocol::agents::Pong {})),
            M::Refused(refused) => self.refused(&refused),
            M::Unregistered(_) => self.unregistration(live::Unregistration::Confirmed),
            // The session handles these during registration.
            M::Welcome(_) | M::NotLeader(_) | M::InventoryRequest(_) => {}
        }
    }

    fn execute_order(&mut self, order: Order) {
        match order {
            Order::AssignSlots { framework, assignments } => {
                self.assign_slots(&framework, assignments);
            }
            Order::RemoveJob { framework, removal } => self.remove_job(&framework, removal),
            Order::Prepare { launch } => self.prepare(&launch),
            Order::Replica(order) => self.change_replicas(order),
            Order::AdvanceVolume { advance } => self.effect(Effect::AdvanceVolume(advance.into())),
            Order::AwaitMembers { count } => {
                if let Some(reply) = self.live.host_shutdown.take() {
                    self.effect(Effect::CountMembers(reply, count));
                }
            }
            Order::Observe { framework, task, inquiry } => {
                self.observe(framework, task, inquiry);
            }
        }
    }

    /// Applies an event to the state. It is checkpointed before the effects of this transition run.
    fn record(&mut self, event: Event) {
        self.update_totals(&event);
        let pruned = apply(self.state, &event);
        if pruned != PrunedEntries::default() {
            self.pruned.push(pruned);
        }
        self.events.push(event);
    }

    fn new_container_id(&self) -> String {
        self.settings.uuids.generate().to_string()
    }

    fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    fn send(&mut self, message: from_agent::Message) {
        self.effect(Effect::Send(Box::new(message)));
    }

    fn notify(&mut self, notice: Notice) {
        self.effect(Effect::Notify(Box::new(notice)));
    }

    fn confirm(&mut self, index: u64) {
        let index = self.done_with(index);
        self.send(from_agent::Message::Confirm(protocol::agents::Confirm { index }));
    }
}
