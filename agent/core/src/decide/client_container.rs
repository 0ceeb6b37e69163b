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
use protocol::v1::TaskState;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::agent::response::WaitContainer;

use super::discard::Relaunch;
use super::live::LiveClientContainer;
use super::termination::{executor_ended, overstepped};
use super::{Effect, Timer, Transition};
use crate::state::ClientContainer;
use crate::state::event::{ClientContainerChange, Event};
use crate::state::wire::Wire;

/// How long the end of a session can be asked for.
const SESSION_MEMORY: Duration = Duration::from_secs(60);

/// What a client wants of a container that it names.
#[derive(Debug)]
pub enum ContainerCall {
    /// `owner` is set for a session, which ends with that connection.
    Launch {
        launch: Box<LaunchContainer>,
        owner: Option<OwnedFd>,
    },
    /// The answer comes with its end.
    Wait,
    Kill {
        signal: i32,
    },
    Remove,
}

/// What becomes of a [`ContainerCall`].
#[derive(Debug, Clone, PartialEq)]
pub enum ContainerResponse {
    Done,
    /// There is a container of this id.
    IsInUse,
    /// There is none, or it has ended before it could be killed.
    IsUnknown,
    /// It has not ended, and so it cannot be removed.
    IsRunning,
    /// It could not be launched, for this reason.
    Refused(String),
    Ended(Box<WaitContainer>),
}

pub(super) type Reply = oneshot::Sender<ContainerResponse>;

