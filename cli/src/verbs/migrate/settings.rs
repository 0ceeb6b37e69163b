//! Reads a cluster's operator settings through the v1 API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::Context;
use cli_client::client::{Address, Leader};
use protocol::v1::master::call::Type;
use protocol::v1::quota::{QuotaConfig, QuotaStatus};
use protocol::v1::{MachineId, Unavailability};

use super::OPERATOR_API;

/// A machine id with its hostname in lowercase, as masters compare it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Machine {
    hostname: String,
    ip: String,
}

impl Machine {
    pub(super) fn new(id: &MachineId) -> Self {
        Self { hostname: id.hostname().to_lowercase(), ip: id.ip().to_owned() }
    }

    pub(super) fn id(&self) -> MachineId {
        let set = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
        MachineId { hostname: set(&self.hostname), ip: set(&self.ip) }
    }

    /// Returns whether the hostname or the address is the same.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.hostname == other.hostname || (!self.ip.is_empty() && self.ip == other.ip)
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(format!("{}/{}", self.hostname, self.ip).trim_end_matches('/'))
    }
}

/// The settings that only masters store.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) leader_id: String,
    pub(super) quotas: BTreeMap<String, QuotaConfig>,
    pub(super) weights: BTreeMap<String, f64>,
    pub(super) windows: BTreeMap<Machine, Unavailability>,
    pub(super) down: BTreeSet<Machine>,
}

impl Settings {
    pub(super) async fn read(leader: &Leader) -> anyhow::Result<Self> {
        let get = |kind| leader.operate_at(OPERATOR_API, kind);
        let master = get(Type::GetMaster).await?.get_master.and_then(|it| it.master_info);
        let quota = get(Type::GetQuota).await?.get_quota.unwrap_or_default();
        let weights = get(Type::GetWeights).await?.get_weights.unwrap_or_default().weight_infos;
        let schedule = get(Type::GetMaintenanceSchedule)
            .await?
            .get_maintenance_schedule
            .unwrap_or_default()
            .schedule;
        let status = get(Type::GetMaintenanceStatus)
            .await?
            .get_maintenance_status
            .unwrap_or_default()
            .status;
        let windows = schedule.windows.iter().flat_map(|window| {
            window.machine_ids.iter().map(|id| (Machine::new(id), window.unavailability))
        });
        Ok(Self {
            leader_id: master.context("the response to GET_MASTER is empty")?.id,
            quotas: quotas(quota.status),
            weights: weights.iter().map(|it| (it.role().to_owned(), it.weight)).collect(),
            windows: windows.collect(),
            down: status.down_machines.iter().map(Machine::new).collect(),
        })
    }
}

/// Before version 1.9, Mesos reports only `infos`, whose guarantees are also limits.
fn quotas(status: QuotaStatus) -> BTreeMap<String, QuotaConfig> {
    let legacy = status.infos.iter().map(|info| {
        let amounts = info.guarantee.iter().filter_map(|it| Some((it.name.clone(), it.scalar?)));
        let limits: BTreeMap<_, _> = amounts.collect();
        QuotaConfig { role: info.role().to_owned(), guarantees: limits.clone(), limits }
    });
    let configs = if status.configs.is_empty() { legacy.collect() } else { status.configs };
    configs.into_iter().map(|config| (config.role.clone(), config)).collect()
}

/// Returns the machines of all registered agents.
pub(super) async fn machines_with_agents(leader: &Leader) -> anyhow::Result<Vec<Machine>> {
    let all = leader.operate(Type::GetAgents).await?.get_agents.unwrap_or_default();
    let registered = all.agents.into_iter().map(|agent| (agent.agent_info, agent.pid));
    let recovered = all.recovered_agents.into_iter().map(|info| (info, None));
    let machines = registered.chain(recovered).map(|(info, pid)| {
        let address = pid.and_then(|pid| pid.split_once('@')?.1.parse::<Address>().ok());
        Machine::new(&MachineId {
            hostname: Some(info.hostname),
            ip: address.map(|it| it.host().into()),
        })
    });
    Ok(machines.collect())
}
