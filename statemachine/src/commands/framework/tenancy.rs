//! Keeps each framework in the namespace that it first subscribed in.

use std::sync::Arc;

use super::subscribe::Subscribe;
use crate::model::framework::Description;
use crate::model::state::State;
use crate::types::feature_level::FeatureLevel;
use crate::types::rejection::Rejection;

/// The maximum number of frameworks in one namespace.
pub const TENANT_FRAMEWORKS_MAX: usize = 100;

/// Rejects a subscription that would move a framework into or out of a namespace.
pub(super) fn check_subscription(state: &State, subscribe: &Subscribe) -> Result<(), Rejection> {
    let known = subscribe.wire_id.as_ref().and_then(|id| state.framework_by_wire_id(id));
    let Some(tenant) = &subscribe.description.tenant else {
        return match known.and_then(|framework| framework.tenant()) {
            Some(_) => Err(invalid("The framework belongs to a namespace".into())),
            None => Ok(()),
        };
    };
    let level = FeatureLevel::SAFE_DEFAULTS;
    if state.cluster.feature_level < level {
        return Err(invalid(format!(
            "A framework in a namespace requires feature level {level}; finish the upgrade of the masters"
        )));
    }
    // After a restore, an id of the cluster's own form can be that of another team's tasks.
    let is_taken =
        |id: &Arc<str>| id.starts_with(&*state.cluster.id) || state.framework_ids.contains_key(id);
    if subscribe.wire_id.as_ref().is_some_and(is_taken)
        && known.and_then(|it| it.tenant()) != Some(tenant)
    {
        return Err(Rejection::FrameworkRemoved);
    }
    check_role(&subscribe.description)
}

/// Rejects a new framework in a namespace that has the maximum number.
pub(super) fn check_capacity(state: &State, description: &Description) -> Result<(), Rejection> {
    let Some(tenant) = &description.tenant else { return Ok(()) };
    let own = state.frameworks.values().filter(|framework| framework.tenant() == Some(tenant));
    if own.count() >= TENANT_FRAMEWORKS_MAX {
        return Err(invalid(format!(
            "A namespace can have at most {TENANT_FRAMEWORKS_MAX} frameworks; tear one down"
        )));
    }
    Ok(())
}

/// Rejects a framework of a namespace that has any other role.
pub(super) fn check_role(description: &Description) -> Result<(), Rejection> {
    match (&description.tenant, &*description.roles) {
        (None, _) => Ok(()),
        (Some(tenant), [role]) if role.0 == tenant.namespace => Ok(()),
        (Some(tenant), _) => Err(invalid(format!(
            "The role of a framework in this namespace must be '{}', or be omitted",
            tenant.namespace
        ))),
    }
}

fn invalid(cause: String) -> Rejection {
    Rejection::FrameworkInvalid(cause.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::{Tenant, Update};
    use crate::resources::{Reservation, ReservationKind, Resource, Resources};
    use crate::testing::{World, resources};
    use crate::{Principal, Time};

    fn tenant(created_at: u64) -> Tenant {
        Tenant { namespace: "shop".into(), created_at: Time(created_at) }
    }

    fn subscription(world: &mut World, id: Option<&str>, tenant: Option<Tenant>) -> Subscribe {
        let mut subscribe = world.subscription(id, &["shop"]);
        subscribe.description.tenant = tenant;
        subscribe
    }

    #[test]
    fn a_framework_never_changes_its_namespace() {
        let mut world = World::new();
        let early = subscription(&mut world, None, Some(tenant(1)));
        assert!(world.ask(early).is_err(), "below its feature level");
        world.must(crate::cluster::RaiseFeatureLevel { level: FeatureLevel::LATEST });
        let outside = subscription(&mut world, None, None);
        world.subscribe(outside);
        let inside = subscription(&mut world, None, Some(tenant(1)));
        let framework = world.subscribe(inside);
        for (id, claimed) in [
            ("c-0000", Some(tenant(1))),
            ("c-0001", None),
            ("c-0001", Some(tenant(2))),
            ("c-0009", Some(tenant(1))),
        ] {
            let subscribe = subscription(&mut world, Some(id), claimed.clone());
            assert!(world.ask(subscribe).is_err(), "{id} as {claimed:?}");
        }
        let current = Description::clone(&world.state.frameworks[&framework].description);
        for description in [
            Description { tenant: None, ..current.clone() },
            Description { roles: ["shop".into(), "blog".into()].into(), ..current },
        ] {
            let constraints = crate::model::constraints::OfferConstraints::default();
            let update = Update { framework, description, suppressed: Vec::new(), constraints };
            assert!(world.ask(update).is_err());
        }
        assert_eq!(world.state.tenant_of(framework), Some(&tenant(1)));
    }

    fn reserved_by(principal: Principal, text: &str) -> Resources {
        let (kind, role) = (ReservationKind::Dynamic, "shop".into());
        let labels = bytes::Bytes::new();
        let reservation = Reservation { kind, role, principal: Some(principal), labels };
        let reserve = |resource: &Resource| Resource {
            reservations: Arc::from([reservation.clone()]),
            ..resource.clone()
        };
        resources(text).iter().map(reserve).collect()
    }

    #[test]
    fn only_a_tenants_own_reservations_are_open_to_it() {
        let may_use = |some: Resources| some.iter().all(|resource| tenant(1).may_use(resource));
        assert!(may_use(resources("cpus:1;mem(shop):64")));
        assert!(may_use(reserved_by(tenant(1).owner(), "cpus:1")));
        assert!(!may_use(reserved_by(tenant(2).owner(), "cpus:1")));
        assert!(!may_use(reserved_by("namespace:shop".into(), "cpus:1")));
    }
}
