//! Assigns, renews and revokes the [leases](task_lease) of the services that can fail over, and starts their restores.

mod contacts;
mod context;
mod holders;
mod leases;
mod relays;
mod restores;
mod successors;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use platform_state::failover::Command;
use scheduler_core::State;
use scheduler_core::volumes::failover::{is_requested, protected};
use scheduler_core::volumes::units::Unit;
use statemachine::AgentId;
use task_lease::{Orders, Report};

use self::context::Context;
use crate::{Controller, Round};

/// The interval between rounds while there are leases, because the absence of a report starts none.
const ROUND_MS: u64 = 500;

/// What a round needs besides the state.
#[derive(Clone, Debug)]
pub struct Reports {
    /// The units of the round's state.
    pub units: Arc<[Unit]>,
    /// The latest report of each agent whose feed is open.
    pub agents: BTreeMap<AgentId, Report>,
}

/// The controller. Its output has the current orders of each agent.
#[derive(Debug, Default)]
pub struct Failover {
    contacts: contacts::Contacts,
    avoided: successors::Avoided,
}

/// Returns whether any service has the setting, or still has a lease.
pub fn is_used(state: &State) -> bool {
    !state.platform.failover.leases.is_empty()
        || state.services.values().any(|service| is_requested(service))
}

impl Controller for Failover {
    type Reports = Reports;
    type Order = Infallible;
    type Outcome = Infallible;
    type Output = BTreeMap<AgentId, Orders>;

    const NAME: &str = "failover";
    /// The next leader assumes that all earlier grants precede its election.
    const IS_LINEARIZABLE: bool = true;

    fn step(
        &mut self,
        round: &mut Round<'_, Infallible, Infallible>,
        reports: &Reports,
    ) -> Self::Output {
        let state = round.state;
        let exists = |name: &str| state.platform.failover.leases.contains_key(name);
        self.contacts.observe(&reports.agents, round.uptime_ms, exists);
        self.avoided.expire(round.uptime_ms);
        let all = protected(state, &reports.units);
        let mut context = Context {
            round,
            reports,
            all: &all,
            contacts: &self.contacts,
            orders: BTreeMap::new(),
        };
        for own in &all {
            for name in own.writers.keys() {
                leases::advance(&mut context, &mut self.avoided, own, name);
            }
            restores::advance(&mut context, own);
        }
        restores::complete(&mut context);
        let needed: BTreeSet<_> = all.iter().flat_map(|own| own.writers.keys()).collect();
        for name in state.platform.failover.leases.keys().filter(|name| !needed.contains(name)) {
            context.round.commit(Command::DeleteLease { name: name.clone() });
        }
        leases::release_others(&mut context);
        if !all.is_empty() {
            context.round.wake_in(ROUND_MS);
        }
        context.orders
    }
}
