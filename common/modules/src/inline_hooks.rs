//! Calls `MasterLaunchTask` from the leader loop, which decides and journals a built-in launch in one step.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use protocol::v1::{AgentInfo, FrameworkInfo, TaskInfo};
use tokio::time::{sleep, timeout};

use crate::api::{Hook, TaskRequest};
use crate::hooks::{decorate_launch, task_request};
use crate::{Hooks, Module};

/// The longest time for which one call blocks the caller, whatever `--module-timeout` allows.
const DEADLINE: Duration = Duration::from_secs(1);

/// Hooks for a synchronous caller. One that misses its deadline is skipped until it responds in time again.
#[derive(Clone, Debug)]
pub struct InlineHooks(Vec<(Arc<Module>, Arc<AtomicBool>)>);

impl InlineHooks {
    /// Returns `None` without hooks.
    pub fn of(hooks: &Hooks) -> Option<Self> {
        (!hooks.is_empty())
            .then(|| Self(hooks.0.iter().map(|module| (module.clone(), Arc::default())).collect()))
    }

    /// Decorates a task as [`Hooks::master_launch_task`] does. Blocks.
    pub fn master_launch_task(
        &self,
        task: &mut TaskInfo,
        framework: &FrameworkInfo,
        agent: &AgentInfo,
    ) {
        let method = Hook::MASTER_LAUNCH_TASK;
        for (module, is_stalled) in self.0.iter().filter(|(module, _)| module.implements(method)) {
            if is_stalled.load(Ordering::Relaxed) {
                module.fail(method, "it is skipped until it responds within a second again");
                continue;
            }
            let call =
                decorate(module.clone(), is_stalled.clone(), task_request(task, framework, agent));
            if let Some(decorated) = module.block_on(call).flatten() {
                *task = decorated;
            }
        }
    }
}

async fn decorate(
    module: Arc<Module>,
    is_stalled: Arc<AtomicBool>,
    request: TaskRequest,
) -> Option<TaskInfo> {
    let (mut task, began, deadline) =
        (request.task.clone()?, Instant::now(), DEADLINE.min(module.timeout));
    if timeout(DEADLINE, decorate_launch(&module, request.clone(), &mut task)).await.is_err() {
        module.fail(Hook::MASTER_LAUNCH_TASK, "no response within a second");
    }
    if began.elapsed() >= deadline {
        is_stalled.store(true, Ordering::Relaxed);
        tokio::spawn(async move {
            while !responds(&module, request.clone(), deadline).await {
                sleep(DEADLINE).await;
            }
            is_stalled.store(false, Ordering::Relaxed);
        });
    }
    Some(task)
}

/// Repeats a call with the module's own timeout, after which its supervisor restarts a hung process. An error is a response.
async fn responds(module: &Module, request: TaskRequest, deadline: Duration) -> bool {
    let began = Instant::now();
    let _ = module.call(Hook::MASTER_LAUNCH_TASK, request).await;
    began.elapsed() < deadline
}
