//! An agent's free, revocable and lingering resources.

use super::Agent;
use crate::model::allocation::state::exclusive;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::{Quantities, Resource, Resources};

impl Agent {
    /// Returns whether the agent's resources are part of the cluster's total.
    pub(crate) fn counts(&self) -> bool {
        self.unreachable_since.is_none()
    }

    /// Returns the resources that are neither used nor offered. Shared resources are always free.
    pub fn free(&self) -> Resources {
        let mut free = self.total.clone();
        free.remove_each(exclusive(&self.used));
        free.remove_each(exclusive(&self.offered));
        free
    }

    /// Returns whether the resources are free. Shared and revocable resources always are; the agent preempts the latter
    /// itself.
    pub(crate) fn has_free(&self, resources: &Resources) -> bool {
        let required = exclusive(resources).filter(|resource| !resource.revocable);
        self.free().contains(&required.cloned().collect())
    }

    /// Returns the non-revocable quantities that no task or executor uses, whether offered or not.
    pub(crate) fn unused(&self) -> Quantities {
        let own = |resource: &&Resource| !resource.revocable;
        let mut unused = Quantities::of(exclusive(&self.total).filter(own));
        unused.remove_all(&Quantities::of(exclusive(&self.used).filter(own)));
        unused
    }

    /// Returns the free quantities, excluding shared resources.
    pub(crate) fn free_quantities(&self) -> Quantities {
        let mut free = Quantities::of(exclusive(&self.total));
        free.remove_all(&Quantities::of(exclusive(&self.used)));
        free.remove_all(&Quantities::of(exclusive(&self.offered)));
        free
    }

    /// Returns the non-revocable part of the total.
    pub fn firm(&self) -> Resources {
        self.total.filtered(|resource| !resource.revocable)
    }

    /// Recomputes the revocable part of the total.
    pub(crate) fn fit_revocable(&mut self) {
        let revocable = self.revocable();
        let mut total = self.firm();
        total.add_all(&revocable);
        self.total = total;
    }

    /// Returns the revocable total: the estimate, plus used or offered resources in excess of it.
    pub(crate) fn revocable(&self) -> Resources {
        let mut allocated = self.used.filtered(|resource| resource.revocable);
        allocated.add_all(&self.offered.filtered(|resource| resource.revocable));
        self.estimate.united(&allocated)
    }

    /// Returns the resources still used by removed frameworks, with their roles.
    pub fn lingers(&self) -> impl Iterator<Item = (FrameworkId, &Role, &Resources)> {
        let in_use = self.lingering.iter().filter(move |_| self.counts());
        in_use.flat_map(|(id, it)| {
            it.holds.iter().map(move |(role, allocated)| (*id, role, allocated))
        })
    }
}
