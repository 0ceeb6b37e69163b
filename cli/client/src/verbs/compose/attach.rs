//! Runs a job whose container waits for this client, and connects the streams of the two.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{AttachContainerOutput, Type};
use protocol::v1::{ContainerId, Task, TaskState};
use routes::types::{Job, Run, StartRun};

use crate::client::{AgentTarget, ContainerError, ContainerOutput, Containers, Leader};
use crate::execute::exit_status;
use crate::exit;
use crate::resolve;
use crate::say::say;
use crate::verbs::job;
use crate::verbs::logs::sandbox_of;
use crate::verbs::task_console::{Console, Ends, SessionEnd};
use crate::verbs::task_exec::container_id;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long an agent may take to confirm that this client owns the output. One of release 0.3.0 never does.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the exit status may take after the end of the output.
const STATUS_TIMEOUT: Duration = Duration::from_secs(90);

/// Starts a job, connects its only task until that ends, and returns the command's exit code.
pub(super) async fn run(
    leader: &Leader,
    name: &str,
    console: Console,
    ends: Ends,
) -> anyhow::Result<u8> {
    let number = leader.call(routes::START_RUN.at(name).with(&StartRun::default())).await?.run;
    let Some(task) = started(leader, name).await? else { return status(leader, name).await };
    let mut attached = None;
    if let Some(container) = container_id(&task).filter(|_| !task.state().is_terminal()) {
        let agent = Containers(AgentTarget::task(leader, &task).reach("access=exec").await?);
        attached = watch(&agent, &container).await?.map(|output| (agent, container, output));
    }
    let Some((agent, container, mut output)) = attached else {
        let code = status(leader, name).await?;
        let mut logs = sandbox_of(leader, &task);
        logs.copy().await?;
        ensure!(!logs.has_gap(), "the output is incomplete");
        return Ok(code);
    };
    if !is_owner(&mut output).await? {
        if !console.is_terminal {
            drop(output);
            let writes = AtomicU64::new(0);
            let printed = tokio::select! {
                code = Box::pin(job::follow(leader, name, number, true)) => code?,
                Err(error) = Box::pin(console.copy_input((&agent, container), ends.input, &writes)) => return Err(error),
            };
            let code = status(leader, name).await?;
            return Ok(if code == 0 && printed != ExitCode::SUCCESS {
                exit::NOT_RUN
            } else {
                code
            });
        }
        sandbox_of(leader, &task).copy().await?;
    }
    match console.connect((&agent, container), output, ends).await? {
        SessionEnd::Interrupted(code) => Ok(code),
        SessionEnd::Ended | SessionEnd::Detached => status(leader, name).await,
    }
}

/// Subscribes to a container's output. Returns `None` if it has terminated.
async fn watch(
    agent: &Containers,
    container: &ContainerId,
) -> anyhow::Result<Option<ContainerOutput>> {
    let call = Call {
        r#type: Some(Type::AttachContainerOutput.into()),
        attach_container_output: Some(AttachContainerOutput { container_id: container.clone() }),
        ..Call::default()
    };
    match agent.watch(&call).await {
        Err(ContainerError::Rejected { status: 400 | 404 | 410, .. }) => Ok(None),
        output => Ok(Some(output?)),
    }
}

/// Returns whether the stream starts with the empty record that promises all output. Otherwise the logs have it.
async fn is_owner(output: &mut ContainerOutput) -> anyhow::Result<bool> {
    let first = async {
        while let Some(message) = output.next().await? {
            if let Some(chunk) = message.data {
                return Ok(chunk.data().is_empty());
            }
        }
        anyhow::Ok(false)
    };
    tokio::time::timeout(CONFIRMATION_TIMEOUT, first).await.unwrap_or(Ok(false))
}

/// Waits until the first attempt has ended, and returns its exit code. It fails if the command has none.
async fn status(leader: &Leader, name: &str) -> anyhow::Result<u8> {
    let began = Instant::now();
    while began.elapsed() < STATUS_TIMEOUT {
        if let Some(run) = find(leader, name).await?.summary.runs.first()
            && let Some(code) = exit_code(run)?
        {
            return Ok(code);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("its agent has not reported the exit status")
}

fn exit_code(run: &Run) -> anyhow::Result<Option<u8>> {
    let Some(attempt) = run.tasks.iter().flatten().min_by_key(|it| it.attempt) else {
        ensure!(run.ended_at.is_none(), "its job ended before it started");
        return Ok(None);
    };
    ensure!(attempt.attempt == 0, "its task was lost");
    if attempt.ended_at.is_none() {
        return Ok(None);
    } else if attempt.state.as_deref() == Some("TASK_FINISHED") {
        return Ok(Some(0));
    }
    let message = attempt.message.as_deref().unwrap_or("its task was lost");
    // Masters of release 0.3.0 have only the message.
    let code = attempt.exit_code.or_else(|| exit_status::reported(message));
    // A command that was stopped has not written all its output, even if it exits with 0.
    let code =
        code.filter(|it| *it != 0).with_context(|| format!("it did not complete: {message}"))?;
    if code > exit::SIGNALLED {
        say(message);
    }
    Ok(Some(code))
}

async fn find(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    job::find_if_any(leader, name).await?.context("its job was removed")
}

/// Waits until the job's task runs or has ended. Returns `None` if it never had a sandbox.
async fn started(leader: &Leader, name: &str) -> anyhow::Result<Option<Task>> {
    let mut shown = BTreeSet::new();
    loop {
        let job = find(leader, name).await?;
        if let Some(run) = job.summary.runs.first() {
            // An attempt that replaces a lost one must not be connected.
            let has_ended = exit_code(run)?.is_some();
            if let Some(id) = job::task_ids(run, None).first() {
                let (task, _) = resolve::task::find(leader, id, job.framework_id.clone()).await?;
                if task.state() != TaskState::TaskStarting {
                    return Ok(Some(task));
                }
            } else if has_ended {
                return Ok(None);
            }
        }
        if let Some(reason) = job.reason.filter(|it| shown.insert(it.clone())) {
            say(&reason);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
