//! The reader's second source: the sandbox files of a changing set of tasks, which have their exact bytes.

use std::collections::BTreeMap;
use std::process::ExitCode;

use protocol::v1::{Task, TaskState};

use super::printer::{Layout, Printer};
use crate::client::{AgentTarget, Leader, OutputError, Sandbox};
use crate::exit;
use crate::say::{chain, say};

/// A task that a command prints unless it searches.
#[derive(Clone, Debug)]
pub(crate) struct Listed {
    pub(crate) id: String,
    pub(crate) has_ended: bool,
    /// Locates a task that the master may no longer list.
    pub(crate) agent: Option<String>,
}

/// The position in each task's output.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Sandboxes {
    /// `None` for a task that the master no longer knows.
    opened: BTreeMap<String, Option<Sandbox>>,
    /// A task that the caller has already resolved.
    pub(super) resolved: Option<Task>,
    /// Sandboxes that need no request, until their tasks are opened.
    pub(super) loaded: BTreeMap<String, Sandbox>,
    /// Applies only to the first call.
    tail: Option<u64>,
    /// The tails of the tasks whose first read has failed.
    unsought: BTreeMap<String, u64>,
    /// Whether the caller handles a failed read, usually by trying again.
    pub(super) defers_failures: bool,
    /// Whether a terminal receives control characters too.
    pub(super) is_unescaped: bool,
    /// Whether a running task's line is printed only once it is complete.
    pub(super) holds_partial_lines: bool,
    /// Whether output was deleted or dropped before it was printed.
    pub(super) has_gap: bool,
    /// The unreported errors of the latest call, by task.
    pub(super) failures: Vec<(String, OutputError)>,
}

impl Sandboxes {
    pub(super) fn new(tail: Option<u64>, follows: bool) -> Self {
        Self { tail, defers_failures: follows, ..Self::default() }
    }

