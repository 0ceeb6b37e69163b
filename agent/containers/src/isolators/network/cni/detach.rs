//! Detaches a container from its networks, including partially joined ones.

use std::fs;
use std::sync::PoisonError;

use nix::mount::{MntFlags, umount2};
use serde_json::{Value, json};

use super::attachment::{Attachment, Mapped};
use super::config::{Network, maps_ports};
use super::remap::PAUSE;
use super::{LOOPBACK, Networks, attachments, bridge, lock};
use crate::container::namespaces;

impl Networks {
    /// The container has ended.
    pub(super) fn leave(&self, id: &str) -> Result<(), String> {
        let turn = self.turn(id);
        let _alone = turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.ports.forget(id);
        self.undo(id)
    }

    /// Undoes what was left half done.
    pub(super) fn tidy(&self, id: &str) {
        let turn = self.turn(id);
        let _alone = turn.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.has_joined(id) {
            self.undo_or_warn(id);
        }
    }

    pub(super) fn undo_or_warn(&self, id: &str) {
        if let Err(error) = self.undo(id) {
            tracing::warn!(container_id = id, error, "cannot detach container from its networks");
        }
    }

    /// For who has the container's turn. What has to stay is tried again later.
    fn undo(&self, id: &str) -> Result<(), String> {
        self.ports.unfollow(id);
        let left = if self.place(id).exists() { self.detach(id) } else { Ok(()) };
        if self.place(id).exists() {
            let (this, id) = (self.clone(), id.to_owned());
            tokio::spawn(async move {
                tokio::time::sleep(PAUSE).await;
                tokio::task::spawn_blocking(move || this.tidy(&id));
            });
        } else {
            self.ports.unmap(id);
        }
        left
    }

    fn detach(&self, id: &str) -> Result<(), String> {
        let place = self.place(id);
        // There is none if it has not joined them all.
        let _ = fs::remove_file(place.join("hosts"));
        let (namespace, lock) = (place.join("ns"), lock(&place)?);
        let (site, is_kept) = (self.site(id, &namespace, &lock), namespaces::is_kept(&namespace));
        let mut joined = attachments(&place);
        if joined.is_empty() && is_kept {
            joined = self.possible();
        }
        joined.retain(|attachment| attachment.interface != LOOPBACK);
        for attachment in joined.iter_mut().filter(|attachment| attachment.can_remap()) {
            match attachment.unmap(site, &attachment.ports()) {
                Ok(()) => attachment.network.plugins.retain(|plugin| !maps_ports(plugin)),
                // Whoever got its address would get what comes to its ports.
                Err(error) if is_kept && !attachment.result.is_null() => return Err(error),
                // What could not be done may never be undone either.
                Err(_) => {}
            }
        }
        let errors = joined.iter().filter_map(|attachment| attachment.remove(site).err());
        let error = errors.min_by_key(|error| !error.is_transient);
        if let Some(error) = error.as_ref().filter(|error| error.is_transient) {
            return Err(error.message.clone());
        }
        if is_kept {
            umount2(&namespace, MntFlags::MNT_DETACH)
                .map_err(|error| format!("cannot release the network namespace: {error}"))?;
        }
        // Any other error is permanent.
        fs::remove_dir_all(&place).map_err(|error| error.to_string())?;
        error.map_or(Ok(()), |error| Err(error.message))
    }

    /// All that a container may have joined of which nothing is written down any more: somebody has removed the work
    /// directory, up to the namespace, which is mounted. Plugins do not mind to undo what they have not done.
    fn possible(&self) -> Vec<Attachment> {
        let networks =
            self.flags.network_cni_config_dir.iter().flat_map(|it| Network::all(it)).flatten();
        let networks: Vec<_> = networks
            .filter_map(|(_, network)| network.ok())
            .chain([bridge::network(&self.flags)])
            .collect();
        // `portmap` forgets all ports of a container, whichever it is told, and none if it is told of none.
        let ports = json!([{ "hostPort": 1, "containerPort": 1, "protocol": "tcp" }]);
        let attachments = networks.iter().flat_map(|network| {
            (0..networks.len()).map(|number| Attachment {
                network: network.clone(),
                interface: format!("eth{number}"),
                runtime: json!({ "portMappings": ports }),
                labels: Value::Null,
                result: Value::Null,
                mapped: Mapped::All,
            })
        });
        attachments.collect()
    }
}
