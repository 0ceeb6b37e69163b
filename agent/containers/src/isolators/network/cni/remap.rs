//! Updates a container's port mappings when its port resources change.

use std::sync::PoisonError;
use std::time::Duration;

use super::attachment::{Attachment, Mapped};
use super::{Networks, attachments, keep, lock};

/// Pause before plugins are asked again that have failed.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

impl Networks {
    /// Sees to it for a container that has joined its networks, until it has left them.
    pub(super) fn follow(&self, id: &str) {
        let mut joined = attachments(&self.place(id));
        joined.retain(Attachment::can_remap);
        if joined.is_empty() {
            return;
        }
        let is_known = !joined.iter().any(Attachment::is_changing);
        let in_force = is_known.then(|| joined.iter().flat_map(Attachment::ports).collect());
        self.ports.follow(id, joined.iter().flat_map(Attachment::asked).collect(), in_force);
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

    fn remap(&self, id: &str) -> Result<(), String> {
        let turn = self.turn(id);
        let _alone = turn.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(due) = self.ports.begin(id) else { return Ok(()) };
        let place = self.place(id);
        let (namespace, lock) = (place.join("ns"), lock(&place)?);
        let site = self.site(id, &namespace, &lock);
        let mut changed = attachments(&place);
        changed
            .retain(|it| it.can_remap() && (it.is_changing() || it.ports() != &it.asked() & &due));
        for attachment in &mut changed {
            let (before, after) = (attachment.ports(), &attachment.asked() & &due);
            attachment.mapped = Mapped::Changing(&before | &after);
            keep(&place, attachment)?;
            attachment.unmap(site, &(&before - &after))?;
            attachment.mapped = Mapped::Changing(after);
            keep(&place, attachment)?;
        }
        self.ports.unmap_others(id, &due);
        for mut attachment in changed {
            attachment.map(site, &attachment.ports())?;
            attachment.mapped = Mapped::Only(attachment.ports());
            keep(&place, &attachment)?;
        }
        self.ports.finish(id, due);
        Ok(())
    }
}
