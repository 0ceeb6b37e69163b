//! Runs a job whose container waits for this client, and connects the streams of the two.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{AttachContainerOutput, Type};
use protocol::v1::{ContainerId, Task, TaskState};
use routes::types::{Job, Run, StartRun};

use crate::client::{
    AgentTarget, ContainerError, ContainerOutput, Containers, Leader, ServiceError, Watch,
};
use crate::exit;
use crate::resolve;
use crate::say::say;
use crate::verbs::job;
use crate::verbs::logs::sandbox_of;
use crate::verbs::task_console::{Console, Ends, SessionEnd};
use crate::verbs::task_exec::container_id;

/// How long the exit status may take after the end of the output.
const STATUS_TIMEOUT: Duration = Duration::from_secs(90);

/// Starts a job, connects its only task until that ends, and returns the command's exit code.
pub(super) async fn run(
    leader: &Leader,
    name: &str,
    console: Console,
    ends: Ends,
) -> anyhow::Result<u8> {
    leader.call(routes::START_RUN.at(name).with(&StartRun::default())).await?;
    let Some(task) = started(leader, name).await? else { return status(leader, name).await };
    let mut attached = None;
    if let Some(container) = container_id(&task).filter(|_| !task.state().is_terminal()) {
        let agent = Containers(AgentTarget::task(leader, &task).reach("access=exec").await?);
        attached = watch(&agent, &container).await?.map(|output| (agent, container, output));
    }
    let Some((agent, container, output)) = attached else {
        let code = status(leader, name).await?;
        let mut logs = sandbox_of(leader, &task);
        logs.copy().await?;
        ensure!(!logs.has_gap(), "the output is incomplete");
        return Ok(code);
    };
    match console.connect((&agent, container), output, ends).await? {
        SessionEnd::Interrupted(code) => Ok(code),
        SessionEnd::Ended | SessionEnd::Detached => status(leader, name).await,
    }
}

/// Subscribes to a container's output. Returns `None` if it has terminated, or another client owns it.
async fn watch(
    agent: &Containers,
    container: &ContainerId,
) -> anyhow::Result<Option<ContainerOutput>> {
    let call = Call {
        r#type: Some(Type::AttachContainerOutput.into()),
        attach_container_output: Some(AttachContainerOutput { container_id: container.clone() }),
        ..Call::default()
    };
    let mut output = match agent.watch(&call).await {
        Err(ContainerError::Rejected { status: 400 | 404 | 410, .. }) => return Ok(None),
        output => output?,
    };
    while let Some(message) = output.next().await? {
        // The owner's stream starts with an empty record, which promises all output.
        if let Some(chunk) = message.data {
            return Ok(chunk.data().is_empty().then_some(output));
        }
    }
    Ok(None)
}

/// Waits until the first attempt has ended, and returns its exit code. It fails if the command has none.
async fn status(leader: &Leader, name: &str) -> anyhow::Result<u8> {
    let (began, mut watch) = (Instant::now(), watch_job(leader, name));
    while began.elapsed() < STATUS_TIMEOUT {
        if let Some(run) = next(&mut watch).await?.summary.runs.first()
            && let Some(code) = exit_code(run)?
        {
            return Ok(code);
        }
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
    // A command that was stopped has not written all its output, even if it exits with 0.
    let code = attempt
        .exit_code
        .filter(|it| *it != 0)
        .with_context(|| format!("it did not complete: {message}"))?;
    if code > exit::SIGNALLED {
        say(message);
    }
    Ok(Some(code))
}

fn watch_job(leader: &Leader, name: &str) -> Watch<Job> {
    leader.watch(routes::JOB.at(name))
}

async fn next(watch: &mut Watch<Job>) -> anyhow::Result<Job> {
    match watch.next().await {
        Err(error) if ServiceError::is_not_found(&error) => bail!("its job was removed"),
        job => job,
    }
}

/// Waits until the job's task runs or has ended. Returns `None` if it never had a sandbox.
async fn started(leader: &Leader, name: &str) -> anyhow::Result<Option<Task>> {
    let (mut shown, mut watch) = (BTreeSet::new(), watch_job(leader, name));
    loop {
        let job = next(&mut watch).await?;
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
    }
}
