//! Isolator for `--cluster-dns`: makes the agent's [`Resolver`] the only name server in each container's `/etc/resolv.conf`.

mod forwarder;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;

use agent_config::Flags;
use agent_config::dns::Dns;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

pub use self::forwarder::Resolver;
use super::{cni, etc_files, resolver};
use crate::container::Container;
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct ClusterDns {
    address: Ipv4Addr,
    runtime_dir: PathBuf,
}

impl ClusterDns {
    /// Returns `None` without `--cluster-dns`.
    pub(crate) fn new(config: &Flags) -> Option<Self> {
        let flags = &config.cluster_dns;
        flags
            .cluster_dns
            .is_some()
            .then(|| Self { address: flags.address(), runtime_dir: config.runtime_dir() })
    }

    /// Writes the container's `resolv.conf`. Returns `None` if the container keeps the one that it has.
    fn write(&self, container: &Container, spec: &Spec) -> io::Result<Option<PathBuf>> {
        let directory = self.runtime_dir.join(&container.id);
        let file = directory.join("resolv.conf");
        let of_network = spec.network.as_ref().map(|it| it.with_file_name("resolv.conf"));
        let current = if container.is_docker() {
            Some(file.clone())
        } else {
            of_network.filter(|it| it.exists())
        };
        let current = etc_files::read(&current.unwrap_or(resolver::HOST_FILE.into()))?;
        let dns = resolver::parse(&String::from_utf8_lossy(&current));
        if resolver::is_on_cluster_network(&dns) {
            return Ok(None);
        }
        let gateway = spec.network.as_deref().and_then(cni::gateway);
        // Only the host routes the resolver's address, and only its own addresses can be bound.
        if gateway.is_some_and(|gateway| UdpSocket::bind((gateway, 0)).is_err()) {
            return Ok(None);
        }
        let defaults =
            [resolver::of_host(), resolver::for_namespace(false), resolver::for_namespace(true)];
        let mut defaults: Vec<_> = defaults.into_iter().flat_map(|it| it.nameservers).collect();
        defaults.extend(gateway.map(|gateway| gateway.to_string()));
        if !dns.nameservers.iter().all(|server| defaults.contains(server)) {
            return Ok(None);
        }
        fs::create_dir_all(&directory)?;
        fs::write(&file, resolver::format(&with_only(dns, self.address)))?;
        file.canonicalize().map(Some)
    }
}

/// Replaces the name servers. The host's servers would deny cluster names, and musl asks all servers at once and accepts
/// the first NXDOMAIN. Any container can run a statically linked musl program.
fn with_only(dns: Dns, address: Ipv4Addr) -> Dns {
    Dns { nameservers: vec![address.to_string()], ..dns }
}

impl Isolator for ClusterDns {
    fn name(&self) -> &'static str {
        "network/cluster_dns"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if spec.file_system.is_none() {
            return Ok(());
        }
        let file = self.write(container, spec).map_err(|source| IsolateError::Io {
            doing: "cannot write the container's /etc/resolv.conf".to_owned(),
            source,
        })?;
        // A DOCKER container already mounts this file.
        let file = file.filter(|_| !container.is_docker());
        let (Some(file), Some(file_system)) = (file, &mut spec.file_system) else { return Ok(()) };
        let path = PathBuf::from(resolver::HOST_FILE);
        match if file_system.is_image() { Ok(path) } else { path.canonicalize() } {
            Ok(target) if spec.network.is_some() => file_system.bind_own_file(&file, &target),
            Ok(target) => file_system.bind(&file, &target, true),
            Err(error) => {
                tracing::warn!(%error, "--cluster-dns has no effect without /etc/resolv.conf");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resolver_is_the_only_name_server() {
        let host = "nameserver 10.0.0.1\nnameserver 10.0.0.2\nsearch a\noptions ndots:2\n";
        let dns = with_only(resolver::parse(host), Ipv4Addr::new(10, 0, 0, 9));
        assert_eq!(resolver::format(&dns), "nameserver 10.0.0.9\nsearch a\noptions ndots:2\n");
    }
}
