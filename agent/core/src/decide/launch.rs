//! Validates and accepts task launches.

use agent_model::container_id::is_name;
use agent_model::error_text::shorten;
use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::access::Rights;
use protocol::agents::Launch;
use protocol::v1;
use protocol::v1::task_status::Reason;
use task_checks::Plan;
use task_launch::LaunchMessage;

use super::container_end::UNKNOWN_STATUS;
use super::live::LiveExecutor;
use super::status::StatusReport;
use super::{Effect, Shortage, Transition};
use crate::state::Executor;
use crate::state::apply::framework_id;
use crate::state::event::{Event, TaskLaunched};
use crate::state::wire::Wire;

/// Maximum length of the command in an executor's name. A longer one is truncated.
const COMMAND_CHARS_MAX: usize = 15;

/// Extra resources for a command task's container. Mesos adds them for the executor, and tightly sized tasks rely on
/// that. They are not subtracted from the agent's offers.
const ALLOWANCE: [(&str, f64); 2] = [("cpus", 0.1), ("mem", 32.0)];
/// Explains why the limit in a command task's OOM message exceeds its request.
pub(super) const ALLOWANCE_NOTE: &str =
    " (the limit includes 32MB that every command task gets for its executor)";

/// The message for a resource limit that no isolator would enforce. The status reason is the one that Mesos uses.
const NO_LIMITS: &str = "Limits of cpus and mem can only be set on agents with the isolators cgroups/cpu and cgroups/mem";

const NO_CONFINED_EXECUTORS: &str = "The agent cannot confine a custom executor; it needs --jwt-secret-key, and the masters' release";
const NO_DISK_SPACE: &str = "The agent has no disk space to checkpoint the task";
const STILL_IN_USE: &str =
    "The agent is still stopping containers that the restored masters do not count";
const NO_SHARE: &str = "The framework has used up its share of the agent's checkpoint; wait for tasks to \
 terminate and acknowledge their updates";

/// The reason and message of a rejected launch.
pub(super) type Rejection = (Reason, &'static str);

/// The tasks and executor of one launch.
#[derive(Debug)]
pub(super) struct LaunchRequest<'a> {
    pub(super) framework: &'a v1::FrameworkInfo,
    pub(super) executor: &'a v1::ExecutorInfo,
    pub(super) key: ExecutorKey,
    pub(super) kind: Kind,
    pub(super) tasks: Vec<&'a v1::TaskInfo>,
    pub(super) starts_executor: Option<bool>,
}

/// The kind of executor that runs a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Command,
    Custom,
    Default,
}

impl Kind {
    fn of(executor: &Executor) -> Self {
        if executor.is_command {
            Self::Command
        } else if executor.is_default() {
            Self::Default
        } else {
            Self::Custom
        }
    }
}

