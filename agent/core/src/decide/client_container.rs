//! Handles client containers: nested and standalone containers launched through the operator API.

use std::os::fd::OwnedFd;
use std::time::Duration;

use agent_model::allocation::{Allocation, Limits};
use agent_model::error_text::error_chain;
use agent_model::exit::Exit;
use agent_model::launch::{
    ContainerLaunch, LaunchFailure, NestedLaunch, Process, RecoveredContainer,
};
use agent_model::{container_id, environment, sandbox_layout};
use futures::channel::oneshot;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::agent::response::WaitContainer;
use protocol::v1::{CommandInfo, TaskState};

use super::discard::Relaunch;
use super::live::LiveClientContainer;
use super::termination::{executor_ended, limit_exceeded};
use super::{Effect, Timer, Transition};
use crate::state::ClientContainer;
use crate::state::event::{ClientContainerChange, Event};
use crate::state::wire::Wire;

/// How long the exit status of a session stays available.
const SESSION_RETENTION: Duration = Duration::from_secs(60);

/// A client's call about one container.
#[derive(Debug)]
pub enum ContainerCall {
    /// `owner` is set for a session, which ends with that connection.
    Launch {
        launch: Box<LaunchContainer>,
        owner: Option<OwnedFd>,
    },
    /// Responds when the container terminates.
    Wait,
    Kill {
        signal: i32,
    },
    Remove,
}

/// The result of a [`ContainerCall`].
#[derive(Debug, Clone, PartialEq)]
pub enum ContainerResponse {
    Done,
    /// A container with this id exists.
    IsInUse,
    /// The container does not exist, or terminated before it could be killed.
    IsUnknown,
    /// The container is still running, so it cannot be removed.
    IsRunning,
    /// The launch failed for this reason.
    Refused(String),
    Ended(Box<WaitContainer>),
}

pub(super) type Reply = oneshot::Sender<ContainerResponse>;

