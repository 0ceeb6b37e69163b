//! The free resources of one agent, with cached sums.

use std::borrow::Cow;

use super::candidate::is_enough;
use crate::model::allocation::allocations::Holding;
use crate::model::allocation::rotation::outermost;
use crate::model::quota::{Amounts, counts};
use crate::types::capability::{Capabilities, framework as capability};
use crate::types::id::Role;
use crate::types::resources::{Quantities, Resource, Resources, amount_of};

/// A subset of one agent's resources.
#[derive(Clone, Debug, Default)]
pub(super) struct FreeResources {
    resources: Resources,
    quantities: Quantities,
    /// Whether any resource is reserved.
    has_reserved: bool,
    /// Whether any resource is revocable.
    has_revocable: bool,
    /// Whether any resource requires a framework capability.
    has_special: bool,
}

impl From<Resources> for FreeResources {
    fn from(resources: Resources) -> Self {
        let mut pool = Self::default();
        for resource in &resources {
            pool.quantities.add(resource);
            pool.has_reserved |= !resource.reservations.is_empty();
            pool.has_revocable |= resource.revocable;
            pool.has_special |= !supports(Capabilities::default(), resource);
        }
        Self { resources, ..pool }
    }
}

impl FreeResources {
    /// Wraps resources whose sums are known, and that are unreserved and require no capability.
    pub(super) fn plain(resources: Resources, quantities: Quantities) -> Self {
        debug_assert_eq!(quantities, Quantities::of(&resources), "of {resources}");
        Self { resources, quantities, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    pub(super) fn resources(&self) -> &Resources {
        &self.resources
    }

    pub(super) fn into_resources(self) -> Resources {
        self.resources
    }

    /// Returns the scalar sums.
    pub(super) fn quantities(&self) -> &Quantities {
        &self.quantities
    }

    /// Returns whether these resources meet any of the minimums.
    pub(super) fn meets(&self, minimums: &[Amounts]) -> bool {
        is_enough(minimums, &self.quantities, |name| amount_of(&self.resources, name))
    }

    /// Returns whether the unreserved resources alone meet any of the minimums.
    pub(super) fn unreserved_meets(&self, minimums: &[Amounts]) -> bool {
        let unreserved = || self.resources.iter().filter(|it| it.reservations.is_empty());
        is_enough(minimums, &self.unreserved(), |name| amount_of(unreserved(), name))
    }

    /// Returns the allocation that an offer of these resources adds.
    pub(super) fn charge(&self) -> Holding {
        let mut charge = Holding { quantities: self.quantities.clone(), ..Holding::default() };
        if self.has_reserved {
            charge.count(&self.resources);
        } else {
            charge.offers = 1;
        }
        charge
    }

    pub(super) fn has_revocable(&self) -> bool {
        self.has_revocable
    }

    /// Returns the shallowest reservation role, if all resources are reserved.
    pub(super) fn reserved_for(&self) -> Option<&Role> {
        let is_all = self.has_reserved
            && self.resources.iter().all(|resource| !resource.reservations.is_empty());
        is_all.then(|| outermost(&self.resources))?
    }

    /// Returns the sums of the unreserved resources.
    pub(super) fn unreserved(&self) -> Cow<'_, Quantities> {
        self.sums(!self.has_reserved, |resource| resource.reservations.is_empty())
    }

    /// Returns the sums of the resources that count against quota.
    pub(super) fn counted(&self) -> Cow<'_, Quantities> {
        self.sums(!self.has_reserved && !self.has_revocable, counts)
    }

    fn sums(&self, of_all: bool, of: impl Fn(&Resource) -> bool) -> Cow<'_, Quantities> {
        if of_all {
            return Cow::Borrowed(&self.quantities);
        }
        Cow::Owned(Quantities::of(self.resources.iter().filter(|resource| of(resource))))
    }

    /// Splits the resources into revocable and non-revocable.
    pub(super) fn split_revocable(self) -> (Self, Self) {
        let part = |revocable| self.resources.filtered(|it| it.revocable == revocable).into();
        (part(true), part(false))
    }

    /// Returns the resources available to a role: unreserved, or reserved for it or an ancestor.
    pub(super) fn open_to(&self, role: &Role) -> Cow<'_, Self> {
        if !self.has_reserved {
            return Cow::Borrowed(self);
        }
        let is_open = |it: &Resource| it.role().is_none_or(|reserved| role.is_within(reserved));
        Cow::Owned(self.resources.filtered(is_open).into())
    }

    /// Returns the resources that a framework with these capabilities supports.
    pub(super) fn supported_by(&self, capabilities: Capabilities) -> Cow<'_, Self> {
        if !self.has_special {
            return Cow::Borrowed(self);
        }
        let fit = self.resources.filtered(|resource| supports(capabilities, resource));
        if fit.len() == self.resources.len() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(fit.into())
    }

    /// Subtracts `other`, which must be a subset.
    pub(super) fn without(mut self, other: &Resources) -> Self {
        self.resources.remove_all(other);
        self.resources.into()
    }
}

fn supports(capabilities: Capabilities, resource: &Resource) -> bool {
    (!resource.shared || capabilities.has(capability::SHARED_RESOURCES))
        && (!resource.revocable || capabilities.has(capability::REVOCABLE_RESOURCES))
        && (resource.reservations.len() < 2 || capabilities.has(capability::RESERVATION_REFINEMENT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{plus, reserved, resources, revocable};

    fn check(found: &FreeResources, expected: &Resources) {
        assert_eq!(found.resources, *expected);
        assert_eq!(found.quantities, Quantities::of(expected));
    }

    #[test]
    fn a_role_gets_unreserved_resources_and_its_own_reservations() {
        let all = resources("cpus:4;cpus(a):2;cpus(b):1;ports:[1-9]");
        let pool = FreeResources::from(all);
        check(&pool.open_to(&"a/x".into()), &resources("cpus:4;cpus(a):2;ports:[1-9]"));
        check(&pool.open_to(&"c".into()), &resources("cpus:4;ports:[1-9]"));
        assert_eq!(*pool.unreserved(), Quantities::of(&resources("cpus:4")));
        assert!(pool.reserved_for().is_none() && FreeResources::default().reserved_for().is_none());
        let reserved = FreeResources::from(resources("cpus(a):2;mem(a/b):5"));
        assert_eq!(reserved.reserved_for(), Some(&"a".into()));
        let plain = FreeResources::from(resources("cpus:4"));
        check(&plain.open_to(&"c".into()), &resources("cpus:4"));
    }

    #[test]
    fn special_resources_require_framework_capabilities() {
        let refined = reserved(&resources("cpus(a):1"), "a/b");
        let oversubscribed = revocable(&resources("cpus:2"));
        let pool =
            FreeResources::from(plus(&plus(&resources("mem:64"), &refined), &oversubscribed));
        let none = Capabilities::default();
        check(&pool.supported_by(none), &resources("mem:64"));
        let some = none.with(capability::REVOCABLE_RESOURCES);
        check(&pool.supported_by(some), &plus(&resources("mem:64"), &oversubscribed));
        let all = some.with(capability::RESERVATION_REFINEMENT);
        check(&pool.supported_by(all), pool.resources());
        assert_eq!(*pool.counted(), Quantities::of(&resources("mem:64")));
        let (revocable, regular) = pool.split_revocable();
        check(&revocable, &oversubscribed);
        check(&regular, &plus(&resources("mem:64"), &refined));
    }
}
