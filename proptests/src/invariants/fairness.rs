//! No eligible framework starves while others repeatedly decline an agent's resources
//! (`docs/internals/decisions/allocation.md#offer-rotation`).

use std::collections::BTreeMap;

use statemachine::offer::OfferSpec;
use statemachine::resources::{Name, Resources, Scalar};
use statemachine::{AgentId, Event, FrameworkId, Role, State, Time};

use super::larger_roles::{LargerRoles, top};
use super::{Transition, Violation, limits, require};

/// A framework, one of its roles, and an agent.
type ClientKey = (FrameworkId, Role, AgentId);

/// The number of times in a row that the built-in scheduler may take an agent ahead of the allocator, and launch nothing.
const TAKINGS_MAX: usize = 8;
/// A longer pause ends such a row. The scheduler's periodic search may try again.
const TAKING_PAUSE_MS: u64 = 8000;

/// An offer without CPUs needs this much memory.
const MEMORY_MIN: Scalar = Scalar(32_000);

/// How often each client was skipped.
#[derive(Debug, Default)]
pub(super) struct Fairness {
    /// With the time of the latest skip. Offers that are made and declined within one entry delay no framework, so they count once.
    skipped: BTreeMap<ClientKey, (usize, Time)>,
    /// The latest time until which each client filters an agent.
    filtered_until: BTreeMap<ClientKey, Time>,
    /// How often each agent was taken ahead of the allocator, and when last.
    taken: BTreeMap<AgentId, (usize, Time)>,
    /// The highest number of clients so far.
    clients: usize,
    larger: LargerRoles,
    /// The built-in scheduler's framework, and the memory that its services overuse on each agent.
    overuse: (Option<FrameworkId>, BTreeMap<AgentId, Scalar>),
}

impl Fairness {
    pub(super) fn event(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        self.reset_changed_agents(transition.before, transition.after);
        match transition.event {
            Event::OffersFiltered(it) => {
                let until = self.filtered_until.entry((it.framework, it.role.clone(), it.agent));
                let until = until.or_insert(it.until);
                *until = it.until.max(*until);
            }
            Event::OffersMade(made) => {
                // Revocable resources are offered separately, and not to every framework.
                let is_own = |it: &&OfferSpec| it.resources.iter().all(|it| !it.revocable);
                for offer in made.offers.iter().filter(is_own) {
                    if transition.cause == "ProposeOffers" {
                        self.took(offer.agent, transition.at)?;
                    }
                    self.offered(offer, transition)?;
                }
            }
            // From then on the shares alone determine the order.
            Event::WeightsUpdated(_) | Event::QuotasUpdated(_) => self.skipped.clear(),
            _ => {}
        }
        Ok(())
    }

    /// Starts a new round for the clients from which a hold may withhold an agent's resources.
    pub(super) fn note_holds(&mut self, scheduler: &scheduler_core::State, clusters: [&State; 2]) {
        let withheld = self.larger.entry(scheduler, clusters);
        self.skipped
            .retain(|(_, role, agent), _| !withheld.contains(&(*agent, top(role).to_owned())));
    }

    /// Records the memory that no other framework may be offered.
    pub(super) fn note_overuse(&mut self, scheduler: &scheduler_core::State) {
        let memory = scheduler.platform.usage.memory.iter().map(|(id, used)| (*id, *used));
        self.overuse = (scheduler.framework, memory.collect());
    }

    /// Returns whether an offer has nothing but overused memory, which only the built-in scheduler may get.
    fn is_overused(&self, offer: &OfferSpec, state: &State) -> bool {
        let known = self.overuse.1.get(&offer.agent).zip(state.agents.get(&offer.agent));
        known.is_some_and(|(overused, agent)| {
            let memory = |all: &Resources| all.filtered(|it| !it.revocable).scalar(&Name::Mem).0;
            let offers = state.offers.values().filter(|it| it.agent == offer.agent);
            let offered: i64 = offers.map(|it| memory(&it.resources)).sum();
            let free = memory(&agent.total) - memory(&agent.used) - offered;
            offer.resources.scalar(&Name::Cpus).0 == 0 && free - overused.0 < MEMORY_MIN.0
        })
    }

    /// Starts a new round for each agent whose used or total resources changed.
    fn reset_changed_agents(&mut self, before: &State, after: &State) {
        for (id, agent) in &after.agents {
            let same = |it: &statemachine::agent::Agent| {
                it.used == agent.used && it.total == agent.total && it.is_active()
            };
            if !before.agents.get(id).is_some_and(|it| same(it)) {
                self.skipped.retain(|client, _| client.2 != *id);
                if agent.is_active() {
                    self.taken.clear();
                }
            }
        }
    }

