//! Updates the resources of a running container.

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::launch::IsolateError;
use agent_sys::kernel::is_shortage;

use super::Components;
use crate::container::Container;
use crate::isolators::Isolator;

impl Components {
    /// Notes what a container is to have, and has each isolator see to it.
    pub(super) fn set_share(
        &self,
        container_id: &str,
        share: &Allocation,
        set: impl Fn(&dyn Isolator) -> Result<(), IsolateError>,
    ) {
        self.containers().entry(container_id.to_owned()).or_default().share.clone_from(share);
        self.resize(container_id, set);
    }

    /// Gives a container what it was to have meanwhile, while there was nothing of it to be changed.
    pub(super) fn catch_up(&self, container: &Container) {
        let (id, mut given) = (&container.id, container.share.clone());
        loop {
            let share = self.containers().get(id).map(|known| known.share.clone());
            let Some(share) = share.filter(|share| *share != given) else { return };
            self.resize(id, |isolator| isolator.update(id, &share));
            given = share;
        }
    }

    /// If one cannot, the container ends: it might use more than its tasks asked for.
    fn resize(&self, container_id: &str, set: impl Fn(&dyn Isolator) -> Result<(), IsolateError>) {
        for isolator in &self.isolation.isolators {
            if let Err(error) = set(isolator.as_ref()) {
                // With too few files nothing can be changed, and what held it before still does.
                let is_short =
                    matches!(&error, IsolateError::Io { source, .. } if is_shortage(source));
                let (isolator, error) = (isolator.name(), error_chain(&error));
                tracing::warn!(container_id, isolator, error, "cannot update container resources");
                if is_short {
                    continue;
                }
                self.unheld.add(container_id, format!("{isolator}: {error}"));
            }
        }
    }
}
