//! Authorization of subscriptions, agent registrations and resource operations.

use std::ops::Deref;

use protocol::access::{self, Action};
use statemachine::Role;
use statemachine::operation::Request;
use statemachine::resources::{Resource, Resources};

/// The permissions of one principal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Permissions(pub(crate) access::Rights);

impl Deref for Permissions {
    type Target = access::Rights;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Permissions {
    /// The permissions of every client when there are no ACLs.
    #[cfg(test)]
    pub(crate) const ALL: &'static Self = &Self(access::Rights::ALL);

    /// Checks whether a framework may subscribe to these roles.
    pub(crate) fn check_roles<'a>(
        &self,
        mut roles: impl Iterator<Item = &'a Role>,
    ) -> Result<(), String> {
        roles.try_for_each(|role| self.check(Action::RegisterFrameworks, Some(role)))
    }

    /// Checks whether an agent may register with these resources, which include its static reservations.
    pub(crate) fn check_agent(&self, resources: &Resources) -> Result<(), String> {
        let mut reserved = resources.iter().filter_map(Resource::role);
        reserved.try_for_each(|role| self.check(Action::ReserveResources, Some(role)))?;
        self.check(Action::RegisterAgents, None)
    }

    /// Checks whether the principal may apply a resource operation. Invalid resources are rejected later.
    pub(crate) fn check_conversion(&self, request: &Request) -> Result<(), String> {
        let each = |resources: &Resources, action, object: fn(&Resource) -> &str| {
            resources.iter().try_for_each(|it| self.check(action, Some(object(it))))
        };
        match request {
            Request::Reserve(Ok(resources)) => each(resources, Action::ReserveResources, role),
            Request::Rereserve(Ok((source, target))) => {
                each(source, Action::UnreserveResources, reserver)?;
                each(target, Action::ReserveResources, role)
            }
            Request::Unreserve(Ok(resources)) => {
                each(resources, Action::UnreserveResources, reserver)
            }
            Request::Create(Ok(resources)) => each(resources, Action::CreateVolumes, role),
            Request::Destroy(Ok(resources)) => each(resources, Action::DestroyVolumes, creator),
            Request::Grow(Ok((volume, _))) | Request::Shrink(Ok((volume, _))) => {
                self.check(Action::ResizeVolumes, Some(role(volume)))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the role that a resource is reserved for.
fn role(resource: &Resource) -> &str {
    resource.reservations.last().map_or("*", |reservation| &reservation.role)
}

/// Returns the principal of the last reservation, or an empty string.
fn reserver(resource: &Resource) -> &str {
    let last = resource.reservations.last();
    last.and_then(|reservation| reservation.principal.as_deref()).unwrap_or_default()
}

/// Returns the principal that created a volume, or an empty string.
fn creator(resource: &Resource) -> &str {
    let persistence = resource.disk.as_ref().and_then(|disk| disk.persistence.as_ref());
    persistence.and_then(|persistence| persistence.principal.as_deref()).unwrap_or_default()
}