impl Transition<'_> {
    pub(super) fn guest_call(&mut self, id: String, call: ContainerCall, reply: Reply) {
        let guest = self.state.guests.get(&id);
        let has_ended = guest.is_some_and(|guest| guest.end.is_some());
        let answer = match (call, guest) {
            (ContainerCall::Launch { launch, owner }, _) => {
                // Who keeps a daemon running launches and waits in turn, and removes nothing.
                if has_ended && container_id::parent(&id).is_none() && !self.is_going(&id) {
                    self.discard(id.clone(), true, None);
                }
                return self.launch_guest(&id, *launch, owner, reply);
            }
            (call, None) if self.is_of_group(&id) => return self.group_call(id, &call, reply),
            // Who did not hear that it was removed says so again.
            (ContainerCall::Remove, None) if self.has_host(&id) => ContainerResponse::Done,
            (_, None) => ContainerResponse::IsUnknown,
            (ContainerCall::Wait, Some(ClientContainer { end: Some(end), .. })) => {
                ContainerResponse::Ended(Box::new(end.0.clone()))
            }
            (ContainerCall::Wait, Some(_)) => {
                return add_waiting(&mut self.live.guests.entry(id).or_default().waiting, reply);
            }
            (ContainerCall::Kill { .. }, _) if has_ended => ContainerResponse::IsUnknown,
            (ContainerCall::Kill { signal }, _) => {
                self.kill_guest(&id, signal);
                ContainerResponse::Done
            }
            (ContainerCall::Remove, _) if has_ended => {
                return self.discard(id, true, Some((reply, ContainerResponse::Done)));
            }
            (ContainerCall::Remove, _) => ContainerResponse::IsRunning,
        };
        self.effect(Effect::AnswerGuest(reply, answer));
    }

    pub(super) fn launch_guest(
        &mut self,
        id: &str,
        launch: LaunchContainer,
        owner: Option<OwnedFd>,
        reply: Reply,
    ) {
        if self.is_going(id) {
            let waiting = self.live.relaunches.entry(id.to_owned()).or_default();
            if waiting.is_empty() {
                return waiting.push(Relaunch { launch, owner, reply });
            }
            return self.effect(Effect::AnswerGuest(reply, ContainerResponse::IsInUse));
        }
        let host = container_id::parent(id);
        let refused = if self.is_container(id) || self.is_of_group(id) {
            Some(ContainerResponse::IsInUse)
        } else if self.live.leaving.is_some() {
            Some(ContainerResponse::Refused("this agent is leaving its cluster".to_owned()))
        } else if self.live.shortage.is_some() && owner.is_none() {
            // By a session somebody may make room.
            Some(ContainerResponse::Refused(
                "not enough disk space to checkpoint the container".to_owned(),
            ))
        } else {
            host.and_then(|host| self.refuse_host(host, owner.is_some()))
        };
        if let Some(answer) = refused {
            return self.effect(Effect::AnswerGuest(reply, answer));
        }
        let is_session = owner.is_some();
        let effect = if let Some(container) = self.executor_child(id, &launch) {
            Effect::LaunchExecutorChild(Box::new(container), owner)
        } else if host.is_some() {
            let share = own_allocation(id, &launch);
            let (id, info) = (id.to_owned(), launch.container.clone());
            let command = launch.command.clone().unwrap_or_default();
            Effect::LaunchGuest(Box::new(NestedLaunch { id, command, info, share, owner }))
        } else {
            Effect::LaunchStandalone(Box::new(self.standalone(id, &launch)))
        };
        let live = LiveClientContainer { launching: Some(reply), ..LiveClientContainer::default() };
        self.live.guests.insert(id.to_owned(), live);
        let launch = Box::new(Wire(launch));
        self.change_guest(id, ClientContainerChange::Launched { launch, is_session });
        self.effect(effect);
    }

    pub(super) fn change_guest(&mut self, id: &str, change: ClientContainerChange) {
        self.record(Event::Guest { container_id: id.to_owned(), change });
    }

    pub(super) fn is_container(&self, id: &str) -> bool {
        let is_of_executor = || {
            let mut executors = self.state.executors.values();
            executors.any(|executor| executor.container_id == id)
        };
        self.state.guests.contains_key(id) || is_of_executor()
    }

    /// Whether a container would live in one that is known.
    fn has_host(&self, id: &str) -> bool {
        let outermost = container_id::outermost(id);
        outermost != id && self.is_container(outermost)
    }

    /// Why nothing, or no session, can live in a container, if that is so.
    fn refuse_host(&self, host: &str, is_session: bool) -> Option<ContainerResponse> {
        if !is_session && self.state.guests.get(host).is_some_and(|guest| guest.is_session) {
            let why =
                format!("{host} is a session and has no sandbox; use its parent container instead");
            return Some(ContainerResponse::Refused(why));
        }
        if let Some((_, executor)) = self.default_executor(host) {
            let is_terminating = executor.is_shut_down || executor.containers.is_empty();
            return is_terminating
                .then(|| ContainerResponse::Refused(format!("container {host} is terminating")));
        }
        let of_task = self.live.containers.get(host).map(|live| live.process);
        let of_guest = self.live.guests.get(host).map(|live| live.process);
        match of_task.or(of_guest) {
            Some(Some(_)) => None,
            Some(None) => {
                Some(ContainerResponse::Refused(format!("container {host} is not running yet")))
            }
            None if self.state.guests.contains_key(host) => {
                Some(ContainerResponse::Refused(format!("container {host} has terminated")))
            }
            None if self.is_container(host) => {
                Some(ContainerResponse::Refused(format!("container {host} is not running")))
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
            grace: super::container::DEFAULT_KILL_GRACE,
            ..ContainerLaunch::default()
        }
    }

    pub(super) fn kill_guest(&mut self, id: &str, signal: i32) {
        let container_id = id.to_owned();
        let live = self.live.guests.entry(container_id.clone()).or_default();
        // One that does not run yet is not started, whatever the signal.
        live.is_killed |= live.process.is_none();
        let effect = if live.is_killed || signal == libc::SIGKILL {
            Effect::Kill { container_id, grace: Duration::ZERO }
        } else {
            Effect::Signal { container_id, number: signal }
        };
        self.effect(effect);
    }

    pub(super) fn guest_started(&mut self, id: String, started: Result<Process, LaunchFailure>) {
        let live = self.live.guests.entry(id.clone()).or_default();
        let reply = live.launching.take();
        match started {
            Ok(process) => {
                live.process = Some(process);
                let is_killed = live.is_killed;
                if let Some(reply) = reply {
                    self.effect(Effect::AnswerGuest(reply, ContainerResponse::Done));
                }
                if is_killed {
                    self.kill_guest(&id, libc::SIGKILL);
                }
                self.await_guest(id);
            }
            Err(error) => {
                let has_failed = !matches!(error, LaunchFailure::Cancelled);
                self.live.counts.container_launch_errors += u64::from(has_failed);
                let answer = ContainerResponse::Refused(error_chain(&error));
                self.answer_waiting(&id, &ContainerResponse::IsUnknown);
                let with_sandbox = error != LaunchFailure::SandboxExists;
                self.discard(id, with_sandbox, reply.map(|reply| (reply, answer)));
            }
        }
    }

    fn await_guest(&mut self, container_id: String) {
        let guest = self.state.guests.get(&container_id);
        let has_limits = guest.is_some_and(|guest| has_limits(&container_id, &guest.launch));
        self.effect(Effect::AwaitGuest { container_id, has_limits });
    }

    pub(super) fn guest_exited(&mut self, id: &str, exit: &Exit) {
        let Some(guest) = self.state.guests.get(id).filter(|guest| guest.end.is_none()) else {
            return;
        };
        let is_session = guest.is_session;
        let end = end_of(exit);
        self.answer_waiting(id, &ContainerResponse::Ended(Box::new(end.clone())));
        if self.is_alone(id) {
            self.discard(id.to_owned(), false, None);
        } else {
            if is_session {
                let timer = Timer::Forget { container_id: id.to_owned() };
                self.live.timers.set(self.now + SESSION_MEMORY, timer);
            }
            self.change_guest(id, ClientContainerChange::Ended(Wire(end)));
            self.clean_up(id.to_owned());
        }
        self.end_guests_in(id);
        self.executor_child_stopped(id);
        self.leave_when_empty();
    }

    /// Whether the container that it lived in is gone.
    fn is_alone(&self, id: &str) -> bool {
        let runs = |host: &str| {
            let guest = self.state.guests.get(host);
            let is_guest = guest.is_some_and(|guest| guest.end.is_none());
            is_guest
                || self.live.containers.contains_key(host)
                || self.default_executor(host).is_some()
        };
        container_id::parent(id).is_some_and(|host| !runs(host))
    }

    /// A container has ended, and all that live in it with it: nobody can ask for them any more.
    pub(super) fn end_guests_in(&mut self, host: &str) {
        let guests = self.state.guests.iter();
        let guests = guests.filter(|(id, _)| *id != host && container_id::belongs(id, host));
        let guests: Vec<_> = guests.map(|(id, guest)| (id.clone(), guest.end.is_some())).collect();
        for (id, has_ended) in guests {
            if has_ended {
                self.discard(id, false, None);
            } else {
                self.kill_guest(&id, libc::SIGKILL);
            }
        }
    }

    /// What a container has has changed. Those in it that have limits of their own may have got less than they are to
    /// have, while there was less to be had (cgroups v1).
    pub(super) fn resize_guests_in(&mut self, host: &str) {
        let guests = self.state.guests.iter().filter(|(id, guest)| {
            let is_in_it = *id != host && container_id::belongs(id, host);
            is_in_it && self.live.guests.contains_key(*id) && has_limits(id, &guest.launch)
        });
        let update = |(id, guest): (&String, &ClientContainer)| Effect::Update {
            container_id: id.clone(),
            share: share(&guest.launch),
        };
        self.effects.extend(guests.map(update));
    }

    /// Standalone containers end with an agent that leaves.
    pub(super) fn end_standalone(&mut self) {
        let is_standalone = |id: &&String| container_id::parent(id).is_none();
        let running: Vec<_> = self.running_guests().filter(is_standalone).cloned().collect();
        for id in running {
            self.kill_guest(&id, libc::SIGKILL);
        }
    }

    pub(super) fn running_guests(&self) -> impl Iterator<Item = &String> {
        let guests = self.state.guests.iter().filter(|(_, guest)| guest.end.is_none());
        guests.map(|(id, _)| id)
    }

    /// The end of a session was there to be asked for long enough.
    pub(super) fn forget_guest(&mut self, id: String) {
        if self.state.guests.get(&id).is_some_and(|guest| guest.is_session && guest.end.is_some()) {
            self.discard(id, true, None);
        }
    }

    pub(super) fn answer_waiting(&mut self, id: &str, answer: &ContainerResponse) {
        let live = self.live.guests.remove(id);
        for reply in live.into_iter().flat_map(|live| live.waiting) {
            self.effect(Effect::AnswerGuest(reply, answer.clone()));
        }
    }

    /// Takes up what an earlier run of the agent launched, after it was looked at.
    pub fn take_up_guest(&mut self, id: &str, found: RecoveredContainer) {
        let Some(guest) = self.state.guests.get(id) else { return };
        let container_id = id.to_owned();
        match found {
            _ if guest.end.is_some() => {
                if guest.is_session || self.is_alone(id) {
                    self.discard(container_id, guest.is_session, None);
                } else {
                    self.clean_up(container_id);
                }
            }
            // Somebody may have emptied the runtime directory: what a standalone one has written stays for a while.
            RecoveredContainer::NeverRan => {
                let is_nested = container_id::parent(id).is_some();
                // Under a default executor, the directory may be the sandbox of a completed task.
                let with_sandbox = is_nested && self.executor_sandbox_above(id).is_none();
                self.discard(container_id, with_sandbox, None);
            }
            RecoveredContainer::Gone(exit) => self.guest_exited(id, &exit),
            RecoveredContainer::Adopted { process } => {
                let has_limits = has_limits(id, &guest.launch);
                if has_limits {
                    let (container_id, share) = (container_id.clone(), share(&guest.launch));
                    self.effect(Effect::Update { container_id, share });
                }
                let is_killed = self.live.awaited_children.contains_key(id);
                let live =
                    LiveClientContainer { process, is_killed, ..LiveClientContainer::default() };
                self.live.guests.insert(container_id.clone(), live);
                if process.is_some() {
                    self.await_guest(container_id);
                } else {
                    self.effect(Effect::AwaitGuestStart { container_id, has_limits });
                }
            }
        }
    }
}

/// Adds a client to those who wait for an end, and now and then forgets those who have left.
pub(super) fn add_waiting(waiting: &mut Vec<Reply>, reply: Reply) {
    if waiting.len().is_power_of_two() {
        waiting.retain(|client| !client.is_canceled());
    }
    waiting.push(reply);
}

/// Whether a container is held to what it asked for, and not only to what that has in which it lives.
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
    Allocation { resources: launch.resources.clone(), limits }
}

/// How a container ended, as clients see it: what is not its program's doing has words.
pub(super) fn end_of(exit: &Exit) -> WaitContainer {
    let is_lost = exit.status.is_none();
    let verdict =
        overstepped(exit, TaskState::TaskFailed).or_else(|| is_lost.then(|| executor_ended(exit)));
    let end = WaitContainer { exit_status: exit.status, ..WaitContainer::default() };
    match verdict {
        None => end,
        Some(verdict) => WaitContainer {
            state: Some(verdict.state.into()),
            reason: Some(verdict.reason.into()),
            message: Some(verdict.message),
            limitation: verdict.limitation,
            ..end
        },
    }
}
