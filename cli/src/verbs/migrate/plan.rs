//! Compares the settings of two clusters and applies the difference.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use cli_client::client::{Leader, OperatorError};
use cli_client::table::Row;
use cli_client::verbs::details;
use protocol::duration_text;
use protocol::v1::maintenance::{Schedule, Window};
use protocol::v1::master::Call;
use protocol::v1::master::call::{
    StartMaintenance, Type, UpdateMaintenanceSchedule, UpdateQuota, UpdateWeights,
};
use protocol::v1::quota::QuotaConfig;
use protocol::v1::{MachineId, Unavailability, WeightInfo};
use serde::Serialize;

use super::settings::{Machine, Settings};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Import,
    Replace,
    Unchanged,
    Skip,
}

/// One line of the printed plan.
#[derive(Debug, Serialize)]
pub(super) struct Step {
    pub(super) action: Action,
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) value: String,
}

impl Row for Step {
    const HEADINGS: &'static [&'static str] = &["ACTION", "KIND", "NAME", "VALUE"];

    fn cells(&self) -> Vec<String> {
        let action = format!("{:?}", self.action).to_lowercase();
        vec![action, self.kind.into(), self.name.clone(), self.value.clone()]
    }
}

/// The source's settings that the target lacks. Settings that only the target has are kept.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    quotas: BTreeMap<String, QuotaConfig>,
    weights: BTreeMap<String, f64>,
    windows: BTreeMap<Machine, Unavailability>,
    down: Vec<MachineId>,
}

impl Plan {
    /// Compares the clusters. `agents` are the machines that already run agents of the target.
    pub(super) fn new(source: &Settings, target: &Settings, agents: &[Machine]) -> Self {
        let (mut steps, mut down) = (Vec::new(), Vec::new());
        let quotas = diff(&mut steps, "quota", &source.quotas, &target.quotas, quota);
        let weights = diff(&mut steps, "weight", &source.weights, &target.weights, f64::to_string);
        let windows = diff(&mut steps, "maintenance", &source.windows, &target.windows, window);
        for machine in &source.down {
            let (action, value) = if target.down.contains(machine) {
                (Action::Unchanged, "DOWN")
            } else if agents.iter().any(|agent| agent.overlaps(machine)) {
                (Action::Skip, "DOWN in Mesos, but runs a Mesolith agent")
            } else {
                down.push(machine.id());
                (Action::Import, "DOWN")
            };
            steps.push(Step {
                action,
                kind: "machine",
                name: machine.to_string(),
                value: value.into(),
            });
        }
        Self { steps, quotas, weights, windows, down }
    }

    /// Returns whether a value of the target would be lost.
    pub(super) fn replaces(&self) -> bool {
        self.steps.iter().any(|step| step.action == Action::Replace)
    }

    /// Sends one atomic call for each kind of setting that differs.
    pub(super) async fn apply(self, leader: &Leader) -> Result<(), OperatorError> {
        let call = |kind: Type| Call { r#type: Some(kind.into()), ..Call::default() };
        if !self.quotas.is_empty() {
            // Forced, because the agents that cover the guarantees have not moved yet.
            let update = UpdateQuota {
                force: Some(true),
                quota_configs: self.quotas.into_values().collect(),
            };
            leader.change(&Call { update_quota: Some(update), ..call(Type::UpdateQuota) }).await?;
        }
        if !self.weights.is_empty() {
            let infos = self
                .weights
                .into_iter()
                .map(|(role, weight)| WeightInfo { weight, role: Some(role) });
            let update_weights = Some(UpdateWeights { weight_infos: infos.collect() });
            leader.change(&Call { update_weights, ..call(Type::UpdateWeights) }).await?;
        }
        if !self.windows.is_empty() {
            let updated = leader.replace(Type::GetMaintenanceSchedule, |current| {
                let current = current.get_maintenance_schedule.unwrap_or_default().schedule;
                let update = UpdateMaintenanceSchedule { schedule: merge(current, &self.windows) };
                Call {
                    update_maintenance_schedule: Some(update),
                    ..call(Type::UpdateMaintenanceSchedule)
                }
            });
            updated.await?;
        }
        if !self.down.is_empty() {
            let start_maintenance = Some(StartMaintenance { machines: self.down });
            leader.change(&Call { start_maintenance, ..call(Type::StartMaintenance) }).await?;
        }
        Ok(())
    }
}

/// Adds a step for each entry of `source`, and returns those that differ from `target`.
fn diff<K: Ord + Clone + Display, V: PartialEq + Clone>(
    steps: &mut Vec<Step>,
    kind: &'static str,
    source: &BTreeMap<K, V>,
    target: &BTreeMap<K, V>,
    format: fn(&V) -> String,
) -> BTreeMap<K, V> {
    let mut changed = source.clone();
    changed.retain(|key, new| {
        let (action, value) = match target.get(key) {
            None => (Action::Import, format(new)),
            Some(old) if old == new => (Action::Unchanged, format(new)),
            Some(old) => (Action::Replace, format!("{} (was {})", format(new), format(old))),
        };
        steps.push(Step { action, kind, name: key.to_string(), value });
        action != Action::Unchanged
    });
    changed
}

fn merge(
    Schedule { mut windows }: Schedule,
    imported: &BTreeMap<Machine, Unavailability>,
) -> Schedule {
    windows.retain_mut(|window| {
        window.machine_ids.retain(|id| !imported.contains_key(&Machine::new(id)));
        !window.machine_ids.is_empty()
    });
    for (machine, &unavailability) in imported {
        match windows.iter_mut().find(|window| window.unavailability == unavailability) {
            Some(window) => window.machine_ids.push(machine.id()),
            None => windows.push(Window { machine_ids: vec![machine.id()], unavailability }),
        }
    }
    Schedule { windows }
}

fn quota(config: &QuotaConfig) -> String {
    let [guarantees, limits] = [&config.guarantees, &config.limits].map(|amounts| {
        let parts: Vec<_> =
            amounts.iter().map(|(name, it)| format!("{name}:{}", it.value)).collect();
        if parts.is_empty() { "none".into() } else { parts.join(";") }
    });
    format!("guarantee {guarantees}, limit {limits}")
}

fn window(window: &Unavailability) -> String {
    let start = details::time(window.start.nanoseconds as f64 / 1e9);
    match window.duration.map(|it| Duration::from_nanos(it.nanoseconds.max(0) as u64)) {
        Some(duration) => format!("from {start} for {}", duration_text::format(duration)),
        None => format!("from {start}"),
    }
}
