//! `mesolith migrate --status`: compares the saved agents and frameworks of Mesos with those that have arrived.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use cli_client::client::Leader;
use cli_client::table::Row;
use protocol::v1::master::call::Type;
use serde::{Deserialize, Serialize};

use super::OPERATOR_API;

/// A connected agent or framework.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Member {
    kind: String,
    id: String,
    /// An agent's hostname or a framework's name.
    name: String,
}

impl Member {
    pub(super) fn agent_id(&self) -> Option<&str> {
        (self.kind == "agent").then_some(self.id.as_str())
    }
}

impl Row for Member {
    const HEADINGS: &'static [&'static str] = &["KIND", "ID", "NAME"];

    fn cells(&self) -> Vec<String> {
        vec![self.kind.clone(), self.id.clone(), self.name.clone()]
    }
}

/// Returns the agents and frameworks that are connected to a Mesos or Mesolith leader.
pub(super) async fn connected(leader: &Leader) -> anyhow::Result<Vec<Member>> {
    let get = |kind| leader.operate_at(OPERATOR_API, kind);
    let agents = get(Type::GetAgents).await?.get_agents.unwrap_or_default().agents;
    let frameworks = get(Type::GetFrameworks).await?.get_frameworks.unwrap_or_default().frameworks;
    let agents = agents.into_iter().filter(|it| it.active || it.deactivated()).map(|it| Member {
        kind: "agent".to_owned(),
        id: it.agent_info.id.unwrap_or_default().value,
        name: it.agent_info.hostname,
    });
    let frameworks = frameworks.into_iter().filter(|it| it.connected).map(|it| Member {
        kind: "framework".to_owned(),
        id: it.framework_info.id.unwrap_or_default().value,
        name: it.framework_info.name,
    });
    Ok(agents.chain(frameworks).collect())
}

pub(super) fn save(members: &[Member], path: &Path) -> anyhow::Result<()> {
    std::fs::write(path, serde_json::to_vec_pretty(members)?)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the members in a saved file that are not connected to the leader.
pub(super) async fn missing(path: &Path, leader: &Leader) -> anyhow::Result<Vec<Member>> {
    let read = || anyhow::Ok(serde_json::from_slice::<Vec<Member>>(&std::fs::read(path)?)?);
    let mut expected = read().with_context(|| format!("cannot read {}", path.display()))?;
    let arrived = connected(leader).await.context("cannot read from Mesolith")?;
    let arrived: BTreeSet<_> = arrived.iter().map(|it| (&it.kind, &it.id)).collect();
    expected.retain(|it| !arrived.contains(&(&it.kind, &it.id)));
    Ok(expected)
}
