//! Updates the resources of a running container.

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::exit::{Limitation, LimitedResource};
use agent_model::launch::IsolateError;
use agent_sys::kernel::is_shortage;

use super::Components;
use crate::container::Container;
use crate::isolators::Isolator;

impl Components {
    /// Records the container's new resources and applies them with each isolator.
    pub(super) fn set_share(
        &self,
        container_id: &str,
        share: &Allocation,
        set: impl Fn(&dyn Isolator) -> Result<(), IsolateError>,
    ) {
        self.containers().entry(container_id.to_owned()).or_default().share.clone_from(share);
        self.resize(container_id, set);
    }

    /// Applies resource updates that arrived while the container was being prepared.
    pub(super) fn catch_up(&self, container: &Container) {
        let (id, mut applied) = (&container.id, container.share.clone());
        loop {
            let share = self.containers().get(id).map(|tracked| tracked.share.clone());
            let Some(share) = share.filter(|share| *share != applied) else { return };
            self.resize(id, |isolator| isolator.update(id, &share));
            applied = share;
        }
    }

    /// Applies an update. A failure kills the container, which could otherwise exceed its resources.
    fn resize(&self, container_id: &str, set: impl Fn(&dyn Isolator) -> Result<(), IsolateError>) {
        for isolator in &self.isolation.isolators {
            if let Err(error) = set(isolator.as_ref()) {
                // Without file descriptors nothing can be changed, and the previous limits still apply.
                let is_out_of_descriptors =
                    matches!(&error, IsolateError::Io { source, .. } if is_shortage(source));
                let (isolator, error) = (isolator.name(), error_chain(&error));
                tracing::warn!(container_id, isolator, error, "cannot update container resources");
                if is_out_of_descriptors {
                    continue;
                }
                let message =
                    format!("Failed to update resources for container: {isolator}: {error}");
                self.forced_stops
                    .add(container_id, Limitation { resource: LimitedResource::Unheld, message });
            }
        }
    }
}
