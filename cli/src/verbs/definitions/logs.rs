//! Prints the sandbox files of a changing set of tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use protocol::v1::master::call::Type;
use task_usage::names::short_name;

use crate::client::{AgentTarget, Leader, OutputError, Sandbox};
use crate::exit;
use crate::say::{chain, say};
use crate::verbs::task_log::sandbox;

/// The position in each task's output.
pub(crate) struct Logs {
    /// `None` for a task that the master no longer knows.
    sandboxes: BTreeMap<String, Option<Sandbox>>,
    /// The task whose output was printed last.
    last: String,
    /// Applies only to the first call.
    tail: Option<u64>,
    /// Whether a failed read will be tried again.
    follows: bool,
    /// Whether rotation has deleted output before it was printed.
    has_gap: bool,
    /// The tasks that are located as ended for the next call.
    ended: BTreeSet<String>,
    /// The unreported errors of the latest call, by task.
    failures: Vec<(String, OutputError)>,
}

impl Logs {
    pub(crate) fn new(tail: Option<u64>, follows: bool) -> Self {
        Self {
            sandboxes: BTreeMap::new(),
            last: String::new(),
            tail,
            follows,
            has_gap: false,
            ended: BTreeSet::new(),
            failures: Vec::new(),
        }
    }

    /// Reports the reads that will not be tried again. Returns `code`, unless it would hide that output is missing.
    pub(crate) fn finish(self, code: ExitCode) -> ExitCode {
        let is_complete = !self.has_gap && self.failures.iter().all(|(_, it)| it.is_denial());
        for (id, error) in self.failures {
            say(&format!("cannot read the log of {id}: {}", chain(&error.into())));
        }
        if code == ExitCode::SUCCESS && !is_complete { exit::NOT_RUN.into() } else { code }
    }

    /// Locates a job's task by its agent, which spares the master's list of tasks. One that `has_ended` must have a
    /// sandbox.
    pub(crate) fn locate(
        &mut self,
        leader: &Leader,
        ids: (&str, &str),
        agent_id: &str,
        has_ended: bool,
    ) {
        let sandbox =
            self.sandboxes.entry(ids.1.to_owned()).or_default().get_or_insert_with(|| {
                let mut sandbox =
                    Sandbox::of_task(AgentTarget::on_agent(leader, ids, agent_id), ids, None);
                sandbox.protect_terminal();
                sandbox
            });
        if has_ended {
            sandbox.require();
            self.ended.insert(ids.1.to_owned());
        }
    }

    /// Prints the new output of these tasks, and the rest of those that the previous call named.
    pub(crate) async fn print(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[&str],
    ) -> anyhow::Result<ExitCode> {
        if tasks.iter().any(|id| !self.sandboxes.contains_key(*id)) {
            self.open(leader, framework, tasks).await?;
        }
        let (tail, mut code) = (self.tail.take(), ExitCode::SUCCESS);
        self.failures.clear();
        let positions: BTreeMap<&str, usize> = tasks.iter().copied().zip(0..).collect();
        let mut ordered = Vec::from_iter(&mut self.sandboxes);
        ordered.sort_by_key(|(id, _)| positions.get(id.as_str()).copied());
        for (id, sandbox) in ordered {
            let copied = match sandbox {
                Some(sandbox) => copy(sandbox, id, &mut self.last, tail, self.ended.remove(id))
                    .await
                    .map_err(Some),
                None => Err(None),
            };
            self.has_gap |= sandbox.as_ref().is_some_and(Sandbox::has_gap);
            match copied {
                Ok(()) => {}
                Err(Some(error @ OutputError::Write(_))) => return Err(error.into()),
                Err(None) if self.follows => {}
                Err(Some(error)) if self.follows && tasks.contains(&id.as_str()) => {
                    self.failures.push((id.clone(), error));
                }
                Err(error) => {
                    let cause = error.map_or_else(
                        || "the master no longer lists the task".into(),
                        |it| chain(&it.into()),
                    );
                    say(&format!("cannot read the log of {id}: {cause}"));
                    code = exit::FAILED.into();
                }
            }
        }
        self.sandboxes.retain(|id, _| tasks.contains(&id.as_str()));
        Ok(code)
    }

    async fn open(&mut self, leader: &Leader, framework: &str, ids: &[&str]) -> anyhow::Result<()> {
        let all = leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default();
        for id in ids {
            if self.sandboxes.contains_key(*id) {
                continue;
            }
            let mut tasks = all.tasks.iter().chain(&all.completed_tasks);
            let mut found = None;
            if let Some(task) =
                tasks.find(|it| it.framework_id.value == framework && it.task_id.value == *id)
            {
                found.insert(sandbox(leader, task)).protect_terminal();
            }
            self.sandboxes.insert((*id).to_owned(), found);
        }
        Ok(())
    }
}

/// Copies new output, after a line that names the task if the previous output was another's.
async fn copy(
    sandbox: &mut Sandbox,
    id: &str,
    last: &mut String,
    tail: Option<u64>,
    has_ended: bool,
) -> Result<(), OutputError> {
    if let Some(lines) = tail {
        sandbox.seek_tail(lines).await?;
    }
    if sandbox.has_output().await? {
        if last != id {
            say(&format!("==> {} <==", short_name(id)));
            id.clone_into(last);
        }
        sandbox.copy().await?;
    }
    if has_ended {
        sandbox.check_drops().await?;
    }
    Ok(())
}
