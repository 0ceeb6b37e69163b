//! The `master/operations/*` metrics: resource operations by type and state.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use protocol_server::metrics::Metrics;
use statemachine::offer::Operation;
use statemachine::operation::{Conversion, Followed};
use statemachine::{Command, Connection, Event, State};

const TYPES: [&str; 8] = [
    "RESERVE",
    "UNRESERVE",
    "CREATE",
    "DESTROY",
    "GROW_VOLUME",
    "SHRINK_VOLUME",
    "CREATE_DISK",
    "DESTROY_DISK",
];
const TERMINAL_STATES: [&str; 5] = ["finished", "error", "gone_by_operator", "failed", "dropped"];
const ACTIVE_STATES: [&str; 3] = ["pending", "recovering", "unreachable"];

/// Operations that reached a terminal state while this process led, by type and state.
#[derive(Debug, Default)]
pub(crate) struct OperationCounts(Mutex<BTreeMap<(&'static str, &'static str), u64>>);

impl OperationCounts {
    /// Counts the operations that a command ended. `state` includes the command's `events`.
    pub(crate) fn record(&self, command: &Command, events: &[Event], state: &State) {
        let mut rejected = BTreeMap::<_, u64>::new();
        if let Command::Accept(accept) = command {
            for operation in &accept.operations {
                if let Operation::Convert(request, _) = operation {
                    *rejected.entry(request.name()).or_default() += 1;
                }
            }
        }
        for event in events {
            match event {
                Event::ResourcesConverted(converted) => {
                    let name = name(converted.kind);
                    rejected.entry(name).and_modify(|count| *count = count.saturating_sub(1));
                    // Only operations with an id wait for the agent's confirmation.
                    self.add(name, "finished", converted.label.is_none().into());
                }
                Event::OperationsFinished(finished) => {
                    for operation in
                        finished.keys.iter().filter_map(|key| state.operations.get(key))
                    {
                        self.add(name(operation.kind), "finished", 1);
                    }
                }
                _ => {}
            }
        }
        for (name, count) in rejected {
            self.add(name, "error", count);
        }
    }

    /// Counts pending operations whose agent was removed between two states.
    pub(crate) fn record_removals(&self, before: &State, after: &State) {
        if before.agent_counts != after.agent_counts {
            for operation in pending(before).filter(|it| !after.agents.contains_key(&it.agent)) {
                self.add(name(operation.kind), "gone_by_operator", 1);
            }
        }
    }

    /// Adds the metrics of each type, and their sums.
    pub(crate) fn add_to(&self, metrics: &mut Metrics, state: &State) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for operation in pending(state) {
            let phase = match state.agents.get(&operation.agent) {
                Some(agent) if agent.unreachable_since.is_some() => "unreachable",
                Some(agent) if matches!(agent.connection, Connection::Awaited { .. }) => {
                    "recovering"
                }
                _ => "pending",
            };
            *counts.entry((name(operation.kind), phase)).or_default() += 1;
        }
        let each = TYPES.chunks(1).map(|one| (format!("{}/", one[0].to_lowercase()), one));
        for (prefix, types) in each.chain([(String::new(), &TYPES[..])]) {
            let count = |phase| {
                types.iter().filter_map(|name| counts.get(&(*name, phase))).sum::<u64>() as f64
            };
            let metric = |phase| format!("master/operations/{prefix}{phase}");
            for phase in TERMINAL_STATES {
                metrics.counter(metric(phase), count(phase));
            }
            for phase in ACTIVE_STATES {
                metrics.gauge(metric(phase), count(phase));
            }
            metrics.gauge(
                metric("total"),
                TERMINAL_STATES.into_iter().chain(ACTIVE_STATES).map(count).sum(),
            );
        }
    }

    fn add(&self, name: &'static str, phase: &'static str, count: u64) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((name, phase)).or_default() += count;
    }
}

fn pending(state: &State) -> impl Iterator<Item = &Followed> {
    state.operations.values().map(AsRef::as_ref).filter(|it| it.finished_at.is_none())
}

fn name(conversion: Conversion) -> &'static str {
    match conversion {
        Conversion::Reserve => "RESERVE",
        Conversion::Unreserve => "UNRESERVE",
        Conversion::Create => "CREATE",
        Conversion::Destroy => "DESTROY",
        Conversion::Grow => "GROW_VOLUME",
        Conversion::Shrink => "SHRINK_VOLUME",
    }
}
