//! Resource operations: reserve, unreserve, and create, resize or destroy persistent volumes. Later operations of
//! the same ACCEPT can use their results, except those of a resize.
//!
//! The terminal status of an operation with an id is resent until the framework acknowledges it.

pub(crate) mod acknowledge;
pub(crate) mod confirm;
mod convert;
mod create;
mod destroy;
pub(crate) mod error;
pub(crate) mod operate;
pub(crate) mod reconcile;
mod reject;
pub(crate) mod resend;
mod reserve;
mod resize;
mod unreserve;

use std::sync::Arc;

use crate::model::agent::Agent;
use crate::model::framework::Description;
use crate::model::operation::Conversion;
use crate::model::state::State;
use crate::types::capability;
use crate::types::id::{AgentId, Principal, Role};
use crate::types::resources::{AGENT_BYTES_MAX, Resource, Resources, Scalar};
use error::ConversionError;

pub(crate) use convert::convert;
pub(crate) use reject::reject;

/// An operation's argument, or the error from parsing it.
pub type Given<T = Resources> = Result<T, Arc<str>>;

/// A requested resource operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Reserves resources for a role.
    Reserve(Given),
    /// Changes the reservations of the first resources to those of the second. Operators only.
    Rereserve(Given<(Resources, Resources)>),
    /// Removes the innermost reservation.
    Unreserve(Given),
    /// Creates persistent volumes.
    Create(Given),
    /// Destroys persistent volumes and their data.
    Destroy(Given),
    /// Grows a volume by the second resource.
    Grow(Given<(Resource, Resource)>),
    /// Shrinks a volume by this many MB.
    Shrink(Given<(Resource, Scalar)>),
    /// An operation that no agent supports, by name.
    Unsupported(&'static str),
    /// An operation that the caller is not authorized for, with its name and the reason.
    Unauthorized(&'static str, Arc<str>),
}

impl Request {
    /// Returns the operation's v1 type name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Reserve(_) | Self::Rereserve(_) => "RESERVE",
            Self::Unreserve(_) => "UNRESERVE",
            Self::Create(_) => "CREATE",
            Self::Destroy(_) => "DESTROY",
            Self::Grow(_) => "GROW_VOLUME",
            Self::Shrink(_) => "SHRINK_VOLUME",
            Self::Unsupported(name) | Self::Unauthorized(name, _) => name,
        }
    }
}

/// The resources of one agent that are available for conversion.
#[derive(Debug)]
pub(crate) struct AvailableResources {
    pub(crate) agent: AgentId,
    /// The remaining resources.
    pub(crate) rest: Resources,
    /// The converted resources that have not been used yet.
    pub(crate) converted: Resources,
}

/// The caller of an operation.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    /// A framework, with the role of its offers.
    Framework(Arc<Description>, Role),
    /// An operator.
    Operator(Option<Principal>),
}

impl Caller {
    /// Returns the principal that reservations and volumes must name.
    fn principal(&self) -> Option<Principal> {
        match self {
            Self::Framework(description, _) => match &description.tenant {
                Some(tenant) => Some(tenant.owner()),
                None => description.principal.clone(),
            },
            Self::Operator(principal) => principal.clone(),
        }
    }

    fn may_share(&self) -> bool {
        match self {
            Self::Framework(description, _) => {
                description.capabilities.has(capability::framework::SHARED_RESOURCES)
            }
            Self::Operator(_) => true,
        }
    }
}

/// The effect of a valid operation, provided that the resources it consumes are available.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) kind: Conversion,
    pub(crate) consumed: Resources,
    pub(crate) converted: Resources,
}

impl Plan {
    /// Replaces the consumed resources with the converted ones.
    pub(crate) fn execute(&self, resources: &mut Resources) {
        resources.remove_all(&self.consumed);
        resources.add_all(&self.converted);
    }
}

/// Validates a request against the agent, and returns its effect.
pub(crate) fn plan(
    state: &State,
    agent: AgentId,
    caller: &Caller,
    request: &Request,
) -> Result<Plan, ConversionError> {
    let agent = match state.agents.get(&agent) {
        Some(agent) if agent.is_reachable() => &**agent,
        Some(_) | None => return Err(ConversionError::AgentAway),
    };
    let plan = plan_on(agent, caller, request)?;
    check_capable(agent, &plan)?;
    check_size(agent, &plan)?;
    Ok(plan)
}

fn plan_on(agent: &Agent, caller: &Caller, request: &Request) -> Result<Plan, ConversionError> {
    match request {
        Request::Reserve(given) => reserve::plan(caller, non_empty(given)?),
        Request::Rereserve(given) => {
            let (source, target) = given.as_ref().map_err(unreadable)?;
            reserve::plan_again(caller, source, target)
        }
        Request::Unreserve(given) => unreserve::plan(non_empty(given)?),
        Request::Create(given) => create::plan(agent, caller, non_empty(given)?),
        Request::Destroy(given) => destroy::plan(agent, non_empty(given)?),
        Request::Grow(given) => {
            let (volume, addition) = given.as_ref().map_err(unreadable)?;
            resize::plan_grow(volume, addition)
        }
        Request::Shrink(given) => {
            let (volume, by) = given.as_ref().map_err(unreadable)?;
            resize::plan_shrink(volume, *by)
        }
        Request::Unsupported(name) => Err(ConversionError::Unsupported(name)),
        Request::Unauthorized(_, reason) => Err(ConversionError::Unauthorized(reason.clone())),
    }
}

