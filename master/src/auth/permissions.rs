//! Authorization of subscriptions, agent registrations and resource operations.

use std::ops::Deref;

use protocol::access::{self, Action};
use statemachine::Role;
use statemachine::operation::Request;
use statemachine::resources::{Resource, Resources};

/// What one principal may do at a master.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights(pub(crate) access::Rights);

impl Deref for Rights {
    type Target = access::Rights;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Rights {
    /// Those of everybody, without access control lists.
    #[cfg(test)]
    pub(crate) const ALL: &'static Self = &Self(access::Rights::ALL);

    /// Whether a framework may subscribe to these roles.
    pub(crate) fn check_roles<'a>(
        &self,
        mut roles: impl Iterator<Item = &'a Role>,
    ) -> Result<(), String> {
        roles.try_for_each(|role| self.check(Action::RegisterFrameworks, Some(role)))
    }

    /// Whether an agent may register that has these resources: it decides what is reserved from the start.
    pub(crate) fn check_agent(&self, resources: &Resources) -> Result<(), String> {
        let mut reserved = resources.iter().filter_map(Resource::role);
        reserved.try_for_each(|role| self.check(Action::ReserveResources, Some(role)))?;
        self.check(Action::RegisterAgents, None)
    }

    /// Whether he may convert resources in this way. What cannot be read fails anyway.
    pub(crate) fn check_conversion(&self, request: &Request) -> Result<(), String> {
        let each = |given: &Resources, action, object: fn(&Resource) -> &str| {
            given.iter().try_for_each(|it| self.check(action, Some(object(it))))
        };
        match request {
            Request::Reserve(Ok(given)) => each(given, Action::ReserveResources, role),
            Request::Rereserve(Ok((source, target))) => {
                each(source, Action::UnreserveResources, reserver)?;
                each(target, Action::ReserveResources, role)
            }
            Request::Unreserve(Ok(given)) => each(given, Action::UnreserveResources, reserver),
            Request::Create(Ok(given)) => each(given, Action::CreateVolumes, role),
            Request::Destroy(Ok(given)) => each(given, Action::DestroyVolumes, creator),
            Request::Grow(Ok((volume, _))) | Request::Shrink(Ok((volume, _))) => {
                self.check(Action::ResizeVolumes, Some(role(volume)))
            }
            _ => Ok(()),
        }
    }
}

/// For whom something is reserved.
fn role(resource: &Resource) -> &str {
    resource.reservations.last().map_or("*", |reservation| &reservation.role)
}

/// Who has reserved it last; nobody is the empty name.
fn reserver(resource: &Resource) -> &str {
    let last = resource.reservations.last();
    last.and_then(|reservation| reservation.principal.as_deref()).unwrap_or_default()
}

/// Who has created a volume.
fn creator(resource: &Resource) -> &str {
    let persistence = resource.disk.as_ref().and_then(|disk| disk.persistence.as_ref());
    persistence.and_then(|persistence| persistence.principal.as_deref()).unwrap_or_default()
}
