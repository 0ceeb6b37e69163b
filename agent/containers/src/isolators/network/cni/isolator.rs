//! The steps of `network/cni` in a container's life, from recovery to cleanup.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use agent_model::allocation::{Allocation, ports};
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::v1;
use tokio::time::timeout;

use super::attachment::Attachment;
use super::host_ports::port_of;
use super::plugin::PLUGIN_TIMEOUT;
use super::records::attachments;
use super::{LOOPBACK, NONE, Networks, bridge};
use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::network::kernel::traffic;

impl Isolator for Networks {
    fn name(&self) -> &'static str {
        "network/cni"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        let joined = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let joined = joined.map(|entry| entry.file_name().to_string_lossy().into_owned());
        let joined: Vec<_> = joined.collect();
        for id in &joined {
            let attachments = attachments(&self.directory_of(id));
            self.ports.record(id, attachments.iter().flat_map(Attachment::ports).collect());
        }
        let is_known = |id: &String| known.iter().any(|known| container_id::belongs(known, id));
        let (known, unknown): (Vec<_>, Vec<_>) = joined.into_iter().partition(is_known);
        let (complete, partial): (Vec<_>, Vec<_>) =
            known.into_iter().partition(|id| self.has_joined(id));
        for id in &complete {
            self.track(id);
        }
        let this = self.clone();
        // Plugins can be slow.
        tokio::task::spawn_blocking(move || {
            for id in complete {
                this.restore_rules(&id);
            }
            for id in unknown {
                if let Err(error) = this.leave(&id) {
                    tracing::warn!(
                        container_id = id,
                        error,
                        "cannot detach orphaned container from its networks"
                    );
                }
            }
            for id in partial {
                this.undo_partial(&id);
            }
            this.recovered.cancel();
        });
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.ports.allow(container_id, ports(&share.resources));
        Ok(())
    }

    fn needs_prior_cleanup(&self, container: &Container) -> bool {
        let mut requested = container.networks().into_iter().flat_map(|(_, requested)| requested);
        requested.any(|info| !info.ip_addresses.is_empty())
    }

    fn wait_until_ready(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let (id, requested) = container.networks().unwrap_or((&container.id, &[]));
        let to_map = requested.iter().flat_map(|info| &info.port_mappings).map(port_of).collect();
        let mut own = ports(&container.share.resources);
        own.extend(
            container.parent_sandbox().into_iter().flat_map(|(_, resources)| ports(resources)),
        );
        let free = self.ports.free(id.to_owned(), own, to_map);
        let recovered = self.needs_prior_cleanup(container).then(|| self.recovered.clone());
        let reached = async move {
            if let Some(recovered) = recovered {
                let _ = timeout(PLUGIN_TIMEOUT, recovered.cancelled()).await;
            }
            free.await;
        };
        Some(reached.boxed())
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Some((id, requested)) = container.networks() else { return Ok(()) };
        spec.network = Some(self.directory_of(id).join("ns"));
        let built_in = [network::model::NAME, bridge::NETWORK, NONE];
        let mut configured = requested.iter().filter(|info| !built_in.contains(&info.name()));
        configured
            .try_for_each(|info| self.find(info.name()).map(drop))
            .map_err(IsolateError::Refused)
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.ports.allow_initially(&container.id, ports(&container.share.resources));
        let directory = if container.message.network_of.is_some() {
            self.join_owner(container, spec)?
        } else if let Some((id, requested)) = container.networks() {
            let name =
                spec.hostname.get_or_insert_with(|| container_id::own(id).to_owned()).clone();
            self.join(id, requested, &name, container).map_err(IsolateError::Refused)?;
            self.directory_of(id)
        } else {
            let host = container.running_parent.as_ref().and_then(|_| self.found(&container.id));
            let Some(directory) = host else { return Ok(()) };
            directory
        };
        spec.network = Some(directory.join("ns"));
        if let Some(file_system) = &mut spec.file_system {
            for file in ["hosts", "resolv.conf"] {
                let path = Path::new("/etc").join(file);
                let target = if file_system.is_image() { Ok(path) } else { fs::canonicalize(path) };
                if let (Ok(target), true) = (target, directory.join(file).exists()) {
                    file_system.bind_own_file(&directory.join(file), &target);
                }
            }
        }
        let address = attachments(&directory).iter().flat_map(Attachment::addresses).next();
        let Some(address) = address else { return Ok(()) };
        for (name, value) in &mut spec.environment {
            let of_agent = container.environment.iter().any(|it| it.0 == *name && it.1 == *value);
            if of_agent && matches!(name.as_str(), "LIBPROCESS_IP" | "MESOS_CONTAINER_IP") {
                *value = address.to_string();
            }
        }
        Ok(())
    }

    fn networks(&self, container_id: &str) -> Vec<v1::NetworkInfo> {
        let Some(directory) = self.found(container_id) else { return Vec::new() };
        let attachments = attachments(&directory);
        let joined = attachments.iter().filter(|attachment| attachment.interface != LOOPBACK);
        joined.map(network_info).collect()
    }

    /// A container that shares its parent's networks is counted with the parent.
    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let directory = self.directory_of(container_id);
        if !self.flags.network_cni_metrics || !directory.exists() {
            return;
        }
        let joined = attachments(&directory).into_iter().map(|attachment| attachment.interface);
        let joined: Vec<_> = joined.filter(|interface| interface != LOOPBACK).collect();
        if let Err(error) =
            traffic::measure(&directory.join("ns"), &joined, &self.flags, statistics)
        {
            tracing::debug!(container_id, %error, "cannot read container network statistics");
        }
    }

    fn release(&self, container_id: &str) {
        self.ports.release(container_id);
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.leave(container_id).map_err(IsolateError::Refused)
    }
}

/// Returns the requested `NetworkInfo` with the assigned addresses.
fn network_info(attachment: &Attachment) -> v1::NetworkInfo {
    let requested = protocol::json::from_slice(attachment.labels.to_string().as_bytes());
    let addresses = attachment.addresses().into_iter().map(|address| {
        let protocol = if address.is_ipv4() {
            v1::network_info::Protocol::IPv4
        } else {
            v1::network_info::Protocol::IPv6
        };
        v1::network_info::IpAddress {
            protocol: Some(protocol.into()),
            ip_address: Some(address.to_string()),
        }
    });
    v1::NetworkInfo { ip_addresses: addresses.collect(), ..requested.unwrap_or_default() }
}