impl Transition<'_> {
    pub(super) fn client_container_call(&mut self, id: String, call: ContainerCall, reply: Reply) {
        let client = self.state.client_containers.get(&id);
        let has_ended = client.is_some_and(|client| client.end.is_some());
        let response = match (call, client) {
            (ContainerCall::Launch { launch, owner }, _) => {
                // A client that supervises a daemon alternates launch and wait, and never removes the container.
                if has_ended && container_id::parent(&id).is_none() && !self.is_being_removed(&id) {
                    self.discard(id.clone(), true, None);
                }
                return self.launch_client_container(&id, *launch, owner, reply);
            }
            (call, None) if self.is_of_group(&id) => return self.group_call(id, &call, reply),
            // Removal is idempotent, because a client that missed the response retries.
            (ContainerCall::Remove, None) if self.has_known_ancestor(&id) => {
                ContainerResponse::Done
            }
            (_, None) => ContainerResponse::IsUnknown,
            (ContainerCall::Wait, Some(ClientContainer { end: Some(end), .. })) => {
                ContainerResponse::Ended(Box::new(end.0.clone()))
            }
            (ContainerCall::Wait, Some(_)) => {
                return add_waiting(
                    &mut self.live.client_containers.entry(id).or_default().waiting,
                    reply,
                );
            }
            (ContainerCall::Kill { .. }, _) if has_ended => ContainerResponse::IsUnknown,
            (ContainerCall::Kill { signal }, _) => {
                self.kill_client_container(&id, signal);
                ContainerResponse::Done
            }
            (ContainerCall::Remove, _) if has_ended => {
                return self.discard(id, true, Some((reply, ContainerResponse::Done)));
            }
            (ContainerCall::Remove, _) => ContainerResponse::IsRunning,
        };
        self.effect(Effect::RespondToClient(reply, response));
    }

    pub(super) fn launch_client_container(
        &mut self,
        id: &str,
        launch: LaunchContainer,
        owner: Option<OwnedFd>,
        reply: Reply,
    ) {
        if self.is_being_removed(id) {
            let waiting = self.live.relaunches.entry(id.to_owned()).or_default();
            if waiting.is_empty() {
                return waiting.push(Relaunch { launch, owner, reply });
            }
            return self.effect(Effect::RespondToClient(reply, ContainerResponse::IsInUse));
        }
        let parent = container_id::parent(id);
        let rejection = if self.is_container(id) || self.is_of_group(id) {
            Some(ContainerResponse::IsInUse)
        } else if self.live.leaving.is_some() {
            Some(ContainerResponse::Refused("this agent is leaving its cluster".to_owned()))
        } else if self.live.shortage.is_some() && owner.is_none() {
            // Sessions stay allowed, so that an operator can free disk space.
            Some(ContainerResponse::Refused(
                "not enough disk space to checkpoint the container".to_owned(),
            ))
        } else {
            parent.and_then(|parent| self.validate_parent(parent, owner.is_some()))
        };
        if let Some(response) = rejection {
            return self.effect(Effect::RespondToClient(reply, response));
        }
        let is_session = owner.is_some();
        let effect = if let Some(container) = self.executor_child(id, &launch) {
            Effect::LaunchExecutorChild(Box::new(container), owner)
        } else if parent.is_some() {
            let share = own_allocation(id, &launch);
            let (id, info) = (id.to_owned(), launch.container.clone());
            let command = launch.command.clone().unwrap_or_default();
            Effect::LaunchNested(Box::new(NestedLaunch { id, command, info, share, owner }))
        } else {
            Effect::LaunchStandalone(Box::new(self.standalone(id, &launch)))
        };
        let live = LiveClientContainer { launching: Some(reply), ..LiveClientContainer::default() };
        self.live.client_containers.insert(id.to_owned(), live);
        let launch = if parent.is_some() { without_command_line(launch) } else { launch };
        let launch = Box::new(Wire(launch));
        self.change_client_container(id, ClientContainerChange::Launched { launch, is_session });
        self.effect(effect);
    }

    pub(super) fn change_client_container(&mut self, id: &str, change: ClientContainerChange) {
        self.record(Event::Guest { container_id: id.to_owned(), change });
    }

    pub(super) fn is_container(&self, id: &str) -> bool {
        let is_of_executor = || {
            let mut executors = self.state.executors.values();
            executors.any(|executor| executor.container_id == id)
        };
        self.state.client_containers.contains_key(id) || is_of_executor()
    }

    /// Returns whether the container is nested under a known top-level container.
    fn has_known_ancestor(&self, id: &str) -> bool {
        let outermost = container_id::outermost(id);
        outermost != id && self.is_container(outermost)
    }

    /// Returns the rejection if the parent cannot host a nested container or session.
    fn validate_parent(&self, parent: &str, is_session: bool) -> Option<ContainerResponse> {
        if !is_session
            && self.state.client_containers.get(parent).is_some_and(|client| client.is_session)
        {
            let message = format!(
                "{parent} is a session and has no sandbox; use its parent container instead"
            );
            return Some(ContainerResponse::Refused(message));
        }
        if let Some((_, executor)) = self.default_executor(parent) {
            let is_terminating = executor.is_shut_down || executor.containers.is_empty();
            return is_terminating
                .then(|| ContainerResponse::Refused(format!("container {parent} is terminating")));
        }
        let of_task = self.live.containers.get(parent).map(|live| live.process);
        let of_client = self.live.client_containers.get(parent).map(|live| live.process);
        match of_task.or(of_client) {
            Some(Some(_)) => None,
            Some(None) => {
                Some(ContainerResponse::Refused(format!("container {parent} is not running yet")))
            }
            None if self.state.client_containers.contains_key(parent) => {
                Some(ContainerResponse::Refused(format!("container {parent} has terminated")))
            }
            None if self.is_container(parent) => {
                Some(ContainerResponse::Refused(format!("container {parent} is not running")))
            }
            None => Some(ContainerResponse::IsUnknown),
        }
    }

    fn standalone(&self, id: &str, launch: &LaunchContainer) -> ContainerLaunch {
        let command = launch.command.clone().unwrap_or_default();
        let sandbox = sandbox_layout::standalone(&self.settings.work_dir, id);
        ContainerLaunch {
            id: id.to_owned(),
            environment: environment::of_standalone(&self.settings.address, &sandbox),
            sandbox,
            is_standalone: true,
            user: command.user.clone().unwrap_or_default(),
            command,
            info: launch.container.clone(),
            share: share(launch),
            grace: super::grace::DEFAULT_KILL_GRACE,
            ..ContainerLaunch::default()
        }
    }

    pub(super) fn kill_client_container(&mut self, id: &str, signal: i32) {
        let container_id = id.to_owned();
        let live = self.live.client_containers.entry(container_id.clone()).or_default();
        // A container that has not started yet is cancelled, whatever the signal.
        live.is_killed |= live.process.is_none();
        let effect = if live.is_killed || signal == libc::SIGKILL {
            Effect::Kill { container_id, grace: Duration::ZERO }
        } else {
            Effect::Signal { container_id, number: signal }
        };
        self.effect(effect);
    }

    pub(super) fn client_container_started(
        &mut self,
        id: String,
        started: Result<Process, LaunchFailure>,
    ) {
        let live = self.live.client_containers.entry(id.clone()).or_default();
        let reply = live.launching.take();
        match started {
            Ok(process) => {
                live.process = Some(process);
                let is_killed = live.is_killed;
                if let Some(reply) = reply {
                    self.effect(Effect::RespondToClient(reply, ContainerResponse::Done));
                }
                if is_killed {
                    self.kill_client_container(&id, libc::SIGKILL);
                }
                self.await_client_container(id);
            }
            Err(error) => {
                let has_failed = !matches!(error, LaunchFailure::Cancelled);
                self.live.counts.container_launch_errors += u64::from(has_failed);
                let response = ContainerResponse::Refused(error_chain(&error));
                self.respond_to_waiters(&id, &ContainerResponse::IsUnknown);
                let with_sandbox = error != LaunchFailure::SandboxExists;
                self.discard(id, with_sandbox, reply.map(|reply| (reply, response)));
            }
        }
    }

    fn await_client_container(&mut self, container_id: String) {
        let client = self.state.client_containers.get(&container_id);
        let has_limits = client.is_some_and(|client| has_limits(&container_id, &client.launch));
        self.effect(Effect::AwaitClient { container_id, has_limits });
    }

    pub(super) fn client_container_exited(&mut self, id: &str, exit: &Exit) {
        let Some(client) =
            self.state.client_containers.get(id).filter(|client| client.end.is_none())
        else {
            return;
        };
        let is_session = client.is_session;
        let end = end_of(exit);
        self.respond_to_waiters(id, &ContainerResponse::Ended(Box::new(end.clone())));
        if self.is_orphaned(id) {
            self.discard(id.to_owned(), false, None);
        } else {
            if is_session {
                let timer = Timer::ExpireSession { container_id: id.to_owned() };
                self.live.timers.set(self.now + SESSION_RETENTION, timer);
            }
            self.change_client_container(id, ClientContainerChange::Ended(Wire(end)));
            self.clean_up(id.to_owned());
        }
        self.kill_nested_in(id);
        self.executor_child_stopped(id);
        self.leave_when_empty();
    }

    /// Returns whether the container's parent has terminated.
    fn is_orphaned(&self, id: &str) -> bool {
        let runs = |parent: &str| {
            let client = self.state.client_containers.get(parent);
            let is_client = client.is_some_and(|client| client.end.is_none());
            is_client
                || self.live.containers.contains_key(parent)
                || self.default_executor(parent).is_some()
        };
        container_id::parent(id).is_some_and(|parent| !runs(parent))
    }

    /// Kills and discards the containers nested in a terminated one, since clients can no longer address them.
    pub(super) fn kill_nested_in(&mut self, parent: &str) {
        let client_containers = self.state.client_containers.iter();
        let client_containers =
            client_containers.filter(|(id, _)| *id != parent && container_id::belongs(id, parent));
        let client_containers: Vec<_> =
            client_containers.map(|(id, client)| (id.clone(), client.end.is_some())).collect();
        for (id, has_ended) in client_containers {
            if has_ended {
                self.discard(id, false, None);
            } else {
                self.kill_client_container(&id, libc::SIGKILL);
            }
        }
    }

    /// Reapplies the limits of nested containers after their parent was resized. Under cgroups v1 they may have been
    /// capped by the parent's earlier, lower limits.
    pub(super) fn resize_nested_in(&mut self, parent: &str) {
        let client_containers = self.state.client_containers.iter().filter(|(id, client)| {
            let is_in_it = *id != parent && container_id::belongs(id, parent);
            is_in_it
                && self.live.client_containers.contains_key(*id)
                && has_limits(id, &client.launch)
        });
        let update = |(id, client): (&String, &ClientContainer)| Effect::Update {
            container_id: id.clone(),
            share: share(&client.launch),
        };
        self.effects.extend(client_containers.map(update));
    }

    /// Kills the standalone containers of an agent that is unregistering.
    pub(super) fn end_standalone(&mut self) {
        let is_standalone = |id: &&String| container_id::parent(id).is_none();
        let running: Vec<_> =
            self.running_client_containers().filter(is_standalone).cloned().collect();
        for id in running {
            self.kill_client_container(&id, libc::SIGKILL);
        }
    }

    pub(super) fn running_client_containers(&self) -> impl Iterator<Item = &String> {
        let client_containers =
            self.state.client_containers.iter().filter(|(_, client)| client.end.is_none());
        client_containers.map(|(id, _)| id)
    }

    /// Discards a session whose exit status has expired.
    pub(super) fn expire_session(&mut self, id: String) {
        if self
            .state
            .client_containers
            .get(&id)
            .is_some_and(|client| client.is_session && client.end.is_some())
        {
            self.discard(id, true, None);
        }
    }

    pub(super) fn respond_to_waiters(&mut self, id: &str, response: &ContainerResponse) {
        let live = self.live.client_containers.remove(id);
        for reply in live.into_iter().flat_map(|live| live.waiting) {
            self.effect(Effect::RespondToClient(reply, response.clone()));
        }
    }

    /// Resumes a client container that recovery has inspected.
    pub fn recover_client_container(&mut self, id: &str, found: RecoveredContainer) {
        let Some(client) = self.state.client_containers.get(id) else { return };
        let container_id = id.to_owned();
        match found {
            _ if client.end.is_some() => {
                if client.is_session || self.is_orphaned(id) {
                    self.discard(container_id, client.is_session, None);
                } else {
                    self.clean_up(container_id);
                }
            }
            // The runtime directory may have been wiped, so a standalone container's sandbox is kept for garbage
            // collection.
            RecoveredContainer::NeverRan => {
                let is_nested = container_id::parent(id).is_some();
                // Under a default executor, the directory may be the sandbox of a completed task.
                let with_sandbox = is_nested && self.executor_sandbox_above(id).is_none();
                self.discard(container_id, with_sandbox, None);
            }
            RecoveredContainer::Gone(exit) => self.client_container_exited(id, &exit),
            RecoveredContainer::Adopted { process } => {
                let has_limits = has_limits(id, &client.launch);
                if has_limits {
                    let (container_id, share) = (container_id.clone(), share(&client.launch));
                    self.effect(Effect::Update { container_id, share });
                }
                let is_killed = self.live.awaited_children.contains_key(id);
                let live =
                    LiveClientContainer { process, is_killed, ..LiveClientContainer::default() };
                self.live.client_containers.insert(container_id.clone(), live);
                if process.is_some() {
                    self.await_client_container(container_id);
                } else {
                    self.effect(Effect::AwaitClientStart { container_id, has_limits });
                }
            }
        }
    }
}

