//! A slow `MasterLaunchTask` hook, which labels each task with its id and its host.

use std::time::Duration;

use futures::future::BoxFuture;
use journal::runtime;
use protocol::v1::{AgentInfo, FrameworkInfo, TaskInfo};

use crate::invariants::launches::hook_label;
use crate::rng::Rng;

/// How often a call is slow enough for hosts, definitions and the leader to change meanwhile.
const SLOW_PERMILLE: u64 = 50;

pub(super) fn decorate(
    mut task: TaskInfo,
    _: FrameworkInfo,
    agent: AgentInfo,
) -> BoxFuture<'static, TaskInfo> {
    Box::pin(async move {
        let mut rng = Rng::new(runtime::random());
        let longest_ms = if rng.chance(SLOW_PERMILLE) { 2_000 } else { 20 };
        runtime::sleep(Duration::from_millis(rng.between(1, longest_ms))).await;
        let label = hook_label(&task, &agent.hostname);
        task.labels.get_or_insert_default().labels.push(label);
        task
    })
}
