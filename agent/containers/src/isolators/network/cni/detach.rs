//! Detaches a container from its networks, including partially joined ones.

use std::fs;
use std::sync::PoisonError;

use nix::mount::{MntFlags, umount2};
use serde_json::{Value, json};

use super::attachment::{Attachment, Mapped};
use super::config::{Network, maps_ports};
use super::plugin::PluginError;
use super::records::{attachments, lock};
use super::remap::PAUSE;
use super::{LOOPBACK, Networks, bridge};
use crate::container::namespaces;

/// After this many retries the delay doubles, up to about five minutes.
const PROMPT_RETRIES: u32 = 3;
const DOUBLINGS_MAX: u32 = 6;

impl Networks {
    /// Detaches a terminated container.
    pub(super) fn leave(&self, id: &str) -> Result<(), String> {
        let container_lock = self.container_lock(id);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.ports.forget(id);
        self.undo(id)
    }

    /// Undoes an incomplete attachment.
    pub(super) fn undo_partial(&self, id: &str) {
        let container_lock = self.container_lock(id);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.has_joined(id) {
            self.undo_or_warn(id);
        }
    }

    pub(super) fn undo_or_warn(&self, id: &str) {
        if let Err(error) = self.undo(id) {
            tracing::warn!(container_id = id, error, "cannot detach container from its networks");
        }
    }

    /// Detaches a container, and schedules a retry if anything remains. The caller holds the container's lock.
    fn undo(&self, id: &str) -> Result<(), String> {
        self.ports.untrack(id);
        let result = if self.directory_of(id).exists() { self.detach(id) } else { Ok(()) };
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        if self.directory_of(id).exists() {
            let count = failures.entry(id.to_owned()).or_default();
            let delay = PAUSE * 2_u32.pow(count.saturating_sub(PROMPT_RETRIES).min(DOUBLINGS_MAX));
            *count = count.saturating_add(1);
            let (this, id) = (self.clone(), id.to_owned());
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                tokio::task::spawn_blocking(move || this.undo_partial(&id));
            });
        } else {
            failures.remove(id);
            self.ports.unmap(id);
        }
        result
    }

    fn detach(&self, id: &str) -> Result<(), String> {
        let directory = self.directory_of(id);
        // Missing if the container has not joined all networks.
        let _ = fs::remove_file(directory.join("hosts"));
        let (namespace, lock) = (directory.join("ns"), lock(&directory)?);
        let (context, is_kept) =
            (self.context(id, &namespace, &lock), namespaces::is_persisted(&namespace));
        let mut joined = attachments(&directory);
        if joined.is_empty() && is_kept {
            joined = self.possible_attachments();
        }
        joined.retain(|attachment| attachment.interface != LOOPBACK);
        for attachment in joined.iter_mut().filter(|attachment| attachment.can_remap()) {
            match attachment.unmap(context, &attachment.ports()) {
                Ok(()) => attachment.network.plugins.retain(|plugin| !maps_ports(plugin)),
                // The next user of its address would receive the traffic of its ports.
                Err(error) if is_kept && !attachment.result.is_null() => return Err(error),
                // A mapping that could not be added may never be removable either.
                Err(_) => {}
            }
        }
        if joined.iter().all(|it| it.ports().is_empty() || !it.network.maps_ports()) {
            // The host ports can be reused even if the addresses cannot be released yet.
            self.ports.unmap(id);
        }
        let errors = joined.iter().filter_map(|attachment| {
            // After a successful ADD, giving up would leak the address.
            let error = attachment.remove(context).err()?;
            Some(PluginError {
                is_transient: error.is_transient || !attachment.result.is_null(),
                ..error
            })
        });
        let error = errors.min_by_key(|error| !error.is_transient);
        if let Some(error) = error.as_ref().filter(|error| error.is_transient) {
            return Err(error.message.clone());
        }
        if is_kept {
            umount2(&namespace, MntFlags::MNT_DETACH)
                .map_err(|error| format!("cannot release the network namespace: {error}"))?;
        }
        // A plugin whose ADD failed may never be able to run DEL.
        fs::remove_dir_all(&directory).map_err(|error| error.to_string())?;
        error.map_or(Ok(()), |error| Err(error.message))
    }

    /// Returns every attachment that a container could have, for use when the work directory was deleted and only the
    /// mounted namespace remains. Plugins tolerate a DEL without an ADD.
    fn possible_attachments(&self) -> Vec<Attachment> {
        let networks =
            self.flags.network_cni_config_dir.iter().flat_map(|it| Network::all(it)).flatten();
        let networks: Vec<_> = networks
            .filter_map(|(_, network)| network.ok())
            .chain([bridge::network(&self.flags)])
            .collect();
        // `portmap` removes all ports of a container if it is given any, and none otherwise.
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
