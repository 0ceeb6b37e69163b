//! ACCEPT: applies a sequence of operations to offered resources. A failed operation does not stop later ones.

mod invalid;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::filter::record_filter;
use super::launch;
use super::launch_group::launch_group;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::operation::error::ConversionError;
use crate::commands::operation::{self, AvailableResources, Caller, Given, Plan, Request};
use crate::commands::task::spec::{GroupSpec, TaskSpec};
use crate::events::offer::OffersAccepted;
use crate::events::operation::Label;
use crate::model::allocation::state::exclusive;
use crate::model::offer::Offer;
use crate::model::state::State;
use crate::model::state::quota::exceeded_limit;
use crate::types::capability;
use crate::types::id::{AgentId, FrameworkId, OfferId, OperationId, OperationKey, Role};
use crate::types::rejection::Rejection;
use crate::types::resources::{Resource, Resources};
use crate::types::status::UpdateId;

/// ACCEPT.
#[derive(Clone, Debug, PartialEq)]
pub struct Accept {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The offers.
    pub offers: Vec<OfferReference>,
    /// The operations, in order.
    pub operations: Vec<Operation>,
    /// How long to filter the unused resources; none if the call has no filters.
    pub refuse_seconds: Option<f64>,
}

/// An offer id as given by the framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferReference {
    /// The offer's number; none if the text is not an offer id of this cluster.
    pub id: Option<OfferId>,
    /// The id as given.
    pub text: Arc<str>,
}

/// An operation of an ACCEPT call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Launches tasks independently of each other.
    Launch(Vec<TaskSpec>),
    /// Launches a task group atomically.
    LaunchGroup(GroupSpec),
    /// Converts resources. With an id, the framework receives status updates.
    Convert(Request, Option<OperationId>),
}

impl Operation {
    /// RESERVE without an id.
    pub fn reserve(given: Given) -> Self {
        Self::Convert(Request::Reserve(given), None)
    }

    /// UNRESERVE without an id.
    pub fn unreserve(given: Given) -> Self {
        Self::Convert(Request::Unreserve(given), None)
    }

    /// CREATE without an id.
    pub fn create(given: Given) -> Self {
        Self::Convert(Request::Create(given), None)
    }

    /// DESTROY without an id.
    pub fn destroy(given: Given) -> Self {
        Self::Convert(Request::Destroy(given), None)
    }
}

/// The resources available to the operations of one ACCEPT. Converted resources that remain unused are not filtered.
#[derive(Debug)]
pub(crate) struct AcceptContext {
    pub(crate) framework: FrameworkId,
    pub(crate) role: Role,
    /// The first of the offers.
    pub(crate) offer: OfferId,
    pub(crate) available: AvailableResources,
}

impl AcceptContext {
    /// Returns whether the needed resources are available. One copy of a shared resource covers any number of uses.
    pub(super) fn holds(&self, needed: &Resources) -> bool {
        let shared = |resource: &&Resource| resource.shared;
        let rest = &self.available.rest;
        rest.contains(&needed.filtered(|resource| !resource.shared))
            && needed.iter().filter(shared).all(|it| rest.iter().any(|held| held == it))
    }

    /// Removes used resources. Shared resources remain available.
    pub(super) fn spend(&mut self, used: &Resources) {
        self.available.rest.remove_each(exclusive(used));
        self.available.converted.remove_all(used);
    }
}

impl Decide for Accept {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        if !draft.state().frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let found = self.found(draft.state());
        match self.validation_error(draft.state()) {
            Some(validation_error) => self.reject_all(draft, &found, &validation_error),
            None => self.execute(draft, &found),
        }
        Ok(Reply::Done)
    }
}

impl Accept {
    /// Returns the named offers that exist and belong to this framework, without duplicates.
    fn found(&self, state: &State) -> Vec<Arc<Offer>> {
        let mut found: Vec<_> = self
            .offers
            .iter()
            .filter_map(|reference| state.offers.get(&reference.id?))
            .filter(|offer| offer.framework == self.framework)
            .cloned()
            .collect();
        found.sort_by_key(|offer| offer.id);
        found.dedup_by_key(|offer| offer.id);
        found
    }

    /// Returns the error that invalidates the whole call, if any.
    fn validation_error(&self, state: &State) -> Option<String> {
        if self.offers.is_empty() {
            return Some("No offers specified".into());
        }
        let mut first: Option<&Arc<Offer>> = None;
        for (position, reference) in self.offers.iter().enumerate() {
            let text = &reference.text;
            if self.offers[..position].iter().any(|earlier| earlier.text == *text) {
                return Some(format!("Duplicate offer {text} in offer list"));
            }
            let Some(offer) = reference.id.and_then(|id| state.offers.get(&id)) else {
                return Some(format!("Offer {text} is no longer valid"));
            };
            if offer.framework != self.framework {
                let id = |framework: FrameworkId| {
                    state.frameworks.get(&framework).map_or("", |framework| &framework.wire_id)
                };
                return Some(format!(
                    "Offer {text} has invalid framework {} while framework {} is expected",
                    id(offer.framework),
                    id(self.framework)
                ));
            }
            let first = first.get_or_insert(offer);
            if first.agent != offer.agent {
                return Some(format!(
                    "Aggregated offers must belong to one single agent. Offer {text} uses agent {} \
                     and the preceding offers use agent {}",
                    state.agent_text(offer.agent),
                    state.agent_text(first.agent)
                ));
            }
            if first.role != offer.role {
                return Some(format!(
                    "Aggregated offers must be allocated to the same role. Offer {text} is for \
                     role '{}' and the preceding offers are for '{}'",
                    offer.role, first.role
                ));
            }
        }
        None
    }

