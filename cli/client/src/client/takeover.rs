//! Reads `/takeover`, the status of a takeover of Apache Mesos.

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::Leader;

/// The leader's part in a takeover, and its place in ZooKeeper.
#[derive(Debug, Deserialize, Serialize)]
pub struct TakeoverStatus {
    /// `none`, `automatic`, `standby` or `switched`.
    pub state: String,
    since: Option<f64>,
    /// `none`, `unavailable`, `unpublished`, `behind` or `first`.
    pub zookeeper: String,
    pub other_masters: Vec<String>,
    has_conflict: bool,
    #[serde(skip_serializing)]
    pub authenticates_frameworks: bool,
}

impl Leader {
    pub async fn takeover(&self) -> anyhow::Result<TakeoverStatus> {
        let read = self.get_json("/takeover").await;
        Ok(read.context("cannot read /takeover; --master must name Mesolith masters")?.1)
    }
}

impl TakeoverStatus {
    /// Describes the state, or returns an empty string if there is no takeover.
    pub(crate) fn summary(&self) -> &'static str {
        match self.state.as_str() {
            "automatic" => {
                "automatic, whenever no Mesos master runs; record it with `mesolith migrate --switch`"
            }
            "standby" => "standing by for `mesolith migrate --switch`",
            "switched" => "switched from Mesos",
            _ => "",
        }
    }

    /// Describes what an operator must repair.
    pub(crate) fn warning(&self) -> Option<String> {
        let masters = self.other_masters.join(", ");
        match self.zookeeper.as_str() {
            "unavailable" => Some(
                "the leader cannot publish itself in ZooKeeper, so no Mesos agent is offered"
                    .into(),
            ),
            _ if !self.has_conflict => None,
            "first" => Some(format!(
                "Mesos masters are running at the same ZooKeeper path; disable them: {masters}"
            )),
            _ => Some(format!(
                "agents and frameworks follow another cluster's masters in ZooKeeper: {masters}"
            )),
        }
    }
}