impl Transition<'_> {
    pub(super) fn launch(&mut self, launch: Launch) {
        let Launch { index, framework: Some(framework), task: Some(task), starts_executor } =
            launch
        else {
            return;
        };
        let task_key = TaskKey {
            framework_id: framework_id(&framework).to_owned(),
            task_id: task.task_id.value.clone(),
        };
        if !self.was_launched(index, &task_key) {
            let launched = describe(index, framework, task, self.new_container_id());
            let request = LaunchRequest {
                framework: &launched.framework,
                executor: &launched.executor,
                key: executor_key(&launched.framework, &launched.executor),
                kind: if launched.is_command { Kind::Command } else { Kind::Custom },
                tasks: vec![&launched.task],
                starts_executor,
            };
            let is_default = launched.executor.r#type() == v1::executor_info::Type::Default;
            let needs_group =
                (Reason::TaskInvalid, "The default executor accepts only task groups");
            let rejection = self.rejection(&request).or(is_default.then_some(needs_group));
            match rejection {
                None => self.accept(launched),
                Some(rejection) => self.reject(index, &launched.framework, &request, rejection),
            }
        }
        self.confirm(index);
    }

    /// Returns whether this launch is a duplicate, which must not run again.
    pub(super) fn was_launched(&self, index: u64, task: &TaskKey) -> bool {
        let is_old = index < self.state.last_launch_index;
        let is_last = index == self.state.last_launch_index;
        is_old
            || (is_last && self.state.last_launches.contains(task))
            || self.state.tasks.contains_key(task)
    }

    /// Returns the rejection if no launch can proceed.
    fn general_rejection(&self) -> Option<Rejection> {
        if self.live.leaving.is_some() {
            return Some((Reason::AgentRemovedByOperator, "The agent is shutting down"));
        }
        match self.live.shortage {
            Some(Shortage::Disk) => Some((Reason::GcError, NO_DISK_SPACE)),
            Some(Shortage::Share) => Some((Reason::GcError, NO_SHARE)),
            None => self.has_uncounted_containers().then_some((Reason::GcError, STILL_IN_USE)),
        }
    }

    /// Returns the rejection if the launch cannot proceed.
    pub(super) fn rejection(&self, request: &LaunchRequest<'_>) -> Option<Rejection> {
        let key = &request.key;
        let task_ids = request.tasks.iter().map(|task| &task.task_id.value);
        let mut ids = [&key.framework_id, &key.executor_id].into_iter().chain(task_ids);
        if !ids.all(|id| is_name(id)) {
            return Some((
                Reason::TaskInvalid,
                "The task, executor or framework ID is not a valid path component",
            ));
        }
        let messages = request.tasks.iter().map(|task| LaunchMessage::of(task, None));
        let messages = match messages.collect::<Result<Vec<_>, _>>() {
            Ok(messages) => messages,
            Err(problem) => return Some((Reason::TaskInvalid, problem)),
        };
        if task_launch::executor::has_message(request.executor)
            && (self.settings.confined_socket.is_none()
                || task_launch::executor::message(request.executor).is_none())
        {
            return Some((Reason::TaskInvalid, NO_CONFINED_EXECUTORS));
        }
        // A framework without a principal is not authenticated, and could have claimed any.
        let author = messages.first().and_then(|message| message.principal.as_deref());
        let principal = request.framework.principal.as_deref().or(author).map(Into::into);
        let acls = self.live.launch_acls.as_ref().or(self.settings.acls.as_ref());
        let rights = Rights::new(acls.cloned(), principal);
        let user = &request.framework.user;
        let program = request.executor.command.as_ref();
        let executor = program.map_or(Ok(()), |it| rights.check_command(user, Some(it)));
        if executor.is_err() || request.tasks.iter().any(|it| rights.check_task(user, it).is_err())
        {
            return Some((Reason::TaskUnauthorized, "Not authorized on this agent: 'run_tasks'"));
        }
        if let Some(rejection) = self.general_rejection() {
            return Some(rejection);
        }
        let of_tasks = request.tasks.iter().flat_map(|task| &task.resources);
        if self.awaits_volume(of_tasks.chain(&request.executor.resources)) {
            return Some((
                Reason::GcError,
                "The agent has no disk space to checkpoint the task's volume",
            ));
        }
        if request.kind != Kind::Custom
            && let Some(problem) = request.tasks.iter().find_map(|task| Plan::of_mesos(task).err())
        {
            return Some((Reason::TaskInvalid, problem));
        }
        let mut limits = request.tasks.iter().flat_map(|task| task.limits.keys());
        if limits.any(|name| !self.settings.limited.contains(&name.as_str())) {
            return Some((Reason::GcError, NO_LIMITS));
        }
        let Some(known) = self.running(key) else {
            // The executor terminated while the launch was in flight. A new one would run without the master's
            // knowledge.
            let is_missing = request.starts_executor == Some(false);
            return is_missing
                .then_some((Reason::ExecutorTerminated, "The executor has terminated"));
        };
        if request.kind == Kind::Command || request.kind != Kind::of(known) {
            return Some((
                Reason::TaskInvalid,
                "The executor ID is in use by a different executor",
            ));
        }
        if request.starts_executor == Some(true) {
            return Some((Reason::ExecutorTerminated, "The executor is already running"));
        }
        known
            .is_shut_down
            .then_some((Reason::ExecutorTerminated, "The executor is being shut down"))
    }

    pub(super) fn running(&self, key: &ExecutorKey) -> Option<&Executor> {
        self.state.executors.get(key).filter(|executor| !executor.has_ended)
    }

    pub(super) fn reject(
        &mut self,
        index: u64,
        framework: &Wire<v1::FrameworkInfo>,
        request: &LaunchRequest<'_>,
        (reason, message): Rejection,
    ) {
        let key = &request.key;
        // Only the fields that the update needs are stored, since thousands of tasks may be rejected at once.
        let framework = Wire(v1::FrameworkInfo {
            id: framework.id.clone(),
            user: framework.user.clone(),
            name: shorten(framework.name.clone()),
            capabilities: framework.capabilities.clone(),
            checkpoint: framework.checkpoint,
            ..v1::FrameworkInfo::default()
        });
        for task in &request.tasks {
            let task = task_key(key, task);
            if self.live.shortage.is_some() {
                // Any one task identifies the group's launch.
                self.record(Event::LaunchPassed { index, task });
                break;
            }
            self.record(Event::LaunchRefused { index, framework: framework.clone(), task });
        }
        let is_forbidden =
            matches!(reason, Reason::TaskUnauthorized | Reason::TaskGroupUnauthorized);
        let lost = lost_state(Some(&framework));
        let state = if is_forbidden { v1::TaskState::TaskError } else { lost };
        for task in &request.tasks {
            let update = StatusReport::of_agent(state, reason, message);
            self.report(&task_key(key, task), Some(&key.executor_id), update);
        }
        // The master holds resources for an executor that never starts.
        if request.kind != Kind::Command
            && request.starts_executor == Some(true)
            && self.running(key).is_none()
        {
            self.send_exited(key, UNKNOWN_STATUS);
        }
    }

    /// Returns the state of a task that the agent terminated: `TASK_GONE` for a partition-aware framework, else
    /// `TASK_LOST`.
    pub(super) fn gone_state(&self, framework_id: &str) -> v1::TaskState {
        use v1::framework_info::capability::Type;
        if self.state.has_capability(framework_id, Type::PartitionAware) {
            v1::TaskState::TaskGone
        } else {
            v1::TaskState::TaskLost
        }
    }

    /// See [`lost_state`].
    pub(super) fn lost_state(&self, framework_id: &str) -> v1::TaskState {
        lost_state(self.state.frameworks.get(framework_id))
    }

    fn accept(&mut self, launched: Box<TaskLaunched>) {
        let key = executor_key(&launched.framework, &launched.executor);
        let task_id = launched.task.task_id.value.clone();
        let container_id = launched.container_id.clone();
        let is_new = self.running(&key).is_none();
        self.record(Event::TaskLaunched(launched));
        if is_new {
            self.live.executors.insert(key.clone(), LiveExecutor::default());
            self.launch_container(&key, &container_id);
            return;
        }
        self.live.resized.insert(key.clone());
        self.deliver(&key, &[task_id]);
    }

    /// Creates the cgroup that a default executor's containers share, before they are launched.
    pub(super) fn share(&mut self, key: &ExecutorKey) {
        let Some(executor) = self.state.executors.get(key) else { return };
        let container_id = executor.container_id.clone();
        let share = self.state.share_of(key);
        self.effect(Effect::Share { container_id, share });
    }

    /// Updates the limits of each container that gained or lost tasks in this transition, once per container, since
    /// thousands of tasks may arrive together. Executors receive their tasks only after the resize.
    pub fn resize(&mut self) {
        let resized = std::mem::take(&mut self.live.resized);
        if resized.is_empty() {
            return;
        }
        let is_executor_event =
            |effect: &mut Effect| matches!(effect, Effect::SendToExecutor { .. });
        let executor_events: Vec<Effect> = self.effects.extract_if(.., is_executor_event).collect();
        for key in resized {
            let share = self.allocation(&key);
            if let Some(executor) = self.running(&key) {
                let container_id = executor.container_id.clone();
                self.effect(Effect::Update { container_id: container_id.clone(), share });
                self.resize_nested_in(&container_id);
                self.change_volumes(&key);
            }
        }
        self.effects.extend(executor_events);
    }
}

