//! `mesolith service logs`: prints the output of all instances.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use protocol::v1::master::call::Type;
use serde_json::Value;

use super::target::{ServiceId, items, text};
use crate::client::{Leader, OutputError, Sandbox};
use crate::exit;
use crate::say::{chain, say};
use crate::verbs::task_find::address;
use crate::verbs::task_log::sandbox;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Print the stdout and stderr of all instances
///
/// A line on stderr names each task. While no instance exists, it prints the last task that failed.
#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Keep printing, including the output of new instances
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,
}

impl Logs {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let (mut sandboxes, mut last) = (BTreeMap::new(), String::new());
        let (mut tail, mut code) = (self.tail, ExitCode::SUCCESS);
        loop {
            let service = self.id.find(leader).await?;
            let tasks = task_ids(&service);
            if tasks.iter().any(|id| !sandboxes.contains_key(*id)) {
                open(leader, &service, &tasks, &mut sandboxes).await?;
            }
            for (id, sandbox) in &mut sandboxes {
                match copy(sandbox, id, &mut last, tail).await {
                    Ok(()) => {}
                    Err(error @ OutputError::Write(_)) => return Err(error.into()),
                    Err(_) if self.follow && !last.is_empty() => {}
                    Err(error) => {
                        say(&format!("cannot read the log of {id}: {}", chain(&error.into())));
                        code = exit::FAILED.into();
                    }
                }
            }
            if !self.follow {
                return Ok(code);
            }
            sandboxes.retain(|id, _| tasks.contains(&id.as_str()));
            tail = None;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn task_ids(service: &Value) -> Vec<&str> {
    let tasks = items(&service["instances"]).iter().flat_map(|it| items(&it["tasks"]));
    let ids: Vec<&str> =
        tasks.filter(|it| it["state"] != "TASK_STAGING").map(|it| text(&it["id"])).collect();
    if ids.is_empty() {
        service["lastFailure"]["taskId"].as_str().into_iter().collect()
    } else {
        ids
    }
}

async fn open(
    leader: &Leader,
    service: &Value,
    ids: &[&str],
    sandboxes: &mut BTreeMap<String, Sandbox>,
) -> anyhow::Result<()> {
    let all = leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default();
    for task in all.tasks.iter().chain(&all.completed_tasks) {
        let id = &task.task_id.value;
        if service["frameworkId"] == task.framework_id.value
            && ids.contains(&id.as_str())
            && !sandboxes.contains_key(id)
        {
            let mut sandbox = sandbox(address(leader, &task.agent_id.value).await?, task);
            sandbox.protect_terminal();
            sandboxes.insert(id.clone(), sandbox);
        }
    }
    Ok(())
}

/// Copies new output, after a line that names the task if the previous output was another's.
async fn copy(
    sandbox: &mut Sandbox,
    id: &str,
    last: &mut String,
    tail: Option<u64>,
) -> Result<(), OutputError> {
    if let Some(lines) = tail {
        sandbox.seek_tail(lines).await?;
    }
    if sandbox.has_output().await? {
        if last != id {
            say(&format!("==> {id} <=="));
            id.clone_into(last);
        }
        sandbox.copy().await?;
    }
    Ok(())
}