    fn execute(&self, draft: &mut Draft<'_>, found: &[Arc<Offer>]) {
        let Some(first) = found.first() else { return };
        let mut available = AvailableResources {
            agent: first.agent,
            rest: Resources::default(),
            converted: Resources::default(),
        };
        for offer in found {
            available.rest.add_all(&offer.resources);
        }
        consume(draft, found);
        let (framework, role, offer) = (self.framework, first.role.clone(), first.id);
        let mut accepted = AcceptContext { framework, role, offer, available };
        for operation in &self.operations {
            match operation {
                Operation::Launch(tasks) => launch::launch(draft, &mut accepted, tasks),
                Operation::LaunchGroup(group) => launch_group(draft, &mut accepted, group),
                Operation::Convert(request, id) => {
                    convert(draft, &mut accepted, request, id.as_ref());
                }
            }
        }
        let unused = accepted.available.rest.without(&accepted.available.converted);
        let target = (accepted.role, accepted.available.agent);
        record_filter(draft, self.framework, target, unused, self.refuse_seconds);
    }
}

/// Applies a resource operation. As in Mesos, the failure of an operation without an id is not reported.
fn convert(
    draft: &mut Draft<'_>,
    accepted: &mut AcceptContext,
    request: &Request,
    id: Option<&OperationId>,
) {
    let framework = accepted.framework;
    let Some(description) = draft.state().frameworks.get(&framework) else { return };
    let caller = Caller::Framework(description.description.clone(), accepted.role.clone());
    let key = id.map(|id| OperationKey { framework, operation: id.clone() });
    let offer = Some(accepted.offer);
    let label = key.clone().map(|key| Label { update: fresh_update(draft), key, offer });
    let in_use = key.as_ref().filter(|key| draft.state().operations.contains_key(*key));
    let done = match in_use {
        Some(key) => Err(ConversionError::IdInUse(key.operation.clone())),
        None => check_feedback(draft.state(), accepted.available.agent, id)
            .and_then(|()| {
                operation::plan(draft.state(), accepted.available.agent, &caller, request)
            })
            .and_then(|plan| check_limits(draft.state(), accepted, &plan).map(|()| plan))
            .and_then(|plan| operation::convert(draft, &mut accepted.available, plan, label)),
    };
    if let (Some(key), Err(error)) = (key, done) {
        operation::reject(draft, (key, offer), &error);
    }
}

/// Checks that the agent supports operation feedback if the operation has an id.
fn check_feedback(
    state: &State,
    agent: AgentId,
    id: Option<&OperationId>,
) -> Result<(), ConversionError> {
    let agent = state.agents.get(&agent);
    let confirms = agent.is_some_and(|agent| {
        agent.description.capabilities.has(capability::agent::AGENT_OPERATION_FEEDBACK)
    });
    if id.is_none() || confirms {
        Ok(())
    } else {
        Err(ConversionError::AgentNotCapable("AGENT_OPERATION_FEEDBACK"))
    }
}

/// Checks that the operation exceeds no quota limit. Unreserved resources count against the offer's role, regardless of
/// their previous reservation.
fn check_limits(
    state: &State,
    accepted: &AcceptContext,
    plan: &Plan,
) -> Result<(), ConversionError> {
    let AvailableResources { agent, rest, .. } = &accepted.available;
    if state.quotas.is_empty() || !rest.contains(&plan.consumed) {
        return Ok(());
    }
    let (mut before, mut after) = (state.clone(), state.clone());
    let client = (accepted.framework, accepted.role.clone());
    before.book.charge(&client, *agent, rest);
    let mut rest = rest.clone();
    plan.execute(&mut rest);
    after.book.charge(&client, *agent, &rest);
    after.alter_agent(*agent, |agent| plan.execute(&mut agent.total));
    exceeded_limit(&before, &after)
        .map_or(Ok(()), |passed| Err(ConversionError::PassesLimit(passed)))
}

/// Returns a UUID in version 4 format for the status of the next event.
fn fresh_update(draft: &Draft<'_>) -> UpdateId {
    let number = draft.state().cluster.events.0;
    let bits = u128::from(draft.context().seed) << 64 | u128::from(number);
    let version = bits & !(0xf << 76 | 0b11 << 62) | 0x4 << 76 | 0b10 << 62;
    UpdateId(version.to_be_bytes())
}

fn consume(draft: &mut Draft<'_>, found: &[Arc<Offer>]) {
    if !found.is_empty() {
        let offers = found.iter().map(|offer| offer.id).collect();
        draft.record(OffersAccepted { offers });
    }
}
