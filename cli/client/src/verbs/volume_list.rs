//! The volume table: each volume with its host and the tasks that use it.

use protocol::v1::Resource;
use protocol::v1::master::call::Type;
use serde::Serialize;

use super::holdings::{self, disk_root, volume_id};
use crate::client::Leader;
use crate::resolve::host::Hosts;
use crate::table::{Row, or_dash};

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct VolumeRow {
    agent_id: String,
    hostname: Option<String>,
    role: String,
    volume_id: String,
    /// In MB.
    size: f64,
    path: String,
    /// The root of its PATH or MOUNT disk; empty for the agent's root disk.
    disk: String,
    shared: bool,
    /// The active tasks that use the volume, directly or through their executor.
    tasks: Vec<String>,
}

impl Row for VolumeRow {
    const HEADINGS: &'static [&'static str] =
        &["AGENT", "ROLE", "VOLUME", "MB", "PATH", "DISK", "SHARED", "HOST", "TASKS"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.agent_id.clone(),
            or_dash(&self.role),
            self.volume_id.clone(),
            self.size.to_string(),
            or_dash(&self.path),
            or_dash(&self.disk),
            if self.shared { "yes" } else { "no" }.into(),
            or_dash(self.hostname.as_deref().unwrap_or_default()),
            or_dash(&self.tasks.join(",")),
        ]
    }
}

fn role(resource: &Resource) -> &str {
    holdings::reservation(resource).map_or("", |it| it.role())
}

/// Lists the volumes among an agent's resources, without host and tasks.
pub(super) fn rows(agent_id: &str, held: &[Resource]) -> Vec<VolumeRow> {
    let row = |resource: &Resource| {
        let mount = resource.disk.as_ref()?.volume.as_ref();
        Some(VolumeRow {
            agent_id: agent_id.to_owned(),
            hostname: None,
            role: role(resource).to_owned(),
            volume_id: volume_id(resource)?.clone(),
            size: holdings::amount(resource),
            path: mount.map_or_default(|it| it.container_path.clone()),
            disk: disk_root(resource).unwrap_or_default().to_owned(),
            shared: resource.shared.is_some(),
            tasks: Vec::new(),
        })
    };
    held.iter().filter_map(row).collect()
}

/// Fills in each volume's hostname and tasks.
pub(super) async fn add_users(leader: &Leader, rows: &mut [VolumeRow]) -> anyhow::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    let hosts =
        Hosts::fetch(leader, rows.iter().map(|row| row.agent_id.as_str()).collect()).await?;
    for row in rows.iter_mut() {
        row.hostname = hosts.hostname(&row.agent_id).map(str::to_owned);
    }
    let all = leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default();
    let mut executors =
        leader.operate(Type::GetExecutors).await?.get_executors.unwrap_or_default().executors;
    executors.retain(|it| it.executor_info.resources.iter().any(|it| volume_id(it).is_some()));
    let tasks = all.tasks.iter().chain(&all.unreachable_tasks);
    for task in tasks.filter(|it| !it.state().is_terminal()) {
        let executor = executors.iter().find(|it| {
            it.agent_id == task.agent_id
                && it.executor_info.framework_id.as_ref() == Some(&task.framework_id)
                && Some(&it.executor_info.executor_id) == task.executor_id.as_ref()
        });
        let of_executor = executor.into_iter().flat_map(|it| &it.executor_info.resources);
        for resource in task.resources.iter().chain(of_executor) {
            let Some(id) = volume_id(resource) else { continue };
            let row = rows.iter_mut().find(|it| {
                it.volume_id == *id
                    && it.role == role(resource)
                    && it.agent_id == task.agent_id.value
            });
            if let Some(row) = row.filter(|it| !it.tasks.contains(&task.task_id.value)) {
                row.tasks.push(task.task_id.value.clone());
            }
        }
    }
    Ok(())
}