/// Returns the state of a task that never ran: `TASK_DROPPED` for a partition-aware framework, else `TASK_LOST`.
fn lost_state(framework: Option<&Wire<v1::FrameworkInfo>>) -> v1::TaskState {
    use v1::framework_info::capability::Type;
    let mut capabilities = framework.into_iter().flat_map(|framework| &framework.capabilities);
    if capabilities.any(|capability| capability.r#type() == Type::PartitionAware) {
        v1::TaskState::TaskDropped
    } else {
        v1::TaskState::TaskLost
    }
}

fn describe(
    index: u64,
    framework: v1::FrameworkInfo,
    task: v1::TaskInfo,
    container_id: String,
) -> Box<TaskLaunched> {
    let is_command = task.executor.is_none();
    let executor = task.executor.clone().unwrap_or_else(|| command_executor(&framework, &task));
    Box::new(TaskLaunched {
        index,
        framework: Wire(framework),
        task: Wire(task),
        executor: Wire(executor),
        is_command,
        container_id,
    })
}

pub(super) fn executor_key(
    framework: &v1::FrameworkInfo,
    executor: &v1::ExecutorInfo,
) -> ExecutorKey {
    ExecutorKey {
        framework_id: framework_id(framework).to_owned(),
        executor_id: executor.executor_id.value.clone(),
    }
}

pub(super) fn task_key(executor: &ExecutorKey, task: &v1::TaskInfo) -> TaskKey {
    let framework_id = executor.framework_id.clone();
    TaskKey { framework_id, task_id: task.task_id.value.clone() }
}

