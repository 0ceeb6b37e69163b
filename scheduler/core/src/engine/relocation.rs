//! Lets a role whose offers exhaust its quota use their amounts on any agents.
//!
//! The allocator spends a quota on the first agents that it visits. The scheduler therefore matches such a role's work
//! with prospective offers of the agents that suit it, and then exchanges the real offers for those that it has used.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::offer::Offer;
use statemachine::quota::Headroom;
use statemachine::resources::Resources;
use statemachine::{AgentId, OfferId, Role};

use super::matcher::{LAUNCHES_MAX, Match, Scope, counted};
use super::search::{Gate, find};
use super::{Scheduler, Step};
use crate::model::Amounts;
use crate::placement::Scorer;

/// The id of an offer that the allocator has not made.
pub(super) const PROSPECTIVE: OfferId = OfferId(u64::MAX);
/// The number of a role's classes for which agents are sought.
const CLASSES_MAX: usize = 16;

impl Step<'_> {
    /// Returns the offers to match. A role at its quota gets prospective ones, and the sum of its real ones as a budget.
    pub(super) fn prospective_offers(
        &mut self,
        scopes: &mut BTreeMap<Role, Scope>,
    ) -> Vec<Arc<Offer>> {
        let (mut offers, mut assigned) = (self.own_offers(), BTreeSet::new());
        let Some(framework) = self.scheduler.state.framework else { return offers };
        for role in self.exhausted_roles(scopes) {
            let mut offered: BTreeMap<AgentId, Resources> = BTreeMap::new();
            for offer in offers.iter().filter(|offer| offer.role == role) {
                offered.entry(offer.agent).or_default().add_all(&offer.resources);
            }
            offers.retain(|offer| offer.role != role);
            let budget = offered
                .values()
                .fold(Amounts::default(), |sum, resources| sum.plus(1, counted(resources)));
            scopes.entry(role.clone()).or_default().budget = Some(budget);
            let mut others = self.suitable_agents(&role, budget);
            others.retain(|agent| !offered.contains_key(agent));
            let others = others.into_iter().map(|agent| (agent, Resources::default()));
            for (agent, mut resources) in offered.into_iter().chain(others) {
                // Two roles must not count on the same free resources.
                if let Some(known) = self.host.view().cluster.agents.get(&agent)
                    && assigned.insert(agent)
                {
                    resources.add_all(&known.free());
                }
                offers.push(Arc::new(Offer {
                    id: PROSPECTIVE,
                    framework,
                    role: role.clone(),
                    agent,
                    resources,
                    until: None,
                }));
            }
        }
        offers
    }

    /// Returns the roles that a limit, or the guarantees of others, keep from further offers.
    fn exhausted_roles(&self, scopes: &BTreeMap<Role, Scope>) -> Vec<Role> {
        let (cluster, agenda) = (self.host.view().cluster, &self.scheduler.agenda);
        if cluster.quotas.is_empty() {
            return Vec::new();
        }
        let headroom = Headroom::with_borrowers(cluster, &self.scheduler.state.loans());
        let exhausted = scopes.keys().filter(|role| {
            let first = agenda
                .waiting
                .first_ready(role)
                .and_then(|first| agenda.waiting.class(first.class));
            first.is_some_and(|class| !class.shape.is_gang)
                && !agenda.unrelocatable.contains(*role)
                && headroom.spent(headroom.account(role)).next().is_some()
        });
        exhausted.cloned().collect()
    }

    fn suitable_agents(&mut self, role: &Role, budget: Amounts) -> BTreeSet<AgentId> {
        let (seed, view) = (self.placement_seed(), self.host.view());
        let Scheduler { state, agenda, contacts, .. } = &mut *self.scheduler;
        let (gate, mut agents) = (Gate { state, view, contacts }, BTreeSet::new());
        let mut scorer = Scorer::new(gate.state);
        for position in agenda.waiting.ready_in(role).take(CLASSES_MAX) {
            let Some((_, waiting)) = agenda.waiting.head(position.class) else { continue };
            let demand = &waiting.demand;
            let wanted = demand.len().min(budget.copies(demand.needs.total())).min(LAUNCHES_MAX);
            agents.extend(find(
                gate,
                (&mut agenda.vacancies, &mut scorer),
                (demand, wanted),
                seed,
                &mut 0,
            ));
        }
        agents
    }

    /// Returns a real offer with the resources of a match. Without one, its workloads are planned again.
    pub(super) fn obtain(&mut self, matched: &Match) -> Option<Arc<Offer>> {
        let wanted = &matched.offer;
        if wanted.id != PROSPECTIVE {
            return Some(wanted.clone());
        }
        let used = matched.used();
        if let Some(offer) = self.offer_with(wanted, &used) {
            return Some(offer);
        }
        self.return_offers(|offer| offer.role == wanted.role);
        self.propose(&wanted.role, [(wanted.agent, BTreeMap::new())].into());
        let offer = self.offer_with(wanted, &used);
        if offer.is_none() {
            self.scheduler.agenda.unrelocatable.insert(wanted.role.clone());
        }
        offer
    }

    fn offer_with(&self, wanted: &Offer, resources: &Resources) -> Option<Arc<Offer>> {
        let cluster = self.host.view().cluster;
        let mut offers = cluster
            .agents
            .get(&wanted.agent)?
            .offers
            .iter()
            .filter_map(|id| cluster.offers.get(id));
        let found = offers.find(|offer| {
            offer.framework == wanted.framework
                && offer.role == wanted.role
                && offer.resources.contains(resources)
        });
        found.cloned()
    }
}
