//! Runs a task's lifecycle hooks after the start of its container, and before its stop signal.

use std::sync::Arc;
use std::time::Duration;

use agent_model::launch::Process;
use agent_sys::process::ProcessExt;
use futures::FutureExt;
use futures::future::BoxFuture;
use task_checks::Hook;
use tokio::time::{sleep, timeout};

use super::Containerizer;
use crate::checks::run_hook;
use crate::container::{Container, LaunchError};

/// The exit of a container kills its hooks, and becomes visible within this time.
const EXIT_DELAY: Duration = Duration::from_millis(500);

/// The init process of a container, once it has started.
pub type Start = BoxFuture<'static, Result<Process, LaunchError>>;

/// Launches a container, and runs its post-start hooks.
pub fn launch(containerizer: &Arc<dyn Containerizer>, container: Container) -> Start {
    if container.message.post_start.is_empty() {
        return containerizer.launch(container);
    }
    let started = containerizer.launch(container.clone());
    finish_start(Arc::clone(containerizer), container, started).boxed()
}

/// Runs the post-start hooks of a container that a previous agent process was starting.
pub fn resume(containerizer: &Arc<dyn Containerizer>, container: Container) -> Start {
    let started = containerizer.wait_for_start(&container.id, true);
    finish_start(Arc::clone(containerizer), container, started).boxed()
}

async fn finish_start(
    containerizer: Arc<dyn Containerizer>,
    container: Container,
    started: Start,
) -> Result<Process, LaunchError> {
    let process = started.await?;
    let Err(cause) = run_all(&*containerizer, &container, &container.message.post_start).await
    else {
        return Ok(process);
    };
    sleep(EXIT_DELAY).await;
    if !process.is_alive() {
        // Its own exit status is reported.
        return Ok(process);
    }
    containerizer.kill(&container.id, container.grace);
    containerizer.wait(&container.id).await;
    Err(LaunchError::Hook(cause))
}

/// Runs the pre-stop hooks for at most the grace period, and kills the container whatever their result is.
pub async fn kill(containerizer: Arc<dyn Containerizer>, container: Container, grace: Duration) {
    let result =
        timeout(grace, run_all(&*containerizer, &container, &container.message.pre_stop)).await;
    if let Err(error) = result.unwrap_or_else(|_| Err("it exceeded the grace period".to_owned())) {
        tracing::warn!(container_id = container.id.as_str(), error, "a pre-stop hook failed");
    }
    containerizer.kill(&container.id, grace);
}

async fn run_all(
    containerizer: &dyn Containerizer,
    container: &Container,
    hooks: &[Hook],
) -> Result<(), String> {
    let context = containerizer.context(container).ok_or("the container has terminated")?;
    for hook in hooks {
        Box::pin(run_hook(hook, &context)).await?;
    }
    Ok(())
}
