//! Reads everything about a Mesos cluster that the preflight and the switch need.

use std::collections::BTreeSet;

use cli_client::client::{Leader, MasterSource};
use cli_client::say::chain;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::GetState;
use serde::Deserialize;

use super::OPERATOR_API;
use super::daemons::{self, Daemons};
use super::lockouts::{self, Authentication};
use super::members::{self, Member};
use super::preflight::{self, BLOCKS, Finding};
use super::registry::Registry;

/// A Mesos cluster at one moment.
pub(super) struct Survey {
    pub(super) state: GetState,
    pub(super) members: Vec<Member>,
    pub(super) daemons: Daemons,
    pub(super) registry: anyhow::Result<Registry>,
    /// The ids of the frameworks that use the v0 protocol.
    drivers: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Summary {
    frameworks: Vec<SummarizedFramework>,
}

#[derive(Deserialize)]
struct SummarizedFramework {
    id: String,
    pid: Option<String>,
}

impl Survey {
    pub(super) async fn read(sources: &[MasterSource]) -> anyhow::Result<Self> {
        let mesos = Leader::new(sources.to_vec());
        let state =
            mesos.operate_at(OPERATOR_API, Type::GetState).await?.get_state.unwrap_or_default();
        let members = members::connected(&mesos).await?;
        let (_, Summary { frameworks }) = mesos.get_json("/master/state-summary").await?;
        let drivers =
            frameworks.into_iter().filter(|it| it.pid.is_some()).map(|it| it.id).collect();
        let registry = Registry::read(&mesos).await;
        let masters = daemons::masters(sources).await?;
        let daemons = Box::pin(daemons::read_all(&masters, &state)).await;
        Ok(Self { state, members, daemons, registry, drivers })
    }

    /// Returns the findings. Unless `authenticates_frameworks` is known, Mesolith is taken to have the flags of Mesos.
    pub(super) fn findings(&self, authenticates_frameworks: Option<bool>) -> Vec<Finding> {
        let mut found = preflight::findings(&self.state);
        let blocked: BTreeSet<String> =
            found.iter().filter(|it| it.blocks()).map(|it| it.id.clone()).collect();
        let rejected = master::rejected_mesos_agents(&self.state).into_iter();
        let rejected = rejected.filter(|(id, _)| !blocked.contains(id));
        found.extend(rejected.map(|(id, reason)| Finding::new("agent", &id, BLOCKS, &reason)));
        found.extend(lockouts::absent_agents(
            &self.state,
            self.registry.as_ref().ok(),
            &self.daemons,
        ));
        if let Err(error) = &self.registry {
            let reason =
                format!("cannot read which agents are unreachable or gone: {}", chain(error));
            found.push(Finding::new("master", "registry", BLOCKS, &reason));
        }
        let is_set = |name| self.daemons.master_flag(name) == Some("true");
        let (of_drivers, of_http) =
            (is_set("authenticate_frameworks"), is_set("authenticate_http_frameworks"));
        let is_required = authenticates_frameworks.unwrap_or(of_drivers || of_http);
        let authentication = is_required.then_some(Authentication { of_drivers, of_http });
        found.extend(lockouts::frameworks(&self.state, &self.drivers, authentication));
        found.extend(self.daemons.findings());
        found
    }
}
