//! Stateless validation of v1 messages.

mod call;
mod command;
mod executor;
mod framework;
mod group;
pub(crate) mod size;
mod task;

use protocol::v1::Resource;
use statemachine::framework::Framework;
use statemachine::offer::Offer;
use statemachine::{State, agent_capability};

use crate::auth::Permissions;

pub(crate) use call::scheduler_call;
pub(crate) use framework::framework;
pub(crate) use group::{group, grouped_task};
#[cfg(test)]
pub(crate) use task::tests::CONTEXT;
pub(crate) use task::{complete, task};

/// The context in which the tasks and operations of one ACCEPT are validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValidationContext<'a> {
    /// The framework's id on the wire.
    pub(crate) wire_id: &'a str,
    /// The framework's permissions.
    pub(crate) permissions: &'a Permissions,
    /// The default user of its tasks.
    pub(crate) user: &'a str,
    /// The role that the resources are offered for.
    pub(crate) role: &'a str,
    /// Whether the agent supports task resource limits.
    pub(crate) has_limits: bool,
    /// Whether the built-in scheduler rendered the operation.
    pub(crate) is_builtin: bool,
}

impl<'a> ValidationContext<'a> {
    /// Builds the context from the first accepted offer. Without an offer, every operation is rejected anyway.
    pub(crate) fn of(
        state: &State,
        (framework, permissions): (&'a Framework, &'a Permissions),
        offer: Option<&'a Offer>,
    ) -> Self {
        let agent = offer.and_then(|offer| state.agents.get(&offer.agent));
        let has_limits = agent.is_some_and(|agent| {
            agent.description.capabilities.has(agent_capability::TASK_RESOURCE_LIMITS)
        });
        Self {
            wire_id: &framework.wire_id,
            permissions,
            user: &framework.description.user,
            role: offer.map_or("", |offer| &offer.role),
            has_limits,
            is_builtin: false,
        }
    }
}

/// Checks that resources are allocated only to the offer's role. An operator's resources must not have an allocation
/// role.
pub(crate) fn allocation(resources: &[Resource], offered: Option<&str>) -> Result<(), String> {
    for resource in resources {
        let allocated = resource.allocation_info.as_ref().and_then(|it| it.role.as_deref());
        let name = &resource.name;
        match (allocated, offered) {
            (Some(role), Some(offered)) if role != offered => {
                return Err(format!(
                    "resource '{name}' is allocated to role '{role}', and was offered for '{offered}'"
                ));
            }
            (Some(_), None) => {
                return Err(format!(
                    "resource '{name}' has 'allocation_info', which only offered resources have"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allocation_role_must_match_the_offer() {
        let check = |allocated: Option<&str>, offered: Option<&str>, expected: &str| {
            let allocation_info = allocated.map(|role| protocol::v1::resource::AllocationInfo {
                role: (!role.is_empty()).then(|| role.to_owned()),
            });
            let resource = Resource { allocation_info, ..Resource::scalar("cpus", 1.0) };
            match allocation(&[Resource::scalar("mem", 1.0), resource], offered) {
                Ok(()) => assert_eq!(expected, "", "{allocated:?} {offered:?}"),
                Err(found) => assert!(!expected.is_empty() && found.contains(expected), "{found}"),
            }
        };
        check(None, Some("a"), "");
        check(Some(""), Some("a"), "");
        check(Some("a"), Some("a"), "");
        check(Some("b"), Some("a"), "'cpus' is allocated to role 'b', and was offered for 'a'");
        check(None, None, "");
        check(Some("a"), None, "'cpus' has 'allocation_info', which only offered resources have");
    }
}
