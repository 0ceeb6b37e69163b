//! Reads the registry of Mesos, which alone lists the agents that are unreachable or gone.

use std::collections::BTreeMap;

use cli_client::client::Leader;
use serde::{Deserialize, Serialize};

use super::plan::{Action, Step};

const PATH: &str = "/registrar(1)/registry";

/// The agents in the registry.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Registry {
    slaves: Agents,
    unreachable: Agents,
    gone: Agents,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Agents {
    slaves: Vec<Agent>,
}

/// An admitted agent has its id in `info`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Agent {
    id: Option<Id>,
    info: Option<Info>,
    drain_info: Option<DrainInfo>,
    deactivated: bool,
}

#[derive(Debug, Deserialize)]
struct Id {
    value: String,
}

#[derive(Debug, Deserialize)]
struct Info {
    id: Option<Id>,
}

#[derive(Debug, Deserialize)]
struct DrainInfo {
    config: DrainConfig,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DrainConfig {
    max_grace_period: Option<Nanoseconds>,
    mark_gone: bool,
}

#[derive(Debug, Deserialize)]
struct Nanoseconds {
    nanoseconds: i64,
}

/// The body of `/takeover/switch`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Import {
    gone: Vec<String>,
    deactivated: Vec<String>,
    drained: BTreeMap<String, Drain>,
    /// The flags that select an agent's features, by agent id.
    pub(super) flags: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Debug, Serialize)]
struct Drain {
    max_grace_ns: Option<u64>,
    mark_gone: bool,
}

impl Agent {
    fn id(&self) -> Option<String> {
        Some(self.id.as_ref().or(self.info.as_ref().and_then(|it| it.id.as_ref()))?.value.clone())
    }
}

impl Registry {
    /// Reads it from the leader. Other masters return an empty registry instead of a redirect.
    pub(super) async fn read(mesos: &Leader) -> anyhow::Result<Self> {
        let (leader, _) = mesos.get("/master/maintenance/status").await?;
        Ok(Leader::among(&[leader]).get_json(PATH).await?.1)
    }

    pub(super) fn unreachable(&self) -> impl Iterator<Item = String> {
        self.unreachable.slaves.iter().filter_map(Agent::id)
    }

    /// Returns the marks for gone, drained and deactivated agents.
    pub(super) fn marks(&self) -> Import {
        let gone = self.gone.slaves.iter().filter_map(Agent::id).collect();
        let mut import = Import { gone, ..Import::default() };
        for agent in self.slaves.slaves.iter().chain(&self.unreachable.slaves) {
            let Some(id) = agent.id() else { continue };
            if let Some(DrainInfo { config }) = &agent.drain_info {
                let max_grace_ns =
                    config.max_grace_period.as_ref().map(|it| it.nanoseconds.max(0) as u64);
                import.drained.insert(id, Drain { max_grace_ns, mark_gone: config.mark_gone });
            } else if agent.deactivated {
                import.deactivated.push(id);
            }
        }
        import
    }
}

impl Import {
    /// Returns a line of the plan for each mark.
    pub(super) fn steps(&self) -> impl Iterator<Item = Step> {
        let gone = self.gone.iter().map(|id| (id, "GONE"));
        let drained = self.drained.keys().map(|id| (id, "DRAINED"));
        let deactivated = self.deactivated.iter().map(|id| (id, "DEACTIVATED"));
        gone.chain(drained).chain(deactivated).map(|(id, mark)| Step {
            action: Action::Import,
            kind: "agent",
            name: id.clone(),
            value: mark.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn marks_are_read_from_admitted_unreachable_and_gone_agents() {
        let drain =
            json!({"state": "DRAINING", "config": {"max_grace_period": {"nanoseconds": 5}}});
        let admitted = |id: &str| json!({"hostname": "h", "id": {"value": id}});
        let registry = json!({
            "slaves": {"slaves": [
                {"info": admitted("S0"), "deactivated": false},
                {"info": admitted("S1"), "deactivated": true, "drain_info": drain},
            ]},
            "unreachable": {"slaves": [{"id": {"value": "S2"}, "deactivated": true}]},
            "gone": {"slaves": [{"id": {"value": "S3"}, "timestamp": {"nanoseconds": 1}}]},
        });
        let registry: Registry = serde_json::from_value(registry).expect("a registry");
        let drained = json!({"S1": {"max_grace_ns": 5, "mark_gone": false}});
        let expected =
            json!({"gone": ["S3"], "deactivated": ["S2"], "drained": drained, "flags": {}});
        assert_eq!(json!(registry.marks()), expected);
        assert!(registry.unreachable().eq(["S2"]));
    }
}
