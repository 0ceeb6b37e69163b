//! Connects stdin or the terminal to the task of `mesolith compose run`.

use std::collections::BTreeSet;
use std::future::pending;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{AttachContainerOutput, Type};
use protocol::v1::{ContainerId, Task, TaskState};
use scheduler_api::types::{Job, StartRun};

use crate::client::{AgentTarget, Containers, Leader};
use crate::exit;
use crate::say::say;
use crate::verbs::task_console::{Console, SessionEnd, feed_stdin};
use crate::verbs::task_exec::container_id;
use crate::verbs::task_log::sandbox;
use crate::verbs::{job, task_find};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a job, and connects its only task until that ends.
pub(super) async fn run(
    leader: &Leader,
    name: &str,
    has_terminal: bool,
) -> anyhow::Result<ExitCode> {
    if has_terminal {
        return attach(leader, name).await;
    }
    let feed = async {
        let error = feed(leader, name).await.err();
        // The command need not read its input.
        tokio::time::sleep(10 * POLL_INTERVAL).await;
        if let Some(error) = error {
            say(&format!("warning: cannot forward stdin: {error:#}"));
        }
        pending().await
    };
    tokio::select! {
        code = job::start(leader, name, "", false) => code,
        never = feed => never,
    }
}

async fn feed(leader: &Leader, name: &str) -> anyhow::Result<()> {
    let task = started(leader, name, false).await?;
    let Some((agent, container)) = reach(leader, task.as_ref()).await? else { return Ok(()) };
    feed_stdin(&agent, container).await
}

async fn attach(leader: &Leader, name: &str) -> anyhow::Result<ExitCode> {
    leader.call(routes::START_RUN.at(name).with(&StartRun::default())).await?;
    let task = started(leader, name, true).await?;
    let mut session = None;
    if let Some((agent, container_id)) = reach(leader, task.as_ref()).await? {
        let watch = Call {
            r#type: Some(Type::AttachContainerOutput.into()),
            attach_container_output: Some(AttachContainerOutput {
                container_id: container_id.clone(),
            }),
            ..Call::default()
        };
        // The command may have exited.
        session = agent.watch(&watch).await.ok().map(|output| (agent, container_id, output));
    }
    if let Some(task) = &task {
        sandbox(leader, task).copy().await?;
    }
    if let Some((agent, container_id, output)) = session {
        let console = Console { has_input: true, is_terminal: true, is_attached: false };
        if let SessionEnd::Interrupted(code) = console.connect(&agent, container_id, output).await?
        {
            return Ok(code.into());
        }
    }
    loop {
        let job = find(leader, name).await?;
        if let Some(run) = job.summary.runs.iter().find(|it| it.ended_at.is_some()) {
            let failed = run.tasks.iter().flatten().filter(|_| run.succeeded == 0);
            failed.filter_map(|it| it.message.as_deref()).for_each(say);
            return Ok(if run.succeeded > 0 { ExitCode::SUCCESS } else { exit::FAILED.into() });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn find(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    job::find_if_any(leader, name).await?.context("its job was removed")
}

/// Waits until the job's task runs or has ended. Returns `None` if it never had a sandbox.
async fn started(leader: &Leader, name: &str, is_verbose: bool) -> anyhow::Result<Option<Task>> {
    let mut shown = BTreeSet::new();
    loop {
        let job = find(leader, name).await?;
        if let Some(run) = job.summary.runs.first() {
            if let Some(id) = job::task_ids(run, None).first() {
                let (task, _) = task_find::find(leader, id, job.framework_id.clone()).await?;
                if task.state() != TaskState::TaskStarting {
                    return Ok(Some(task));
                }
            } else if run.ended_at.is_some() {
                return Ok(None);
            }
        }
        // Without a terminal, the run's progress is printed anyway.
        if is_verbose && let Some(reason) = job.reason.filter(|it| shown.insert(it.clone())) {
            say(&reason);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the agent and the container of a task, if it runs.
async fn reach(
    leader: &Leader,
    task: Option<&Task>,
) -> anyhow::Result<Option<(Containers, ContainerId)>> {
    let running = task.filter(|it| it.state() == TaskState::TaskRunning);
    let Some((task, container)) = running.zip(running.and_then(container_id)) else {
        return Ok(None);
    };
    let agent = AgentTarget::task(leader, task).reach("access=exec").await?;
    Ok(Some((Containers(agent), container)))
}
