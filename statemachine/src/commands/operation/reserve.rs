//! RESERVE: dynamically reserves resources for a role.

use super::error::ConversionError;
use super::{Caller, Plan};
use crate::model::operation::Conversion;
use crate::types::resources::{ReservationKind, Resource, Resources};

/// Plans adding the innermost reservation of each resource.
pub(super) fn plan(caller: &Caller, named: &Resources) -> Result<Plan, ConversionError> {
    check(caller, named)?;
    let consumed = named.iter().map(Resource::unreserved).collect();
    Ok(Plan { kind: Conversion::Reserve, consumed, converted: named.clone() })
}

/// Plans replacing the reservations of `source`, if any, with those of `target`.
pub(super) fn plan_again(
    caller: &Caller,
    source: &Resources,
    target: &Resources,
) -> Result<Plan, ConversionError> {
    if let Caller::Framework(..) = caller {
        return Err(ConversionError::Rereserved);
    }
    check(caller, target)?;
    if let Some(volume) = source.iter().find(|it| it.volume_id().is_some()) {
        return Err(ConversionError::IsVolume(volume.clone()));
    }
    let original = |some: &Resources| some.iter().map(Resource::original).collect::<Resources>();
    if source.is_empty() || original(source) != original(target) {
        return Err(ConversionError::OtherAmount(target.clone()));
    }
    let (consumed, converted) = (source.clone(), target.clone());
    Ok(Plan { kind: Conversion::Reserve, consumed, converted })
}

fn check(caller: &Caller, named: &Resources) -> Result<(), ConversionError> {
    if let Caller::Framework(framework, role) = caller
        && !framework.roles.contains(role)
    {
        return Err(ConversionError::NotSubscribed(role.clone()));
    }
    let provider = named.iter().next().and_then(|first| first.provider.clone());
    for resource in named {
        check_one(resource, caller)?;
        if resource.provider != provider {
            return Err(ConversionError::OtherProvider(resource.clone()));
        }
    }
    Ok(())
}

fn check_one(resource: &Resource, caller: &Caller) -> Result<(), ConversionError> {
    let offending = || resource.clone();
    let Some(last) = resource.dynamic_reservation().filter(|last| &*last.role != "*") else {
        return Err(ConversionError::NotReserved(offending()));
    };
    if let Caller::Framework(_, role) = caller
        && last.role != *role
    {
        return Err(ConversionError::OtherRole { resource: offending(), role: role.clone() });
    }
    let stack = resource.reservations.windows(2);
    let mut refined = stack.map(|pair| {
        pair[1].kind == ReservationKind::Dynamic && pair[1].role.is_below(&pair[0].role)
    });
    if !refined.all(|refined| refined) {
        return Err(ConversionError::NotRefined(offending()));
    }
    if let Some(principal) =
        caller.principal().filter(|principal| last.principal.as_ref() != Some(principal))
    {
        return Err(ConversionError::OtherPrincipal { resource: offending(), principal });
    }
    if resource.revocable {
        return Err(ConversionError::Revocable(offending()));
    }
    if resource.volume_id().is_some() || resource.shared {
        return Err(ConversionError::IsVolume(offending()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use crate::commands::operation::testing::{
        ROLE, check, check_rejected, subscribe, total, world,
    };
    use crate::offer::Operation;
    use crate::testing::{World, plus, reserved, resources, volume};
    use crate::types::resources::{Reservation, Resource, Resources};

    fn reserve(resources: &Resources) -> Vec<Operation> {
        vec![Operation::reserve(Ok(resources.clone()))]
    }

    /// Returns a RESERVE of `cpus:1` with a modified resource.
    fn altered(change: impl Fn(&mut Resource)) -> Vec<Operation> {
        let reserved = reserved(&resources("cpus:1"), ROLE);
        let alter = |resource: &Resource| {
            let mut resource = resource.clone();
            change(&mut resource);
            resource
        };
        reserve(&reserved.iter().map(alter).collect())
    }

    #[test]
    fn unreserved_resources_become_reserved() {
        let some = resources("cpus:1;mem:64");
        check(reserve(&reserved(&some, ROLE)), &some, &reserved(&some, ROLE));
    }

    #[test]
    fn reservations_are_refined_downwards() {
        let above = resources("cpus(eng):2");
        check(reserve(&reserved(&above, ROLE)), &above, &reserved(&above, ROLE));
        let twice = reserved(&reserved(&resources("cpus:1"), "eng"), ROLE);
        check_rejected(reserve(&twice)); // No offered resource is dynamically reserved for eng.
    }

    #[test]
    fn only_offered_resources_can_be_reserved() {
        check_rejected(reserve(&reserved(&resources("cpus:4.001"), ROLE)));
        check_rejected(reserve(&plus(&resources("cpus:1"), &reserved(&resources("mem:1"), ROLE))));
        check_rejected(reserve(&Resources::default()));
        check_rejected(vec![Operation::reserve(Err("not readable".into()))]);
    }

    #[test]
    fn only_the_offered_role_can_reserve() {
        check_rejected(reserve(&reserved(&resources("cpus:1"), "eng")));
        check_rejected(reserve(&reserved(&resources("cpus:1"), "eng/web/deep")));
        check_rejected(reserve(&resources("cpus(eng/web):1")));
        check_rejected(reserve(&reserved(&reserved(&resources("cpus:1"), "db"), ROLE)));
    }

    #[test]
    fn star_is_never_reserved_for() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        let before = total(&world);
        world.operate(framework, reserve(&reserved(&resources("cpus:1"), "*")));
        assert_eq!(total(&world), before);
    }

    #[test]
    fn revocable_shared_and_volume_resources_cannot_be_reserved() {
        check_rejected(altered(|resource| resource.revocable = true));
        check_rejected(altered(|resource| resource.shared = true));
        check_rejected(reserve(&volume("v", ROLE, 64)));
        let provided = altered(|resource| resource.provider = Some("p".into()));
        let [Operation::Convert(Request::Reserve(Ok(provided)), _)] = &provided[..] else {
            panic!("one operation")
        };
        let mixed = plus(provided, &reserved(&resources("mem:1"), ROLE));
        check_rejected(reserve(&mixed));
    }

    #[test]
    fn the_reservation_principal_must_match_the_frameworks() {
        let as_reserver = |principal: Option<&str>| {
            altered(|resource| {
                let stack = resource.reservations.iter().cloned();
                let name = |it| Reservation { principal: principal.map(Into::into), ..it };
                resource.reservations = stack.map(name).collect();
            })
        };
        for (principal, changes) in [(None, false), (Some("dev"), false), (Some("ops"), true)] {
            let mut world = World::new();
            world.agent("cpus:4;mem:4096");
            let framework = subscribe(&mut world, Some("ops"));
            let before = total(&world);
            world.operate(framework, as_reserver(principal));
            assert_eq!(total(&world) != before, changes, "{principal:?}");
        }
    }

    #[test]
    fn newly_reserved_resources_are_not_filtered() {
        let (mut world, framework) = world();
        world.allocate();
        let offer = world.offers(framework)[0];
        let some = reserved(&resources("cpus:1;mem:64"), ROLE);
        let accept = crate::offer::Accept {
            framework,
            offers: vec![world.reference(offer)],
            operations: reserve(&some),
            refuse_seconds: None,
        };
        world.must(accept);
        assert_eq!(world.state.book.filters.len(), 1, "the unused resources are filtered");
        world.allocate();
        let offer = world.offers(framework)[0];
        assert!(world.state.offers[&offer].resources.contains(&some));
    }
}
