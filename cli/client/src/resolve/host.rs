//! Resolves hostnames and short ids to agents, and agents to their hostnames.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use event_log::Field;
use protocol::v1::master::response::GetAgents;
use serde::Deserialize;

use crate::client::Leader;

/// The largest page of the query API.
const UNREACHABLE_MAX: usize = 10_000;
/// Each removed agent takes one request.
const REMOVED_MAX: usize = 32;

/// The hostnames of agents, by id.
pub(crate) struct Hosts(BTreeMap<String, String>);

#[derive(Deserialize)]
struct Page {
    items: Vec<Placed>,
}

#[derive(Deserialize)]
struct Placed {
    agent_id: String,
    hostname: Option<String>,
}

/// Returns whether `name` is an agent's id, the end of its id such as `S0`, or its hostname in any case.
pub(crate) fn is_named(id: &str, hostname: Option<&str>, name: &str) -> bool {
    Field::Agent.is_asked(name, id)
        || hostname.is_some_and(|hostname| hostname.eq_ignore_ascii_case(name))
}

impl Hosts {
    fn of(listed: GetAgents) -> Self {
        let infos =
            listed.agents.into_iter().map(|agent| agent.agent_info).chain(listed.recovered_agents);
        Self(infos.filter_map(|info| Some((info.id?.value, info.hostname))).collect())
    }

    /// Reads the `wanted` agents, even if they are unreachable or gone.
    pub(crate) async fn fetch(leader: &Leader, mut wanted: BTreeSet<&str>) -> anyhow::Result<Self> {
        let mut hosts =
            Self::of(leader.agents_with_ids(&Vec::from_iter(wanted.iter().copied())).await?);
        if wanted.iter().any(|id| hosts.hostname(id).is_none()) {
            hosts.add_unreachable(leader).await;
        }
        wanted.retain(|id| hosts.hostname(id).is_none());
        for id in wanted.into_iter().take(REMOVED_MAX) {
            hosts.add(leader, "tasks", &[("agent_id", id.into()), ("limit", "1".into())]).await;
        }
        Ok(hosts)
    }

    pub(crate) fn hostname(&self, id: &str) -> Option<&str> {
        self.0.get(id).map(String::as_str)
    }

    /// Lists the ids of the agents with a name. Unreachable agents count only if no registered one has it.
    pub(crate) async fn find(leader: &Leader, name: &str) -> anyhow::Result<Vec<String>> {
        let mut hosts = Self::of(leader.agents_named(name).await?);
        if hosts.named(name).is_empty() {
            hosts.add_unreachable(leader).await;
        }
        Ok(hosts.named(name).into_iter().map(str::to_owned).collect())
    }

    fn named(&self, name: &str) -> Vec<&str> {
        let hostname = |id| self.hostname(id).filter(|_| !is_short_id(name));
        self.0.keys().map(String::as_str).filter(|&id| is_named(id, hostname(id), name)).collect()
    }

    async fn add_unreachable(&mut self, leader: &Leader) {
        self.add(
            leader,
            "agents",
            &[("state", "UNREACHABLE".into()), ("limit", UNREACHABLE_MAX.to_string())],
        )
        .await;
    }

    /// Adds the agents in a table of the query API, which Apache Mesos lacks and a firewall rule may disable.
    async fn add(&mut self, leader: &Leader, table: &str, parameters: &[(&str, String)]) {
        match leader.query::<Page>(table, parameters).await {
            Ok(page) => {
                let rows =
                    page.items.into_iter().filter_map(|row| Some((row.agent_id, row.hostname?)));
                self.0.extend(rows.filter(|(_, hostname)| !hostname.is_empty()));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read the hostnames of unregistered agents");
            }
        }
    }
}

fn is_short_id(name: &str) -> bool {
    name.strip_prefix('S').is_some_and(|number| number.parse::<u32>().is_ok())
}

impl Leader {
    /// Resolves the name of one agent. The master validates an id, and rejects an unknown name.
    pub(crate) async fn agent_id(&self, name: &str) -> anyhow::Result<String> {
        if name.rsplit_once('-').is_some_and(|(_, end)| is_short_id(end)) {
            return Ok(name.to_owned());
        }
        let ids = Hosts::find(self, name).await?;
        match &ids[..] {
            [id] => Ok(id.clone()),
            [_, _, ..] if !is_short_id(name) => {
                bail!("several agents have this hostname: use one of {}", ids.join(", "))
            }
            _ => Ok(name.to_owned()),
        }
    }
}