    /// Locates the tasks that are new. A task's agent spares the master's list of tasks.
    pub(super) async fn open(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<()> {
        let mut known = Vec::from_iter(self.resolved.clone());
        if known.is_empty()
            && tasks.iter().any(|task| task.agent.is_none() && !self.opened.contains_key(&task.id))
        {
            let ids: Vec<_> = tasks.iter().map(|task| task.id.as_str()).collect();
            let all = leader.tasks_starting_with(&ids).await?;
            known.extend(all.tasks.into_iter().chain(all.completed_tasks));
        }
        for Listed { id, agent, has_ended } in tasks {
            let (entry, ids) =
                (self.opened.entry(id.clone()).or_default(), (framework, id.as_str()));
            if entry.is_none() {
                *entry = self.loaded.remove(id);
            }
            if entry.is_none() {
                let is_same = |task: &&Task| {
                    task.framework_id.value == framework && task.task_id.value == *id
                };
                *entry = match agent {
                    Some(agent) => {
                        Some(Sandbox::of_task(AgentTarget::on_agent(leader, ids, agent), ids, None))
                    }
                    None => known.iter().find(is_same).map(|task| sandbox_of(leader, task)),
                };
            }
            let Some(sandbox) = entry else { continue };
            if !self.is_unescaped {
                sandbox.protect_terminal();
            }
            if *has_ended {
                sandbox.require();
            } else if self.holds_partial_lines {
                sandbox.hold_partial_lines();
            }
        }
        Ok(())
    }

    /// Removes an opened task, and returns its sandbox.
    pub(super) fn take(&mut self, id: &str) -> Option<Sandbox> {
        self.opened.remove(id).flatten()
    }

    /// Removes an opened task of which nothing was copied, until it is opened again.
    pub(super) fn put_aside(&mut self, id: &str) {
        if let Some(sandbox) = self.take(id).filter(Sandbox::is_loaded) {
            self.loaded.insert(id.to_owned(), sandbox);
        }
    }

    /// Returns whether an opened task has no sandbox any more.
    pub(super) async fn is_gone(&mut self, id: &str) -> bool {
        match self.opened.get_mut(id) {
            Some(Some(sandbox)) => sandbox.is_gone().await,
            _ => true,
        }
    }

    /// Returns whether an opened task has output that the stored lines lack.
    pub(super) async fn has_unstored_output(&mut self, id: &str) -> bool {
        let Some(Some(sandbox)) = self.opened.get_mut(id) else { return false };
        sandbox.has_unstored_output().await
    }

    /// Closes a task whose lines came from the store. Only its sandbox shows whether a full disk has dropped any.
    pub(super) async fn close(&mut self, id: &str) {
        if let Some(mut sandbox) = self.take(id) {
            self.has_gap |= sandbox.check_drops().await.is_ok() && sandbox.has_gap();
        }
    }

    /// Prints the new output of these tasks, and the rest of those that the previous call named.
    pub(super) async fn print(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
        printer: &mut Printer,
    ) -> anyhow::Result<ExitCode> {
        self.open(leader, framework, tasks).await?;
        let (tail, mut code) = (self.tail.take(), ExitCode::SUCCESS);
        let positions: BTreeMap<&str, usize> =
            tasks.iter().map(|task| task.id.as_str()).zip(0..).collect();
        let mut ordered = Vec::from_iter(&mut self.opened);
        ordered.sort_by_key(|(id, _)| positions.get(id.as_str()).copied());
        for (id, sandbox) in ordered {
            let listed = positions.get(id.as_str()).map(|position| &tasks[*position]);
            let cause = match sandbox {
                None if self.defers_failures => continue,
                None => "the master no longer lists the task".into(),
                Some(sandbox) => {
                    let has_ended = listed.is_some_and(|task| task.has_ended);
                    let mut tail = self.unsought.remove(id).or(tail);
                    let copied = copy(sandbox, id, printer, &mut tail, has_ended).await;
                    self.unsought.extend(tail.map(|lines| (id.clone(), lines)));
                    if (has_ended || listed.is_none()) && sandbox.has_partial_line() {
                        printer.announce(id);
                        sandbox.flush().await.map_err(OutputError::Write)?;
                    }
                    self.has_gap |= sandbox.has_gap();
                    match copied {
                        Ok(()) => continue,
                        Err(error @ OutputError::Write(_)) => return Err(error.into()),
                        Err(error) if self.defers_failures && listed.is_some() => {
                            self.failures.push((id.clone(), error));
                            continue;
                        }
                        Err(error) => chain(&error.into()),
                    }
                }
            };
            say(&format!("cannot read the log of {id}: {cause}"));
            code = exit::FAILED.into();
        }
        self.opened.retain(|id, _| positions.contains_key(id.as_str()));
        Ok(code)
    }
}

/// Locates a task's output: in its executor's sandbox, or in that of its nested container.
pub(crate) fn sandbox_of(leader: &Leader, task: &Task) -> Sandbox {
    // A command task's executor has the task's id.
    let executor = task.executor_id.as_ref().map_or(&task.task_id.value, |id| &id.value);
    let names = (task.framework_id.value.as_str(), executor.as_str());
    let containers = task.statuses.iter().filter_map(|status| status.container_status.as_ref());
    let ids = containers.filter_map(|status| status.container_id.as_ref());
    let mut sandbox = Sandbox::of_task(
        AgentTarget::task(leader, task),
        names,
        ids.max_by_key(|id| id.parent.is_some()),
    );
    if !matches!(task.state(), TaskState::TaskStaging | TaskState::TaskStarting) {
        sandbox.require();
    }
    sandbox
}

/// Copies new output, after the task's heading.
async fn copy(
    sandbox: &mut Sandbox,
    id: &str,
    printer: &mut Printer,
    tail: &mut Option<u64>,
    has_ended: bool,
) -> Result<(), OutputError> {
    if let Some(lines) = *tail {
        sandbox.seek_tail(lines).await?;
        *tail = None;
    }
    // Without a heading nothing depends on the check, which misses rotated files beside an empty one.
    if printer.layout == Layout::Bare || sandbox.has_output().await? {
        printer.announce(id);
        sandbox.copy().await?;
    }
    if has_ended {
        sandbox.check_drops().await?;
    }
    Ok(())
}
