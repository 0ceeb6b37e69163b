//! Handles registration with the master, and disconnection.

use std::sync::Arc;

use agent_model::keys::{ExecutorKey, TaskKey};
use futures::channel::oneshot;
use protocol::agents::{
    Draining, ExecutorReport, FrameworkInfoChanged, Hello, TaskReport, Welcome,
};
use protocol::v1::agent_info::capability::Type as Capability;
use protocol::{rpc, v1};

use super::inventory::inventory;
use super::live::UPDATE_RETRY_FIRST;
use super::{Effect, Transition};
use crate::outlet::{Outbound, Outlet};
use crate::state::Identity;
use crate::state::apply::framework_id;
use crate::state::event::Event;
use crate::state::wire::Wire;

/// The Mesos capabilities of every agent.
pub const CAPABILITIES: [Capability; 7] = [
    Capability::MultiRole,
    Capability::HierarchicalRole,
    Capability::ReservationRefinement,
    Capability::ResizeVolume,
    Capability::AgentOperationFeedback,
    // The master kills the tasks individually, with capped grace periods.
    Capability::AgentDraining,
    // An agent without cgroups rejects a task with limits at launch.
    Capability::TaskResourceLimits,
];

impl Transition<'_> {
    /// Adopts the leader's new description of a framework that has tasks here.
    pub(super) fn framework_changed(&mut self, changed: FrameworkInfoChanged) {
        // On a full disk, the previous `FrameworkInfo` stays in use.
        let Some(framework) = changed.framework.filter(|_| self.live.shortage.is_none()) else {
            return;
        };
        if self.state.frameworks.contains_key(framework_id(&framework)) {
            self.record(Event::FrameworkChanged { framework: Wire(framework) });
        }
    }

    pub(super) fn greet(&mut self, reply: oneshot::Sender<Box<Hello>>, with_inventory: bool) {
        let mut hello = Box::new(self.hello());
        // An id without a cluster was assigned by another cluster manager.
        let is_foreign = hello.cluster_id.is_empty() && !hello.agent_id.is_empty();
        hello.inventory = (with_inventory || is_foreign).then(|| inventory(self.state));
        if with_inventory {
            self.note_inventory();
        }
        self.live.sent_estimate.clone_from(&self.live.estimate);
        self.live.exits_since_hello.clear();
        self.effect(Effect::Greet(reply, hello));
    }

    fn hello(&self) -> Hello {
        let identity = self.state.identity.clone();
        let (cluster_id, agent_id) = identity
            .map_or_else(Default::default, |identity| (identity.cluster_id, identity.agent_id));
        // For a known agent id, the master's resources are authoritative.
        let checkpointed = self.state.total.iter().filter(|_| agent_id.is_empty());
        let checkpointed_resources = checkpointed.map(|resource| resource.0.clone()).collect();
        let own = [task_launch::CAPABILITY, task_preparation::SETS_OWNERS];
        let capabilities = CAPABILITIES.map(i32::from).into_iter().chain(own);
        let capabilities = capabilities.chain(self.settings.policy.numbers());
        let capability = |number| v1::agent_info::Capability { r#type: Some(number) };
        Hello {
            version: rpc::VERSION,
            cluster_id,
            agent_id,
            info: self.state.info.as_ref().map(|info| info.0.clone()),
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            capabilities: capabilities.map(capability).collect(),
            tasks: self.task_reports(),
            executors: self.executor_reports(),
            last_launch_index: self.state.last_launch_index,
            session_id: self.settings.session_id.clone(),
            last_directive_index: self.state.last_directive_index,
            ip: self.settings.ip.clone(),
            speaks_tls: self.settings.speaks_tls,
            oversubscribed: self.live.estimate.clone(),
            tells_stops: true,
            running_frameworks: self.running_frameworks(),
            checkpointed_resources,
            term: self.state.term,
            inventory: None,
        }
    }

    fn task_reports(&self) -> Vec<TaskReport> {
        let report = |(key, task): (&TaskKey, &crate::state::Task)| TaskReport {
            framework_id: key.framework_id.clone(),
            task_id: key.task_id.clone(),
            executor_id: task.executor_id.clone().filter(|_| !task.is_command).unwrap_or_default(),
            state: task.state().into(),
        };
        self.state.tasks.iter().map(report).collect()
    }

    fn executor_reports(&self) -> Vec<ExecutorReport> {
        let running = self.state.executors.iter();
        let running = running.filter(|(_, executor)| !executor.has_ended && !executor.is_command);
        let report = |(key, executor): (&ExecutorKey, &crate::state::Executor)| ExecutorReport {
            framework_id: key.framework_id.clone(),
            executor_id: key.executor_id.clone(),
            container_id: executor.container_id.clone(),
        };
        running.map(report).collect()
    }

    /// Lists the frameworks with a starting or running container. A framework that is shutting down is still listed,
    /// although its tasks and command executors are not.
    fn running_frameworks(&self) -> Vec<String> {
        let executors = self.state.executors.iter();
        let running = executors.filter(|(_, executor)| !executor.has_ended);
        let mut running: Vec<_> = running.map(|(key, _)| key.framework_id.clone()).collect();
        running.dedup();
        running
    }

    /// Completes the registration, unless the leader has an older term or belongs to another cluster.
    pub(super) fn welcome(
        &mut self,
        welcome: Welcome,
        outbound: Arc<dyn Outlet<Outbound>>,
        reply: oneshot::Sender<bool>,
    ) {
        let known = self.state.identity.as_ref().filter(|known| !known.cluster_id.is_empty());
        let is_ours = known.is_none_or(|known| known.cluster_id == welcome.cluster_id);
        if !is_ours || welcome.term < self.state.term {
            self.effect(Effect::ConfirmWelcome(reply, false));
            return;
        }
        let Welcome { cluster_id, agent_id, term, hostname, .. } = welcome;
        let identity = Identity { cluster_id: cluster_id.clone(), agent_id: agent_id.clone() };
        let is_known = self.state.identity.as_ref() == Some(&identity) && self.state.term == term;
        if !is_known || self.state.taken != self.state.info {
            self.record(Event::Welcomed { cluster_id, agent_id, term });
        }
        self.live.is_connected = true;
        // The leader resends the drain configuration if there is one.
        self.live.draining = Draining::default();
        self.live.master_hostname = Some(hostname).filter(|hostname| !hostname.is_empty());
        self.effect(Effect::Attach(outbound));
        self.effect(Effect::ConfirmWelcome(reply, true));
        self.send_unregistration();
        self.send_estimate();
        let pending: Vec<TaskKey> = self.state.tasks.keys().cloned().collect();
        for task in pending.into_iter().filter(|_| !crate::planted("UpdatesForgotten")) {
            self.live.retries.insert(task.clone(), UPDATE_RETRY_FIRST);
            self.send_oldest(&task);
        }
        for (executor, status) in std::mem::take(&mut self.live.exits_since_hello) {
            self.send_exited(&executor, status);
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.live.is_connected = false;
        self.live.master_hostname = None;
        self.effect(Effect::Detach);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use protocol::agents::from_agent;

    use super::*;
    use crate::decide::live::LiveState;
    use crate::decide::tests::{null_outlet, settings};
    use crate::state::State;

    #[test]
    fn an_exit_between_hello_and_welcome_is_reported_on_the_new_stream() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let mut transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        let key = |id: &str| ExecutorKey { framework_id: "f".into(), executor_id: id.into() };
        transition.send_exited(&key("before"), 1);
        transition.greet(oneshot::channel().0, false);
        transition.send_exited(&key("between"), 9);
        transition.welcome(Welcome::default(), null_outlet(), oneshot::channel().0);

        let mut exits = Vec::new();
        for effect in transition.effects.iter().skip_while(|it| !matches!(it, Effect::Attach(_))) {
            if let Effect::Send(message) = effect
                && let from_agent::Message::ExecutorExited(exit) = &**message
            {
                exits.push((exit.executor_id.as_str(), exit.status));
            }
        }
        assert_eq!(exits, [("between", 9)]);
    }
}
