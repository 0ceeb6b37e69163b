//! Adds up what running tasks reserve, for the series of a usage history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use history::resolve::framework_workload;
use statemachine::State;
use statemachine::agent::Agent;
use statemachine::resources::Name;
use task_samples::api::{Grouping, Reservation, Series};
use task_samples::frame::Key;
use task_samples::table::Selection;

/// By the framework id, the workload, the instance and the hostname of a series.
#[derive(Debug, Default)]
pub(crate) struct Reservations(BTreeMap<[String; 4], Reservation>);

impl Reservations {
    /// Counts the tasks of some agents that a selection includes.
    pub(crate) fn of(state: &State, agents: &[Arc<Agent>], selection: &Selection) -> Self {
        let mut all = Self::default();
        for agent in agents {
            let mut counted = BTreeSet::new();
            for task in agent
                .tasks
                .iter()
                .filter_map(|key| state.tasks.get(key))
                .filter(|task| task.holds())
            {
                let Some(framework) = state.frameworks.get(&task.key.framework) else { continue };
                let key = Key::of_executor(
                    &framework.wire_id,
                    task.executor.as_deref().unwrap_or(&task.key.task),
                )
                .in_framework(framework_workload(framework));
                let Some(key) =
                    selection.select(key).filter(|key| selection.is_visible(key, u64::MAX))
                else {
                    continue;
                };
                let names = match selection.by {
                    Grouping::Instance => [
                        &*key.framework,
                        &*key.workload,
                        &*key.instance,
                        &*agent.description.hostname,
                    ],
                    Grouping::Workload => [&*key.framework, &*key.workload, "", ""],
                    Grouping::Host => ["", "", "", &*agent.description.hostname],
                    Grouping::Total => [""; 4],
                };
                let sum = all.0.entry(names.map(str::to_owned)).or_default();
                // Revocable CPUs are part of another task's reservation.
                let regular = task.resources.filtered(|resource| !resource.revocable);
                sum.cpus =
                    (sum.cpus * 1000.0 + regular.scalar(&Name::Cpus).0 as f64).round() / 1000.0;
                sum.memory_bytes = sum.memory_bytes.saturating_add(
                    (task.resources.scalar(&Name::Mem).to_f64() * 1_048_576.0) as u64,
                );
                sum.instances += u32::from(counted.insert(key));
            }
        }
        all
    }

    pub(crate) fn add_to(&self, all: &mut [Series]) {
        for series in all {
            let names =
                [&series.framework_id, &series.workload, &series.instance, &series.hostname];
            series.reserved = self.0.get(&names.map(String::clone)).copied();
        }
    }
}
