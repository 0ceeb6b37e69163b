//! Records the faults that agents report, so that every master and every replay knows them.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::AgentId;

use super::{Scheduler, Step};
use crate::event::Event;
use crate::host::Host;
use crate::model::Fault;

/// The cause of the records of [`Scheduler::record_health`].
pub const HEALTH_CAUSE: &str = "ReportHealth";

/// A message that changes while its cause stays, such as the free space of a disk, is recorded at most this often.
const MESSAGE_INTERVAL_MS: u64 = 60_000;

impl Scheduler {
    /// Records how the faults of the connected agents, `reported`, differ from the state.
    pub fn record_health(&mut self, host: &mut dyn Host, reported: &BTreeMap<AgentId, Arc<Fault>>) {
        let (cluster, faults) = (host.view().cluster, &self.state.faults);
        // A disconnected agent cannot report, so it keeps its fault.
        let has_ended = |id: &&AgentId| {
            !reported.contains_key(*id)
                && cluster.agents.get(*id).is_none_or(|it| it.connection.is_connected())
        };
        let is_new = |(id, fault): &(&AgentId, &Arc<Fault>)| {
            faults.get(*id).is_none_or(|known| {
                known.cause != fault.cause
                    || known.message != fault.message
                        && fault.at.since_ms(known.at) >= MESSAGE_INTERVAL_MS
            })
        };
        let ended = faults.keys().filter(has_ended).map(|id| (*id, None));
        let new = reported.iter().filter(is_new).map(|(id, fault)| (*id, Some(fault.clone())));
        let changes: Vec<_> = ended.chain(new).collect();
        let mut step = Step { scheduler: self, host };
        for (agent, fault) in changes {
            if !step.host.is_full() {
                step.record(&Event::AgentHealthChanged { agent, fault });
            }
        }
    }
}