    /// Checks an offer that bypassed the rotation. A loop of these keeps the agent from frameworks while it is coalesced.
    fn took(&mut self, agent: AgentId, at: Time) -> Result<(), Violation> {
        let (count, latest) = self.taken.get(&agent).copied().unwrap_or_default();
        let count = if at.since_ms(latest) < TAKING_PAUSE_MS {
            count + usize::from(latest != at)
        } else {
            1
        };
        self.taken.insert(agent, (count, at));
        require(count <= TAKINGS_MAX, "no agent is taken out of turn in vain", || {
            format!("agent {agent} was taken {count} times without a launch")
        })
    }

    fn offered(&mut self, offer: &OfferSpec, transition: &Transition<'_>) -> Result<(), Violation> {
        let (state, at) = (transition.before, transition.at);
        let connected = state.frameworks.values().filter(|it| it.connection.is_connected());
        let clients = connected.flat_map(|framework| {
            let roles = framework.description.roles.iter();
            let roles = roles.filter(|role| !framework.suppressed.contains(*role));
            roles.map(|role| (framework.id, role.clone(), offer.agent))
        });
        let all = state.frameworks.values().map(|framework| framework.description.roles.len());
        self.clients = self.clients.max(all.sum());
        let bound = 2 * self.clients;
        let (mut skipped, is_overused) = (BTreeMap::new(), self.is_overused(offer, state));
        for client in clients {
            let is_filtered = self.filtered_until.get(&client).is_some_and(|until| at < *until);
            let mut open =
                state.frameworks[&client.0].offers.iter().filter_map(|it| state.offers.get(it));
            let is_offered = client.0 == offer.framework && client.1 == offer.role
                || open.any(|it| it.agent == offer.agent && it.role == client.1);
            if is_filtered || is_offered || !limits::allow_some(state, &client.1, &offer.resources)
            {
                continue;
            }
            let (before, latest) = self.skipped.get(&client).copied().unwrap_or_default();
            let is_useless = is_overused || limits::split(transition.after, &client.1, offer);
            if is_useless && Some(client.0) != self.overuse.0 {
                skipped.insert(client, (before, latest));
                continue;
            }
            require(before < bound, "no framework starves", || {
                format!("framework {} waits for agent {} since {bound} offers", client.0, client.2)
            })?;
            skipped.insert(client, (before + usize::from(latest != at), at));
        }
        self.skipped.retain(|client, _| client.2 != offer.agent);
        self.skipped.append(&mut skipped);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use statemachine::cluster::WeightsUpdated;
    use statemachine::offer::OffersMade;
    use statemachine::testing::{World, resources};

    /// Offers an agent to these frameworks in order, all of which decline. Returns whether that violates the invariant.
    /// `WEIGHTS` stands for a change of the roles' weights.
    fn breaks(frameworks: u32, order: impl IntoIterator<Item = u32>) -> bool {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:64");
        (0..frameworks).for_each(|_| {
            world.framework(&["a"]);
        });
        let mut fairness = Fairness::default();
        order.into_iter().zip(1..).any(|(number, ms)| {
            let (framework, role) = (FrameworkId(number), Role::from("a"));
            let resources = resources("cpus:4;mem:64");
            let offers = vec![OfferSpec { framework, role, agent, resources }];
            let event = match number {
                WEIGHTS => Event::WeightsUpdated(WeightsUpdated { weights: Vec::new() }),
                _ => Event::OffersMade(OffersMade { offers, until: None, first: None }),
            };
            let (before, at) = (&world.state, world.now.after_ms(ms));
            let transition =
                Transition { at, cause: "allocate", event: &event, before, after: before };
            fairness.event(&transition).is_err()
        })
    }

    const WEIGHTS: u32 = u32::MAX;

    #[test]
    fn two_frameworks_that_alternate_on_an_agent_starve_a_third() {
        assert!(breaks(3, [0, 1].into_iter().cycle().take(7)));
        assert!(!breaks(3, [0, 1].into_iter().cycle().take(6)));
        assert!(!breaks(3, [0, 1, 0, 2].into_iter().cycle().take(100)));
        assert!(!breaks(2, [0, 1].into_iter().cycle().take(100)));
    }

    /// Regression test for seed 20262685, which changed the weights in the middle of a round.
    #[test]
    fn a_weight_change_starts_a_new_round() {
        assert!(!breaks(3, [0, 1, 0, 1, 0, 1, WEIGHTS, 0, 1, 0, 1, 0, 1]));
    }
}
