//! Finds the hosts of the other [members](crate::members) of a set, so that their volumes spread.

use statemachine::AgentId;

use super::group::{agent_of, group_of};
use super::users::group_records;
use crate::host::View;
use crate::members::peers;
use crate::model::{Service, State};
use crate::template::Template;

/// Lists the agent of each other member's volumes, for the services that mount a group volume of `template`.
pub(crate) fn member_agents(state: &State, view: View<'_>, template: &Template) -> Vec<AgentId> {
    let shares_volume = |service: &Service| {
        let mut volumes = service.current.spec.template.group_volumes();
        volumes.any(|volume| template.group_volumes().any(|own| own.name == volume.name))
    };
    let services = group_of(template).into_iter().flat_map(|group| state.project_services(&group));
    let users = services.filter(|service| shares_volume(service));
    let mut others: Vec<_> = users
        .flat_map(|user| peers(state, user))
        .filter(|other| !other.is_removed && !shares_volume(other))
        .collect();
    others.sort_by_key(|other| &other.id);
    others.dedup_by(|first, second| first.id == second.id);
    others.into_iter().filter_map(|other| volume_agent(state, view, other)).collect()
}

/// Returns the agent that has a service's group volumes, or that they move to.
pub(crate) fn volume_agent(state: &State, view: View<'_>, service: &Service) -> Option<AgentId> {
    let record = group_records(state, &service.current.spec.template).next()?;
    let labels: &[u8] = record.labels.as_ref()?;
    let mut active = state.platform.backups.active().map(|it| it.1);
    let transfer = active.find(|it| it.includes(labels));
    transfer.and_then(|it| it.phase.target()).or_else(|| agent_of(view, record))
}