/// Checks that the agent has the capabilities that the result requires.
fn check_capable(agent: &Agent, plan: &Plan) -> Result<(), ConversionError> {
    use capability::agent::{HIERARCHICAL_ROLE, RESERVATION_REFINEMENT, RESIZE_VOLUME};
    let reserves = |kind: fn(&Resource) -> bool| {
        plan.kind == Conversion::Reserve && plan.converted.iter().any(kind)
    };
    let is_below = |it: &Resource| it.reservations.iter().any(|held| held.role.contains('/'));
    let is_stack = |it: &Resource| it.reservations.len() > 1;
    let resizes = matches!(plan.kind, Conversion::Grow | Conversion::Shrink);
    for (needed, number, name) in [
        (reserves(is_below), HIERARCHICAL_ROLE, "HIERARCHICAL_ROLE"),
        (reserves(is_stack), RESERVATION_REFINEMENT, "RESERVATION_REFINEMENT"),
        (resizes, RESIZE_VOLUME, "RESIZE_VOLUME"),
    ] {
        if needed && !agent.description.capabilities.has(number) {
            return Err(ConversionError::AgentNotCapable(name));
        }
    }
    Ok(())
}

/// Rejects an operation that would make the agent's offers too large for the journal. Operations that reduce the size
/// always pass.
fn check_size(agent: &Agent, plan: &Plan) -> Result<(), ConversionError> {
    let more = plan.converted.bytes();
    let is_too_much =
        more > plan.consumed.bytes() && agent.total.bytes().saturating_add(more) > AGENT_BYTES_MAX;
    if is_too_much { Err(ConversionError::TooMuch) } else { Ok(()) }
}

/// Returns the parsed resources, which must not be empty.
fn non_empty(given: &Given) -> Result<&Resources, ConversionError> {
    let named = given.as_ref().map_err(unreadable)?;
    if named.is_empty() { Err(ConversionError::Nothing) } else { Ok(named) }
}

fn unreadable(fault: &Arc<str>) -> ConversionError {
    ConversionError::Unreadable(fault.clone())
}

#[cfg(test)]
mod testing {
    //! Test fixtures: an agent, a framework in role `eng/web` with all capabilities, and one ACCEPT.

    use crate::offer::Operation;
    use crate::operation::{Confirm, OperationState};
    use crate::testing::{World, resources};
    use crate::types::capability::framework as capability;
    use crate::types::resources::Resources;
    use crate::{AgentId, EventNumber, FrameworkId, FrameworkMessage};

    /// The role of the framework.
    pub(super) const ROLE: &str = "eng/web";

    /// The agent's resources.
    pub(super) const AGENT_RESOURCES: &str = "cpus:4;mem:4096;disk:1000;cpus(eng):2;mem(eng):64";

    pub(super) fn world() -> (World, FrameworkId) {
        let mut world = World::new();
        world.agent(AGENT_RESOURCES);
        let framework = subscribe(&mut world, None);
        (world, framework)
    }

    pub(super) fn subscribe(world: &mut World, principal: Option<&str>) -> FrameworkId {
        let mut subscribe = world.subscription(None, &[ROLE]);
        let description = &mut subscribe.description;
        description.capabilities = description.capabilities.with(capability::SHARED_RESOURCES);
        description.principal = principal.map(Into::into);
        world.subscribe(subscribe)
    }

    /// Confirms all directives up to this number.
    pub(super) fn confirm(world: &mut World, directive: u64) {
        let agent = AgentId(0);
        let session = world.state.agents[&agent].session().expect("connected");
        world.must(Confirm { agent, session, directive: EventNumber(directive) });
    }

    pub(super) fn total(world: &World) -> Resources {
        world.state.agents[&AgentId(0)].total.clone()
    }

    /// Checks that `operations`, in one ACCEPT, remove `gone` from the agent's total and add `added`.
    pub(super) fn check(operations: Vec<Operation>, gone: &Resources, added: &Resources) {
        let (mut world, framework) = world();
        let mut expected = total(&world);
        let description = format!("{operations:?}");
        world.operate(framework, operations);
        assert!(expected.take_all(gone), "{expected} does not hold {gone}");
        expected.add_all(added);
        let found = total(&world);
        assert_eq!(found, expected, "{found} is not {expected} after {description}");
    }

    /// Checks that the last operation, given an id, is rejected with this message.
    pub(super) fn check_error(mut operations: Vec<Operation>, expected_text: &str) {
        let (mut world, framework) = world();
        if let Some(Operation::Convert(_, id)) = operations.last_mut() {
            *id = Some("the last".into());
        }
        world.operate(framework, operations);
        let received = world.received(framework);
        let Some(FrameworkMessage::OperationUpdated(update)) = received.last() else {
            panic!("{received:?}")
        };
        assert_eq!(update.state, OperationState::Error, "{update:?}");
        let message = update.message.as_deref().unwrap_or_default();
        assert!(message.contains(expected_text), "{message} does not contain {expected_text}");
    }