/// Builds the nominal executor of a command task.
fn command_executor(framework: &v1::FrameworkInfo, task: &v1::TaskInfo) -> v1::ExecutorInfo {
    let command = task.command.clone().unwrap_or_default();
    let mut executor = v1::ExecutorInfo {
        executor_id: task.task_id.value.as_str().into(),
        framework_id: framework.id.clone(),
        name: Some(format!(
            "Command Executor (Task: {}) (Command: {})",
            task.task_id.value,
            abbreviate(&command)
        )),
        command: Some(command),
        resources: ALLOWANCE.map(|(name, amount)| allowance(task, name, amount)).into(),
        container: task.container.clone(),
        discovery: task.discovery.clone(),
        labels: task.labels.clone(),
        shutdown_grace_period: task.kill_policy.as_ref().and_then(|policy| policy.grace_period),
        ..Default::default()
    };
    #[expect(deprecated, reason = "clients still read it")]
    {
        executor.source = Some(task.task_id.value.clone());
    }
    executor
}

/// Returns one resource of the allowance. It is revocable if the task's is, since non-revocable CPUs weigh more.
fn allowance(task: &v1::TaskInfo, name: &str, amount: f64) -> v1::Resource {
    let requested = task.resources.iter().find(|resource| resource.name == name);
    let allocation = task.resources.iter().find_map(|resource| resource.allocation_info.as_ref());
    v1::Resource {
        revocable: requested.and_then(|requested| requested.revocable),
        allocation_info: allocation.cloned(),
        ..v1::Resource::scalar(name, amount)
    }
}

/// Abbreviates a command as Mesos does in the name of a command executor.
fn abbreviate(command: &v1::CommandInfo) -> String {
    let value = command.value.as_deref().unwrap_or_default();
    if command.shell() {
        return format!("sh -c '{}'", truncate(value));
    }
    let words = std::iter::once(value).chain(command.arguments.iter().map(String::as_str));
    format!("[{}]", truncate(&words.collect::<Vec<_>>().join(", ")))
}

fn truncate(text: &str) -> String {
    if text.chars().count() <= COMMAND_CHARS_MAX {
        return text.to_owned();
    }
    text.chars().take(COMMAND_CHARS_MAX - 3).chain("...".chars()).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::decide::live::LiveState;
    use crate::decide::tests::settings;
    use crate::state::State;

    #[test]
    fn limits_require_an_enforcing_isolator() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        for (name, is_accepted) in [("mem", true), ("cpus", false)] {
            let limits = [(name.to_owned(), v1::value::Scalar { value: 1.0 })].into();
            let task = v1::TaskInfo { task_id: "t".into(), limits, ..Default::default() };
            let request = LaunchRequest {
                framework: &v1::FrameworkInfo::default(),
                executor: &v1::ExecutorInfo::default(),
                key: ExecutorKey { framework_id: "f".into(), executor_id: "t".into() },
                kind: Kind::Command,
                tasks: vec![&task],
                starts_executor: None,
            };
            let expected = (!is_accepted).then_some((Reason::GcError, NO_LIMITS));
            assert_eq!(transition.rejection(&request), expected, "{name}");
        }
    }

    #[test]
    fn a_launch_message_of_a_later_version_is_rejected() {
        let (mut state, mut live, settings) = (State::default(), LiveState::default(), settings());
        let transition = Transition::new(&mut state, &mut live, &settings, Instant::now(), 0.0);
        let tasks = [1, 2].map(|version| v1::TaskInfo {
            task_id: "t".into(),
            data: Some(format!("mesolith.launch.v{version}\n{{}}").into()),
            ..Default::default()
        });
        for (count, expected) in [(1, None), (2, Some(Reason::TaskInvalid))] {
            let request = LaunchRequest {
                framework: &v1::FrameworkInfo::default(),
                executor: &v1::ExecutorInfo::default(),
                key: ExecutorKey { framework_id: "f".into(), executor_id: "e".into() },
                kind: Kind::Default,
                tasks: tasks.iter().take(count).collect(),
                starts_executor: None,
            };
            assert_eq!(transition.rejection(&request).map(|(reason, _)| reason), expected);
        }
    }

    fn check(shell: bool, value: &str, arguments: &[&str], expected: &str) {
        let command = v1::CommandInfo {
            shell: Some(shell),
            value: Some(value.to_owned()),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            ..Default::default()
        };
        assert_eq!(abbreviate(&command), expected);
    }

    #[test]
    fn command_executor_names_match_mesos() {
        check(true, "echo hello; sleep 1", &[], "sh -c 'echo hello; ...'");
        check(true, "sleep 1000", &[], "sh -c 'sleep 1000'");
        check(true, "/no/such/binary", &[], "sh -c '/no/such/binary'");
        check(false, "/bin/echo", &["echo", "a"], "[/bin/echo, e...]");
    }
}
