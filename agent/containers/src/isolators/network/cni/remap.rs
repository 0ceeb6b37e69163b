//! Updates a container's port mappings when its port resources change.

use std::sync::PoisonError;
use std::time::Duration;

use super::Networks;
use super::attachment::{Attachment, Mapped};
use super::records::{attachments, lock, persist};

/// Delay before failed plugin calls are retried.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

impl Networks {
    /// Keeps an attached container's mappings in line with its resources until it is detached.
    pub(super) fn track(&self, id: &str) {
        let mut joined = attachments(&self.directory_of(id));
        joined.retain(Attachment::can_remap);
        if joined.is_empty() {
            return;
        }
        let is_known = !joined.iter().any(Attachment::is_changing);
        let active = is_known.then(|| joined.iter().flat_map(Attachment::ports).collect());
        self.ports.track(id, joined.iter().flat_map(Attachment::requested).collect(), active);
        let (this, id) = (self.clone(), id.to_owned());
        tokio::spawn(async move {
            while this.ports.is_due(&id).await {
                let (this, container_id) = (this.clone(), id.clone());
                let remapped = tokio::task::spawn_blocking(move || this.remap(&container_id));
                if let Err(error) = remapped.await.unwrap_or_else(|error| Err(error.to_string())) {
                    tracing::warn!(
                        container_id = id,
                        error,
                        "cannot update container port mappings"
                    );
                    tokio::time::sleep(PAUSE).await;
                }
            }
        });
    }

    /// Restores the firewall rules of a recovered container.
    pub(super) fn restore_rules(&self, id: &str) {
        let container_lock = self.container_lock(id);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.has_joined(id) {
            return;
        }
        let directory = self.directory_of(id);
        let restored = lock(&directory).and_then(|lock| {
            let namespace = directory.join("ns");
            attachments(&directory)
                .iter()
                .try_for_each(|it| it.restore_rules(self.context(id, &namespace, &lock)))
        });
        if let Err(error) = restored {
            tracing::warn!(
                container_id = id,
                error,
                "cannot restore the container's firewall rules"
            );
        }
    }

    fn remap(&self, id: &str) -> Result<(), String> {
        let container_lock = self.container_lock(id);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(due) = self.ports.begin(id) else { return Ok(()) };
        let directory = self.directory_of(id);
        let (namespace, lock) = (directory.join("ns"), lock(&directory)?);
        let context = self.context(id, &namespace, &lock);
        let mut changed = attachments(&directory);
        changed.retain(|it| {
            it.can_remap() && (it.is_changing() || it.ports() != &it.requested() & &due)
        });
        for attachment in &mut changed {
            let (before, after) = (attachment.ports(), &attachment.requested() & &due);
            attachment.mapped = Mapped::Changing(&before | &after);
            persist(&directory, attachment)?;
            attachment.unmap(context, &(&before - &after))?;
            attachment.mapped = Mapped::Changing(after);
            persist(&directory, attachment)?;
        }
        self.ports.unmap_others(id, &due);
        for mut attachment in changed {
            attachment.map(context, &attachment.ports())?;
            attachment.mapped = Mapped::Only(attachment.ports());
            persist(&directory, &attachment)?;
        }
        self.ports.finish(id, due);
        Ok(())
    }
}
