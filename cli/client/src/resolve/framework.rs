//! Resolves a framework's name to its id.

use anyhow::bail;
use protocol::v1::FrameworkInfo;
use task_usage::names::{NAMESPACE_PREFIX, of_framework};

use crate::client::Leader;

/// Returns the workload that a framework is listed as, if it belongs to a namespace.
pub(crate) fn workload(info: &FrameworkInfo) -> Option<String> {
    of_framework(info.principal(), &info.name)
}

/// Returns whether a name is a framework's own, with or without its namespace, or its workload.
pub(crate) fn is_named(info: &FrameworkInfo, name: &str) -> bool {
    let namespace = info.principal().strip_prefix(NAMESPACE_PREFIX);
    let relative =
        namespace.and_then(|it| name.trim_start_matches('/').strip_prefix(it)?.strip_prefix('/'));
    info.name == name
        || relative == Some(info.name.as_str())
        || workload(info).is_some_and(|it| it == name)
}

impl Leader {
    /// Resolves a framework's id or name. A name refers to a completed framework only if no other has it.
    pub(crate) async fn find_framework(&self, name: &str) -> anyhow::Result<Option<String>> {
        let all = self.brief_frameworks().await?;
        let [registered, completed] = [all.frameworks, all.completed_frameworks].map(|list| {
            let infos = list.into_iter().map(|it| it.framework_info);
            infos.filter_map(|info| Some((info.id.clone()?.value, info))).collect::<Vec<_>>()
        });
        if registered.iter().chain(&completed).any(|(id, _)| id == name) {
            return Ok(Some(name.to_owned()));
        }
        for list in [registered, completed] {
            let ids: Vec<_> =
                list.into_iter().filter(|it| is_named(&it.1, name)).map(|it| it.0).collect();
            match &ids[..] {
                [] => {}
                [id] => return Ok(Some(id.clone())),
                _ => bail!("several frameworks are named '{name}': use one of {}", ids.join(", ")),
            }
        }
        Ok(None)
    }

    /// Resolves a framework's name, and leaves anything else for the master to validate.
    pub async fn framework_id(&self, name: &str) -> anyhow::Result<String> {
        Ok(self.find_framework(name).await?.unwrap_or_else(|| name.to_owned()))
    }
}
