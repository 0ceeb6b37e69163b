//! Keeps an allocator module's view of the cluster current, and converts its responses to commands.

use std::sync::Arc;

use modules::api::{self, Allocator};
use modules::{CallError, LoadError, Module, Modules};
use statemachine::allocator::{Allocate, OfferProposal, ProposeOffers, Recipient};
use statemachine::resources::Scalar;
use statemachine::{Role, State, Time};

use super::request;

/// A sequence of calls to an allocator module.
#[derive(Debug)]
pub struct AllocatorSession {
    pub(super) module: Arc<Module>,
    /// The state that the module last received, and its restart count at that time.
    sent: Option<(State, u64)>,
}

impl AllocatorSession {
    /// Waits until the module is ready.
    pub fn select(modules: &Modules, name: &str) -> Result<Self, LoadError> {
        Ok(Self {
            module: modules.select("allocator", name, Allocator::ALLOCATE.name)?,
            sent: None,
        })
    }

    /// Like [`Self::propose`], for a cycle over all agents.
    pub fn propose_all(&mut self, state: &State, now: Time) -> Result<ProposeOffers, CallError> {
        self.propose(state, Allocate::default(), now)
    }

    /// Sends the changes since the last successful call, and blocks until the module proposes offers.
    pub fn propose(
        &mut self,
        state: &State,
        cycle: Allocate,
        now: Time,
    ) -> Result<ProposeOffers, CallError> {
        let restarts = self.module.restarts();
        let previous =
            self.sent.take().filter(|(_, then)| *then == restarts).map(|(state, _)| state);
        let request = request::build(previous.as_ref(), state, &cycle, now);
        let response = self.module.call_blocking(Allocator::ALLOCATE, request)?;
        let fail = |cause: &str| self.module.fail(Allocator::ALLOCATE, cause);
        if self.module.restarts() != restarts {
            return Err(fail("the process restarted during the call"));
        }
        let proposals = response.proposals.iter().map(|it| proposal(state, it));
        let proposals = proposals.collect::<Result<_, _>>().map_err(|cause| fail(&cause))?;
        self.sent = Some((state.clone(), restarts));
        Ok(ProposeOffers { cycle, proposals })
    }
}

fn proposal(state: &State, proposal: &api::Proposal) -> Result<OfferProposal, String> {
    let agent = |id: &String| {
        let known = state.parse_agent(id).filter(|agent| state.agents.contains_key(agent));
        known.ok_or_else(|| format!("unknown agent '{id}'"))
    };
    Ok(OfferProposal {
        agents: proposal.agent_ids.iter().map(agent).collect::<Result<_, _>>()?,
        recipients: proposal
            .recipients
            .iter()
            .map(|it| recipient(state, it))
            .collect::<Result<_, _>>()?,
    })
}

fn recipient(state: &State, recipient: &api::Recipient) -> Result<Recipient, String> {
    let api::Recipient { framework_id, role, at_most } = recipient;
    let framework = state
        .framework_by_wire_id(framework_id)
        .ok_or_else(|| format!("unknown framework '{framework_id}'"))?;
    let role = Role::from(role.as_str());
    if !framework.description.roles.contains(&role) {
        return Err(format!("framework '{framework_id}' is not subscribed to role '{role}'"));
    }
    if let Some((name, amount)) = at_most.iter().find(|(_, it)| it.is_nan() || **it < 0.0) {
        return Err(format!("invalid amount {amount} of '{name}'"));
    }
    let at_most =
        at_most.iter().map(|(name, amount)| (name.as_str().into(), Scalar::from_f64(*amount)));
    Ok(Recipient { framework: framework.id, role, at_most: at_most.collect() })
}
