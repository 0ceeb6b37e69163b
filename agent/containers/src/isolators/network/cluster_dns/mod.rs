//! Isolator for `--cluster-dns`: lists the agent's [`Resolver`] first in each container's `/etc/resolv.conf`.

mod forwarder;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};

use agent_config::Config;
use agent_config::cluster_dns::ClusterDnsFlags;
use agent_config::dns::Dns;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

pub use self::forwarder::Resolver;
use super::{cni, etc_files, resolver};
use crate::container::Container;
use crate::images;
use crate::isolators::Isolator;

/// The C library ignores further name servers.
const SERVERS_MAX: usize = 3;

#[derive(Debug)]
pub(crate) struct ClusterDns {
    address: Ipv4Addr,
    runtime_dir: PathBuf,
    work_dir: PathBuf,
}

impl ClusterDns {
    /// Returns `None` without `--cluster-dns`.
    pub(crate) fn new(config: &Config, flags: &ClusterDnsFlags) -> Option<Self> {
        flags.cluster_dns.is_some().then(|| Self {
            address: flags.address(),
            runtime_dir: config.runtime_dir(),
            work_dir: config.work_dir.clone(),
        })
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
        let layers = images::layers(&self.work_dir);
        let has_musl =
            container.image.iter().flat_map(|it| &it.layers).any(|it| has_musl(&layers.join(it)));
        fs::create_dir_all(&directory)?;
        fs::write(&file, resolver::format(&prepend(dns, self.address, has_musl)))?;
        file.canonicalize().map(Some)
    }
}

/// Puts `address` first, and keeps the other servers for when the agent is stopped. With musl they are dropped, because it
/// asks all servers at once and accepts the first NXDOMAIN.
fn prepend(mut dns: Dns, address: Ipv4Addr, has_musl: bool) -> Dns {
    let address = address.to_string();
    dns.nameservers.retain(|server| *server != address);
    dns.nameservers.insert(0, address);
    dns.nameservers.truncate(if has_musl { 1 } else { SERVERS_MAX });
    dns.options.retain(|option| option != "rotate");
    dns
}

fn has_musl(layer: &Path) -> bool {
    // A symbolic link in a layer could point to the host's files.
    let is_directory = |path: &Path| path.symlink_metadata().is_ok_and(|it| it.is_dir());
    let lib = layer.join("lib");
    let entries = is_directory(&lib).then(|| fs::read_dir(lib)).into_iter().flatten().flatten();
    entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with("ld-musl-"))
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
    fn the_resolver_is_asked_first_and_alone_with_musl() {
        let host = "nameserver 10.0.0.1\nnameserver 10.0.0.2\nnameserver 10.0.0.3\nsearch a\noptions rotate ndots:2\n";
        let check = |has_musl, servers: &str| {
            let dns = prepend(resolver::parse(host), Ipv4Addr::new(10, 0, 0, 9), has_musl);
            assert_eq!(resolver::format(&dns), format!("{servers}search a\noptions ndots:2\n"));
        };
        check(false, "nameserver 10.0.0.9\nnameserver 10.0.0.1\nnameserver 10.0.0.2\n");
        check(true, "nameserver 10.0.0.9\n");
    }

    #[test]
    fn musl_is_recognized_by_its_loader() {
        let layer = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(layer.path().join("lib")).expect("created");
        assert!(!has_musl(layer.path()));
        fs::write(layer.path().join("lib/ld-musl-x86_64.so.1"), "").expect("written");
        assert!(has_musl(layer.path()));
    }
}
