//! Resolves a framework's name to its id.

use anyhow::bail;
use protocol::v1::master::call::Type;

use crate::client::Leader;

impl Leader {
    /// Resolves a framework's id or name. A name refers to a completed framework only if no other has it.
    pub(crate) async fn find_framework(&self, name: &str) -> anyhow::Result<Option<String>> {
        let all = self.operate(Type::GetFrameworks).await?.get_frameworks.unwrap_or_default();
        let [registered, completed] = [all.frameworks, all.completed_frameworks].map(|list| {
            let infos = list.into_iter().map(|it| it.framework_info);
            infos.filter_map(|info| Some((info.id?.value, info.name))).collect::<Vec<_>>()
        });
        if registered.iter().chain(&completed).any(|(id, _)| id == name) {
            return Ok(Some(name.to_owned()));
        }
        for list in [registered, completed] {
            let ids: Vec<_> = list.into_iter().filter(|it| it.1 == name).map(|it| it.0).collect();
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
