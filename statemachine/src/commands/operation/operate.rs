//! Applies an operator's resource operation, rescinding offers if necessary.

use super::convert::convert;
use super::error::ConversionError;
use super::{AvailableResources, Caller, Plan, Request, plan};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::offer::filter::record_filter;
use crate::events::offer::OffersRescinded;
use crate::model::agent::Agent;
use crate::model::quota::counts;
use crate::model::state::State;
use crate::model::state::quota::exceeded_limit;
use crate::types::id::{AgentId, OfferId};
use crate::types::rejection::Rejection;
use crate::types::resources::{Quantities, Resources, Scalar};

/// An operator's resource operation, such as `RESERVE_RESOURCES` or `CREATE_VOLUMES`.
#[derive(Clone, Debug, PartialEq)]
pub struct Operate {
    /// The agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The operation.
    pub request: Request,
}

impl Decide for Operate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let caller = Caller::Operator(draft.context().principal.clone());
        let state = draft.state();
        let agent = self.agent.and_then(|agent| state.agents.get(&agent)).cloned();
        let agent = agent.filter(|agent| agent.is_reachable());
        let agent =
            agent.ok_or_else(|| Rejection::Invalid("No agent found with specified ID".into()))?;
        let invalid = |error: ConversionError| {
            let name = state.agent_text(agent.id);
            let kind = self.request.name();
            Rejection::Invalid(format!("Invalid {kind} operation on agent {name}: {error}").into())
        };
        let plan = plan(state, agent.id, &caller, &self.request).map_err(invalid)?;
        let (offers, rest) = recovered(state, &agent, &plan.consumed).ok_or_else(|| {
            let consumed = &plan.consumed;
            let message = format!("{consumed} is not free on agent {}", state.agent_text(agent.id));
            Rejection::Conflict(message.into())
        })?;
        let offers = enforce_limits(state, agent.id, offers, &plan)?;
        rescind_and_filter(draft, offers);
        let mut available =
            AvailableResources { agent: agent.id, rest, converted: Resources::default() };
        let agent = agent.id;
        // Everything that the plan consumes is available.
        convert(draft, &mut available, plan, None)
            .map_err(|error| Rejection::Invalid(error.to_string().into()))?;
        // The conversion is the latest event, so its number is the directive's.
        Ok(Reply::Converted(agent, draft.state().cluster.events))
    }
}

/// Checks that the operation exceeds no quota limit. Returns `offers` plus any further offers that must be rescinded to
/// stay within the limits.
fn enforce_limits(
    state: &State,
    agent: AgentId,
    mut offers: Vec<OfferId>,
    plan: &Plan,
) -> Result<Vec<OfferId>, Rejection> {
    if state.quotas.is_empty() {
        return Ok(offers);
    }
    let mut after = state.clone();
    for offer in &offers {
        after.remove_offer(*offer);
    }
    after.alter_agent(agent, |agent| plan.execute(&mut agent.total));
    while let Some(passed) = exceeded_limit(state, &after) {
        // A limit that was already exceeded may remain exceeded by as much.
        let before = state.consumption().get(&*passed.role).map_or(0, |it| it.get(&passed.name).0);
        let mut excess = passed.consumed.0 - passed.limit.0.max(before);
        let previous_count = offers.len();
        for offer in state.offers.values().filter(|it| it.role.is_within(&passed.role)) {
            let counted = Quantities::of(offer.resources.iter().filter(|it| counts(it)));
            let counted = counted.get(&passed.name);
            if excess > 0 && counted > Scalar(0) && after.offers.contains_key(&offer.id) {
                after.remove_offer(offer.id);
                offers.push(offer.id);
                excess -= counted.0;
            }
        }
        if offers.len() == previous_count {
            let name = state.agent_text(agent);
            return Err(Rejection::Conflict(format!("operation on agent {name}: {passed}").into()));
        }
    }
    Ok(offers)
}

/// Returns the offers to rescind until the needed resources are free, and the resulting free resources; none if that is
/// impossible.
fn recovered(
    state: &State,
    agent: &Agent,
    needed: &Resources,
) -> Option<(Vec<OfferId>, Resources)> {
    let mut free = agent.free();
    let mut offers = Vec::new();
    for id in &agent.offers {
        if free.contains(needed) {
            break;
        }
        if let Some(offer) = state.offers.get(id) {
            free.add_all(&offer.resources.filtered(|resource| !resource.shared));
            offers.push(*id);
        }
    }
    free.contains(needed).then_some((offers, free))
}

