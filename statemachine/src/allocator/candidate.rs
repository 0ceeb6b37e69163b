//! The properties of an agent that determine which frameworks may be offered its resources.

use std::borrow::Cow;

use super::along::Along;
use super::filters::{Refusals, blocks};
use super::free_resources::FreeResources;
use super::state::AllocatorState;
use super::trace::Obstacle;
use super::tree::Client;
use super::turns::{About, Turn, Turns};
use crate::agent::Agent;
use crate::capability::framework as capability;
use crate::context::Context;
use crate::framework::Framework;
use crate::id::AgentId;
use crate::offer::Offer;
use crate::quota::Amounts;
use crate::resources::{Name, Quantities, Scalar};
use crate::settings::Settings;
use crate::state::State;
use crate::time::Time;

/// Makes lots of agents, one after another in the order of their ids.
pub(super) struct CandidateAgents<'a> {
    book: &'a AllocatorState,
    settings: &'a Settings,
    now: Time,
    turns: Along<'a, (AgentId, About), Turn>,
    refusals: Along<'a, AgentId, Refusals>,
}

impl<'a> CandidateAgents<'a> {
    pub(super) fn new(state: &'a State, context: &'a Context) -> Self {
        let (book, settings, now) = (&state.book, &*context.settings, context.now);
        let (turns, refusals) = (book.turns.along(), book.filters.along());
        Self { book, settings, now, turns, refusals }
    }

    /// An agent with all that is free on it. What each of most agents has is not looked at one by one:
    /// sums say enough (decision 0034).
    pub(super) fn next(
        &mut self,
        agent: &'a Agent,
        sums: Option<&Quantities>,
    ) -> CandidateAgent<'a> {
        let settings = self.settings;
        let sums = sums.filter(|_| !self.book.special.contains(&agent.id));
        let may_have_gpus = settings.filter_gpu_resources && sums.is_none();
        let has_gpus = may_have_gpus && agent.total.scalar(&Name::Gpus) > Scalar(0);
        let ours = settings.region.as_ref();
        let is_remote = ours.is_some_and(|ours| {
            let domain = agent.description.domain.as_ref();
            domain.is_some_and(|domain| domain.region != *ours)
        });
        let turn = self.turns.next(agent.id);
        let turns = turn.is_some().then_some(&self.book.turns);
        let of_free = turn.filter(|((_, about), _)| *about == About::Free);
        let of_free = of_free.and_then(|(_, turn)| turn.counting(&unused(agent, sums)));
        CandidateAgent {
            agent,
            has_gpus,
            is_remote,
            settings,
            now: self.now,
            refusals: self.refusals.next(agent.id).map(|(_, refusals)| refusals),
            of_free,
            turns,
            free: match sums {
                Some(sums) => FreeResources::plain(agent.free(), sums.clone()),
                None => agent.free().into(),
            },
        }
    }
}

/// How much of an agent no task uses, given how much of it is free if nothing of it is special.
fn unused(agent: &Agent, free: Option<&Quantities>) -> Quantities {
    let Some(free) = free else { return agent.unused() };
    let mut unused = free.clone();
    unused.add_all(&Quantities::of(&agent.offered));
    debug_assert_eq!(unused, agent.unused(), "of agent {}", agent.id);
    unused
}

/// See [`CandidateAgents`].
pub(super) struct CandidateAgent<'a> {
    pub(super) agent: &'a Agent,
    /// Frameworks that take no GPUs are not to have it.
    has_gpus: bool,
    /// It is in another region than the masters.
    is_remote: bool,
    settings: &'a Settings,
    now: Time,
    pub(super) refusals: Option<&'a Refusals>,
    /// Who was asked about all that is free.
    of_free: Option<&'a Turn>,
    /// Where to find who was asked about anything, if somebody was.
    turns: Option<&'a Turns>,
    /// What is still free in the middle of a cycle.
    pub(super) free: FreeResources,
}

impl<'a> CandidateAgent<'a> {
    /// What anybody wants at least who does not say otherwise.
    pub(super) fn minimums(&self) -> &'a [Amounts] {
        &self.settings.offer_minimums
    }

    /// What a framework can take of what is open to its role (semantics 176).
    pub(super) fn fit(
        &self,
        client: &Client<'_>,
        open: &FreeResources,
        too_little: Obstacle,
    ) -> Result<FreeResources, Obstacle> {
        if !self.settings.is_whitelisted(self.agent) {
            return Err(Obstacle::Whitelist);
        }
        let minimums = client.minimums.unwrap_or(self.minimums());
        if !open.meets(minimums) {
            return Err(too_little);
        }
        let capabilities = client.capabilities;
        if self.has_gpus && !capabilities.has(capability::GPU_RESOURCES) {
            return Err(Obstacle::Gpus);
        }
        if self.is_remote && !capabilities.has(capability::REGION_AWARE) {
            return Err(Obstacle::Region);
        }
        let framework = client.framework;
        if !framework.constraints.allow(client.role, &self.agent.description) {
            return Err(Obstacle::Constraints);
        }
        let fit = open.understood(capabilities);
        let lacks_some = matches!(fit, Cow::Owned(_));
        if fit.is_empty() || lacks_some && !fit.meets(minimums) {
            return Err(Obstacle::TooLittle);
        }
        let refusals = self.refusals.filter(|refusals| refusals.may_be_of(framework.id));
        let blocks = |refusals| blocks(refusals, &client.key(), fit.resources(), self.now);
        if refusals.is_some_and(blocks) { Err(Obstacle::Filter) } else { Ok(fit.into_owned()) }
    }

    /// Who was asked already.
    pub(super) fn asked(&self, about: About) -> Option<&'a Turn> {
        let turns = self.turns?;
        if about == About::Free {
            return self.of_free;
        }
        turns.of(self.agent.id, about)?.counting(&self.agent.unused())
    }
}

/// Whether a framework that describes itself so could be made this offer (semantics 62, 176).
pub(crate) fn could_have(
    (state, context): (&State, &Context),
    framework: &Framework,
    offer: &Offer,
) -> bool {
    let Some(agent) = state.agents.get(&offer.agent) else { return false };
    // what it refused since, it was offered all the same
    let lot =
        CandidateAgent { refusals: None, ..CandidateAgents::new(state, context).next(agent, None) };
    let client = Client::new(framework, &offer.role);
    let fit = lot.fit(&client, &offer.resources.clone().into(), Obstacle::TooLittle);
    framework.wants(&offer.role) && fit.is_ok_and(|fit| *fit.resources() == offer.resources)
}

/// Returns whether any of the minimums is met. `items` counts ranges and sets, which `quantities` omits.
pub(super) fn is_enough(
    minimums: &[Amounts],
    quantities: &Quantities,
    items: impl Fn(&Name) -> Scalar,
) -> bool {
    let has = |(name, amount): (&Name, &Scalar)| {
        quantities.get(name) >= *amount
            || matches!(name, Name::Ports | Name::Other(_)) && items(name) >= *amount
    };
    minimums.is_empty() || minimums.iter().any(|minimum| minimum.iter().all(has))
}
