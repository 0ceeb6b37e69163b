//! Runs a task's lifecycle hooks after the start of its container, and before its stop signal.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_model::launch::Process;
use agent_shim::container::spec::Spec;
use agent_shim::executable::Executable;
use agent_shim::fork_server::ForkServer;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::process::ProcessExt;
use futures::FutureExt;
use futures::future::BoxFuture;
use task_checks::Hook;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use super::Containerizer;
use crate::checks::run_hook;
use crate::container::{CheckContext, Container, LaunchError};
use crate::storage::secret_resolver::resolver;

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
    let Err(cause) =
        run_all(containerizer.context(&container), &container.message.post_start).await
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
    let context = containerizer.context(&container);
    run_pre_stop(&container.id, context, &container.message.pre_stop, grace).await;
    containerizer.kill(&container.id, grace);
}

/// Runs a hook in the container with this runtime directory. Dropping the future kills it.
pub async fn run_in(directory: &Path, hook: &Hook) -> std::io::Result<()> {
    let context =
        standalone_context(directory, &RuntimeDirectory(directory.to_owned()).read_spec()?)?;
    run_hook(hook, &context).await.map_err(std::io::Error::other)
}

/// Returns a context with a fork server of its own.
fn standalone_context(directory: &Path, spec: &Spec) -> std::io::Result<CheckContext> {
    Ok(CheckContext {
        directory: directory.to_owned(),
        environment: spec.environment.clone(),
        // An upgrade may have replaced the file at the executable's path.
        fork_server: Arc::new(ForkServer::start(Executable::new("/proc/self/exe".into()))?),
        network: spec.network.clone(),
        secrets: resolver(None)?.into(),
        image_check: None,
    })
}

/// Runs the pre-stop hooks of a container without its agent, for at most its grace period and `limit`. Blocks.
pub fn run_at_shutdown(directory: &Path, limit: Duration) {
    let Ok(spec) = RuntimeDirectory(directory.to_owned()).read_spec() else { return };
    if spec.pre_stop.is_empty() {
        return;
    }
    let context = standalone_context(directory, &spec)
        .and_then(|context| Ok((context, Builder::new_current_thread().enable_all().build()?)));
    let id = directory.file_name().unwrap_or_default().to_string_lossy();
    let limit = limit.min(Duration::from_millis(spec.grace_ms));
    match context {
        Ok((context, runtime)) => {
            runtime.block_on(run_pre_stop(&id, Some(context), &spec.pre_stop, limit));
        }
        Err(error) => tracing::warn!(container_id = &*id, %error, "cannot run pre-stop hooks"),
    }
}

async fn run_pre_stop(
    container_id: &str,
    context: Option<CheckContext>,
    hooks: &[Hook],
    limit: Duration,
) {
    let result = timeout(limit, run_all(context, hooks)).await;
    if let Err(error) = result.unwrap_or_else(|_| Err("it exceeded the grace period".to_owned())) {
        tracing::warn!(container_id, error, "a pre-stop hook failed");
    }
}

async fn run_all(context: Option<CheckContext>, hooks: &[Hook]) -> Result<(), String> {
    let context = context.ok_or("the container has terminated")?;
    for hook in hooks {
        Box::pin(run_hook(hook, &context)).await?;
    }
    Ok(())
}
