//! Timeouts fire once, on time and never early. Expected deadlines are computed from observed
//! events and the masters' flags, independently of the state.

use std::collections::BTreeMap;

use statemachine::framework::FrameworkDisconnected;
use statemachine::{AgentId, Event, FrameworkId, OfferId, Time};

use super::{Transition, Violation, require};
use crate::cluster::{AGENT_TIMEOUT_MS, OFFER_TIMEOUT_MS, RECONNECT_TIMEOUT_MS};

/// How late a deadline may fire under a stable leader.
const LATE_MS: u64 = 2_000;

/// The owner of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Framework(FrameworkId),
    Agent(AgentId),
    Offer(OfferId),
}

/// Returns when a disconnected framework may be removed. One that closed its stream gets its full failover timeout.
fn failover(transition: &Transition<'_>, gone: &FrameworkDisconnected) -> Time {
    let framework = transition
        .before
        .frameworks
        .get(&gone.id)
        .filter(|_| !["Tick", "Lead"].contains(&transition.cause));
    let timeout_ms = framework.map(|framework| framework.description.failover_timeout_ms);
    timeout_ms.map_or(gone.until, |timeout_ms| transition.at.after_ms(timeout_ms))
}

/// The pending deadlines.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    running: BTreeMap<Owner, Time>,
}

impl Deadlines {
    pub(super) fn event(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        match transition.event {
            Event::LeaderElected(_) => self.await_all(transition),
            Event::FrameworkDisconnected(gone) => {
                let owner = Owner::Framework(gone.id);
                if transition.cause == "Tick" {
                    self.fires(owner, transition)?;
                }
                self.running.insert(owner, failover(transition, gone));
            }
            Event::FrameworkRemoved(removed) => {
                let owner = Owner::Framework(removed.id);
                if transition.cause == "Tick" {
                    self.fires(owner, transition)?;
                }
                self.running.remove(&owner);
            }
            Event::FrameworkAdopted(it) => {
                self.running.insert(Owner::Framework(it.id), it.until);
            }
            Event::FrameworkResubscribed(back) => self.stops(Owner::Framework(back.id)),
            // An agent can be marked unreachable while its stream is open. It then has no further deadline.
            Event::AgentDisconnected(gone)
                if transition
                    .before
                    .agents
                    .get(&gone.id)
                    .is_none_or(|it| it.unreachable_since.is_none()) =>
            {
                self.running
                    .insert(Owner::Agent(gone.id), transition.at.after_ms(AGENT_TIMEOUT_MS));
            }
            Event::AgentsSpared(spared) => {
                for agent in &spared.agents {
                    self.fires(Owner::Agent(*agent), transition)?;
                    self.running.insert(Owner::Agent(*agent), spared.until);
                }
            }
            Event::AgentUnreachable(lost) => self.fires(Owner::Agent(lost.id), transition)?,
            Event::AgentReregistered(back) => self.stops(Owner::Agent(back.id)),
            Event::AgentUnregistered(gone) => self.stops(Owner::Agent(gone.id)),
            Event::AgentGone(gone) => self.stops(Owner::Agent(gone.id)),
            Event::OffersRescinded(rescinded) if transition.cause == "Tick" => {
                for offer in &rescinded.offers {
                    self.fires(Owner::Offer(*offer), transition)?;
                }
            }
            _ => {}
        }
        self.follow_offers(transition);
        Ok(())
    }

    /// Tracks the deadlines of outstanding offers, which many events add and remove.
    fn follow_offers(&mut self, transition: &Transition<'_>) {
        if transition.before.offers.ptr_eq(&transition.after.offers) {
            return;
        }
        self.running.retain(|owner, _| match owner {
            Owner::Offer(offer) => transition.after.offers.contains_key(offer),
            Owner::Framework(_) | Owner::Agent(_) => true,
        });
        let until = transition.at.after_ms(OFFER_TIMEOUT_MS);
        for id in transition.after.offers.keys() {
            self.running.entry(Owner::Offer(*id)).or_insert(until);
        }
    }

    /// Starts the reconnection deadlines of the old leader's clients.
    fn await_all(&mut self, transition: &Transition<'_>) {
        let frameworks = transition.at.after_ms(RECONNECT_TIMEOUT_MS);
        let agents = transition.at.after_ms(AGENT_TIMEOUT_MS);
        for framework in transition.before.frameworks.values() {
            if framework.connection.is_connected() {
                self.running.insert(Owner::Framework(framework.id), frameworks);
            }
        }
        for agent in transition.before.agents.values() {
            if agent.connection.is_connected() {
                self.running.insert(Owner::Agent(agent.id), agents);
            }
        }
    }

    fn fires(&mut self, owner: Owner, transition: &Transition<'_>) -> Result<(), Violation> {
        let due = self.running.remove(&owner);
        require(
            due.is_some_and(|due| due <= transition.at),
            "deadlines fire once and never early",
            || format!("{owner:?} at {} though due at {due:?}", transition.at),
        )
    }

    fn stops(&mut self, owner: Owner) {
        self.running.remove(&owner);
    }

    pub(super) fn overdue(&self, now: Time) -> Result<(), Violation> {
        let late = self.running.iter().find(|(_, due)| due.after_ms(LATE_MS) < now);
        require(late.is_none(), "deadlines fire in time", || format!("{late:?} at {now}"))
    }
}