/// Adds a client that waits for termination, and periodically prunes disconnected clients.
pub(super) fn add_waiting(waiting: &mut Vec<Reply>, reply: Reply) {
    if waiting.len().is_power_of_two() {
        waiting.retain(|client| !client.is_canceled());
    }
    waiting.push(reply);
}

/// Reduces a launch's command to its user, for the checkpoint. Arguments and variables can be passwords, and recovery needs neither.
fn without_command_line(mut launch: LaunchContainer) -> LaunchContainer {
    let user_only = |full: CommandInfo| CommandInfo { user: full.user, ..CommandInfo::default() };
    launch.command = launch.command.take().map(user_only);
    launch
}

/// Returns whether a container has its own limits in addition to its parent's.
fn has_limits(id: &str, launch: &LaunchContainer) -> bool {
    let linux = launch.container.as_ref().and_then(|info| info.linux_info.as_ref());
    container_id::parent(id).is_none() || linux.is_some_and(|linux| !linux.share_cgroups())
}

/// Returns the resources of a nested container, which are empty if it shares its parent's cgroups.
pub(super) fn own_allocation(id: &str, launch: &LaunchContainer) -> Allocation {
    if has_limits(id, launch) { share(launch) } else { Allocation::default() }
}

fn share(launch: &LaunchContainer) -> Allocation {
    let limit = |name: &str| launch.limits.get(name).map(|limit| limit.value);
    let limits = Limits { cpus: limit("cpus"), mem: limit("mem") };
    Allocation { resources: launch.resources.clone(), limits, unreserved: 0 }
}

/// Builds the `WAIT_CONTAINER` response. A termination that the program did not cause gets a reason and a message.
pub(super) fn end_of(exit: &Exit) -> WaitContainer {
    let is_lost = exit.status.is_none();
    let termination = limit_exceeded(exit, TaskState::TaskFailed)
        .or_else(|| is_lost.then(|| executor_ended(exit)));
    let end = WaitContainer { exit_status: exit.status, ..WaitContainer::default() };
    match termination {
        None => end,
        Some(termination) => WaitContainer {
            state: Some(termination.state.into()),
            reason: Some(termination.reason.into()),
            message: Some(termination.message),
            limitation: termination.limitation,
            ..end
        },
    }
}