/// Rescinds offers and sets the default filter on their resources.
fn rescind_and_filter(draft: &mut Draft<'_>, offers: Vec<OfferId>) {
    if offers.is_empty() {
        return;
    }
    let rescinded: Vec<_> =
        offers.iter().filter_map(|id| draft.state().offers.get(id)).cloned().collect();
    draft.record(OffersRescinded { offers });
    for offer in rescinded {
        let target = (offer.role.clone(), offer.agent);
        record_filter(draft, offer.framework, target, offer.resources.clone(), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::operation::testing::{ROLE, total, world};
    use crate::quota::{Before, Quota, SetQuotas};
    use crate::testing::{World, plus, reserved, resources, volume};
    use crate::types::resources::Name;
    use crate::{Directive, Effect};

    fn operate(world: &mut World, request: Request) -> Result<Reply, Rejection> {
        world.ask(Operate { agent: Some(AgentId(0)), request })
    }

    #[test]
    fn an_operator_operation_rescinds_conflicting_offers() {
        let (mut world, framework) = world();
        world.allocate();
        let some = reserved(&resources("cpus:1;disk:100"), "db");
        operate(&mut world, Request::Reserve(Ok(some.clone()))).expect("done");
        assert!(world.offers(framework).is_empty());
        assert!(total(&world).contains(&some));
        assert_eq!(world.state.book.filters.len(), 1);
        operate(&mut world, Request::Create(Ok(volume("v", "db", 64)))).expect("done");
        operate(&mut world, Request::Destroy(Ok(volume("v", "db", 64)))).expect("done");
        operate(&mut world, Request::Unreserve(Ok(some.clone()))).expect("done");
        assert!(!total(&world).contains(&some));
    }

    /// Offers that only fill a quota limit do not block a reservation.
    #[test]
    fn offers_that_fill_a_quota_limit_are_rescinded() {
        let (mut world, framework) = world();
        let limits = [(Name::Cpus, Scalar(2000))].into();
        let quota = Quota { limits, ..Quota::default() };
        let quotas = vec![(ROLE.into(), quota)];
        world.must(SetQuotas { quotas, force: false, before: Before::Any });
        world.allocate();
        assert!(!world.offers(framework).is_empty());
        let some = |text: &str| Request::Reserve(Ok(reserved(&resources(text), ROLE)));
        operate(&mut world, some("cpus:2")).expect("nothing of the limit is used");
        let rejected = operate(&mut world, some("cpus:0.5")).expect_err("beyond the limit");
        assert!(rejected.to_string().contains("cpus:2.5"), "{rejected}");
    }

    #[test]
    fn the_reply_names_the_directive_that_the_agent_confirms() {
        let (mut world, _) = world();
        world.allocate();
        world.sent();
        let some = reserved(&resources("cpus:1"), "db");
        let reply = operate(&mut world, Request::Reserve(Ok(some))).expect("done");
        let received = world.sent().into_iter().find_map(|effect| match effect {
            Effect::Agent { to, directive: Directive::Resources { number, .. }, .. } => {
                Some(Reply::Converted(to, number))
            }
            Effect::Agent { .. } | Effect::Framework { .. } | Effect::Operators(_) => None,
        });
        assert_eq!(Some(reply), received);
    }

    #[test]
    fn only_the_necessary_offers_are_rescinded() {
        let (mut world, framework) = world();
        world.launch(framework, "t", "cpus:2;mem:64");
        world.allocate();
        world.update(framework, "t", crate::TaskState::Finished, 1).expect("accepted");
        world.allocate();
        let [first, second] = world.offers(framework)[..] else { panic!("two offers") };
        let reserve = |text: &str| Request::Reserve(Ok(reserved(&resources(text), "db")));
        world.sent();
        operate(&mut world, reserve("cpus:1")).expect("done");
        assert_eq!(world.offers(framework), [second], "one of them was enough");
        let rescinded = crate::FrameworkMessage::Rescinded(first);
        assert_eq!(world.received(framework), [rescinded]);
        let until = world.now.after_ms(crate::offer::REFUSE_DEFAULT_MS);
        world.pass_ms(until.since_ms(world.now) - 1);
        world.allocate();
        assert_eq!(world.offers(framework), [second], "the rest is filtered");
        world.pass_ms(1);
        world.allocate();
        assert_eq!(world.offers(framework).len(), 2, "for five seconds");
    }

    #[test]
    fn reservations_move_between_roles() {
        let (mut world, _) = world();
        let (one, other) =
            (reserved(&resources("cpus:1"), "a"), reserved(&resources("cpus:1"), "b"));
        operate(&mut world, Request::Reserve(Ok(one.clone()))).expect("done");
        let before = total(&world);
        operate(&mut world, Request::Rereserve(Ok((one.clone(), other.clone())))).expect("done");
        assert_eq!(plus(&total(&world), &one), plus(&before, &other));
        let more = reserved(&resources("cpus:2"), "a");
        let rejected = operate(&mut world, Request::Rereserve(Ok((other, more))));
        assert!(matches!(rejected, Err(Rejection::Invalid(_))), "{rejected:?}");
    }

    #[test]
    fn a_disconnected_or_unknown_agent_is_not_found() {
        let (mut world, _) = world();
        let some = Request::Reserve(Ok(reserved(&resources("cpus:1"), "db")));
        world.must(crate::agent::Deactivate { agent: AgentId(0) });
        operate(&mut world, some.clone()).expect("a deactivated agent is still connected");
        world.disconnect(AgentId(0));
        for agent in [None, Some(AgentId(0)), Some(AgentId(7))] {
            let rejected = world.ask(Operate { agent, request: some.clone() });
            let rejected = rejected.expect_err("the agent is not found").to_string();
            assert_eq!(rejected, "No agent found with specified ID", "{agent:?}");
        }
    }

    #[test]
    fn invalid_requests_are_rejected_and_used_resources_conflict() {
        let (mut world, framework) = world();
        world.launch(framework, "t", "cpus:4;mem:64");
        let some = Request::Reserve(Ok(reserved(&resources("cpus:4"), "db")));
        let rejected = operate(&mut world, some.clone());
        assert!(matches!(rejected, Err(Rejection::Conflict(_))), "{rejected:?}");
        let rejected = world.ask(Operate { agent: None, request: some });
        assert!(matches!(rejected, Err(Rejection::Invalid(_))), "{rejected:?}");
        for request in [
            Request::Reserve(Ok(resources("cpus:1"))),
            Request::Reserve(Ok(reserved(&resources("cpus:1"), "*"))),
            Request::Destroy(Ok(volume("v", ROLE, 64))),
            Request::Unsupported("CREATE_DISK"),
        ] {
            let expected_text = format!("Invalid {} operation on agent c-S0: ", request.name());
            let rejected = operate(&mut world, request).expect_err("invalid");
            assert!(matches!(rejected, Rejection::Invalid(_)), "{rejected:?}");
            assert!(rejected.to_string().starts_with(&expected_text), "{rejected}");
        }
    }
}