    /// Checks that `operations` change nothing.
    pub(super) fn check_rejected(operations: Vec<Operation>) {
        check(operations, &resources(""), &resources(""));
    }
}

#[cfg(test)]
mod tests {
    use super::testing;
    use super::testing::{AGENT_RESOURCES, ROLE, check_error};
    use super::*;
    use crate::offer::Operation;
    use crate::operation::Operate;
    use crate::testing::{World, reserved, resources, volume};
    use crate::types::capability::Capabilities;

    #[test]
    fn operations_with_an_id_report_their_error() {
        let space = || Operation::reserve(Ok(reserved(&resources("disk:128"), ROLE)));
        let create = || Operation::create(Ok(volume("v", ROLE, 64)));
        let unreadable = Operation::reserve(Err("cpus is text".into()));
        let expected_text = "Operation attempted with invalid resources: cpus is text";
        check_error(vec![unreadable], expected_text);
        let some = || reserved(&resources("cpus:1"), ROLE);
        let again = Operation::Convert(Request::Rereserve(Ok((some(), some()))), None);
        let expected_text = "Reservation updates are not yet implemented for the scheduler API.";
        check_error(vec![again], expected_text);
        check_error(vec![space(), create(), create()], "Persistence ID 'v' is not unique");
        let unreserve = Operation::unreserve(Ok(volume("v", ROLE, 64)));
        let expected_text =
            "cannot be unreserved directly. Please destroy the persistent volume first";
        check_error(vec![space(), create(), unreserve], expected_text);
        let destroy = Operation::destroy(Ok(volume("v", ROLE, 64)));
        check_error(vec![destroy], "Persistent volumes not found");
        for name in ["CREATE_DISK", "DESTROY_DISK"] {
            let disk = Operation::Convert(Request::Unsupported(name), None);
            check_error(vec![disk], "needs a resource provider");
        }
        let forbidden = Request::Unauthorized("RESERVE", "it may not".into());
        check_error(vec![Operation::Convert(forbidden, None)], "it may not");
    }

    /// An offer can contain all of an agent's resources, and journal entries are limited in size.
    #[test]
    fn the_encoded_size_of_an_agents_resources_is_limited() {
        let (mut world, _) = testing::world();
        let mut reserve = |number: u32| {
            let some =
                reserved(&resources("disk:1"), &format!("eng/{number}/{}", "x".repeat(60_000)));
            world.ask(Operate { agent: Some(AgentId(0)), request: Request::Reserve(Ok(some)) })
        };
        let rejected =
            (0..100).find_map(|number| reserve(number).err().map(|reason| (number, reason)));
        let (number, reason) = rejected.expect("the limit is reached");
        assert!((30..40).contains(&number), "{number}");
        assert!(reason.to_string().contains("shorter labels"), "{reason}");
        let all = testing::total(&world).filtered(|it| it.role().is_some_and(|it| it.len() > 1000));
        world.must(Operate { agent: Some(AgentId(0)), request: Request::Unreserve(Ok(all)) });
    }

    #[test]
    fn operations_require_agent_capabilities() {
        use capability::agent::{HIERARCHICAL_ROLE, RESERVATION_REFINEMENT, RESIZE_VOLUME};
        let run = |missing: i32, request: Request| {
            let mut world = World::new();
            let mut hello = world.hello(None, AGENT_RESOURCES);
            let all = (1..=8).filter(|number| *number != missing);
            hello.description.capabilities = all.fold(Capabilities::default(), Capabilities::with);
            world.must(hello);
            let space = Request::Reserve(Ok(reserved(&resources("disk:128"), "eng")));
            for request in [space, Request::Create(Ok(volume("v", "eng", 64)))] {
                world.must(Operate { agent: Some(AgentId(0)), request });
            }
            world.ask(Operate { agent: Some(AgentId(0)), request })
        };
        let first = |some: &Resources| some.iter().next().expect("one").clone();
        let held = first(&volume("v", "eng", 64));
        let space = first(&reserved(&resources("disk:8"), "eng"));
        let reserve = |text: &str| Request::Reserve(Ok(reserved(&resources(text), ROLE)));
        for (number, name, request) in [
            (HIERARCHICAL_ROLE, "HIERARCHICAL_ROLE", reserve("cpus:1")),
            (RESERVATION_REFINEMENT, "RESERVATION_REFINEMENT", reserve("cpus(eng):1")),
            (RESIZE_VOLUME, "RESIZE_VOLUME", Request::Grow(Ok((held.clone(), space)))),
            (RESIZE_VOLUME, "RESIZE_VOLUME", Request::Shrink(Ok((held, Scalar(8_000))))),
        ] {
            run(0, request.clone()).expect("done");
            let rejected =
                run(number, request).expect_err("the agent lacks the capability").to_string();
            assert!(rejected.ends_with(&format!("the capability {name}")), "{rejected}");
        }
    }
}
