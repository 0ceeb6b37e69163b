//! Isolator that writes `/etc/hostname` and `/etc/hosts` for containers with a mount namespace. Many programs,
//! including the JVM, resolve their hostname at startup. DOCKER containers also get their own `/etc/resolv.conf`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use agent_config::dns::Dns;
use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::spec::Spec;
use container_model::DnsOptions;

use super::{cni, resolver};
use crate::container::Container;
use crate::isolators::Isolator;

const HOSTS_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct EtcFiles {
    pub(crate) runtime_dir: PathBuf,
}

impl EtcFiles {
    /// Writes a container's `/etc` files to its runtime directory, with which they are removed.
    fn write(&self, id: &str, name: &str, spec: &Spec) -> io::Result<Vec<PathBuf>> {
        let directory = self.runtime_dir.join(id);
        fs::create_dir_all(&directory)?;
        let write =
            |file, text| fs::write(directory.join(file), text).map(|()| directory.join(file));
        let mut files = vec![write("hostname", format!("{name}\n"))?];
        let of_network = spec.network.as_ref().map(|namespace| namespace.with_file_name("hosts"));
        let existing = read(&of_network.unwrap_or("/etc/hosts".into()))?;
        let existing = String::from_utf8_lossy(&existing);
        let lines = existing.lines().filter_map(|line| line.split('#').next());
        if !lines.flat_map(str::split_whitespace).any(|word| word == name) {
            let variable = spec.environment.iter().find(|(name, _)| name == "MESOS_CONTAINER_IP");
            let address = variable.and_then(|(_, address)| address.parse().ok());
            let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
            files.push(write("hosts", format!("{}\n{address} {name}\n", existing.trim_end()))?);
        }
        Ok(files)
    }

    /// Writes all three files for a DOCKER container, with its `dns` and `add-host` parameters applied.
    fn write_docker(
        &self,
        id: &str,
        settings: DnsOptions,
        spec: &Spec,
    ) -> io::Result<Vec<PathBuf>> {
        let own_name = nix::unistd::gethostname()?.to_string_lossy().into_owned();
        let written = self.write(id, spec.hostname.as_ref().unwrap_or(&own_name), spec)?;
        let source = |file| {
            spec.network
                .as_ref()
                .map_or_else(|| Path::new("/etc").join(file), |it| it.with_file_name(file))
        };
        let mut hosts = read(written.get(1).unwrap_or(&source("hosts")))?;
        if !hosts.ends_with(b"\n") {
            hosts.push(b'\n');
        }
        for (name, address) in settings.hosts {
            let address = address.or_else(|| cni::gateway(spec.network.as_ref()?));
            hosts.extend(
                format!("{}\t{name}\n", address.unwrap_or(Ipv4Addr::LOCALHOST.into())).bytes(),
            );
        }
        let mut resolv_conf = read(&source("resolv.conf"))?;
        let nameservers = settings.nameservers.iter().map(ToString::to_string).collect();
        let mut dns = Dns {
            nameservers,
            search: settings.search,
            options: settings.options,
            ..Dns::default()
        };
        if dns != Dns::default() {
            let defaults = resolver::parse(&String::from_utf8_lossy(&resolv_conf));
            if resolver::is_on_cluster_network(&defaults) {
                dns.nameservers.clear();
                if !dns.search.is_empty() {
                    dns.search.retain(|it| it != ".");
                    dns.search.insert(0, defaults.search[0].clone());
                }
            }
            resolv_conf = resolver::format(&resolver::or(dns, defaults)).into_bytes();
        }
        let files =
            ["hostname", "hosts", "resolv.conf"].map(|file| self.runtime_dir.join(id).join(file));
        fs::write(&files[1], hosts)?;
        fs::write(&files[2], resolv_conf)?;
        Ok(files.into())
    }
}

/// Reads a file with a size limit, because root in the container can write to it.
pub(super) fn read(hosts: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    if let Ok(file) = File::open(hosts)
        && file.take(HOSTS_BYTES_MAX).read_to_end(&mut text)? as u64 == HOSTS_BYTES_MAX
    {
        return Err(io::Error::other(format!("{} is too large", hosts.display())));
    }
    Ok(text)
}

impl Isolator for EtcFiles {
    fn name(&self) -> &'static str {
        "filesystem/names"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Some(is_image) = spec.file_system.as_ref().map(FileSystem::is_image) else {
            return Ok(());
        };
        let files = match &spec.hostname {
            _ if container.is_docker() => {
                self.write_docker(&container.id, container.settings.network.dns.clone(), spec)
            }
            Some(name) => self.write(&container.id, name, spec),
            None => Ok(Vec::from_iter(is_image.then(|| PathBuf::from("/etc/hostname")))),
        };
        let files = files.map_err(|source| IsolateError::Io {
            doing: "cannot write the container's /etc/hostname and /etc/hosts".to_owned(),
            source,
        })?;
        let Some(file_system) = &mut spec.file_system else { return Ok(()) };
        for file in files {
            let path = Path::new("/etc").join(file.file_name().unwrap_or_default());
            // A shared read-only image may lack this mount point, and it cannot be created.
            let has_mount_point = file_system.has_own_image() || !path.ends_with("hostname");
            let target =
                if is_image { has_mount_point.then_some(path) } else { path.canonicalize().ok() };
            if let (Ok(source), Some(target)) = (file.canonicalize(), target) {
                // As in Mesos, the files are writable unless the container is on the host network.
                if container.is_docker()
                    || (spec.network.is_some() && source.starts_with(&self.runtime_dir))
                {
                    file_system.bind_own_file(&source, &target);
                } else {
                    file_system.bind(&source, &target, true);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hostname_is_added_to_hosts_if_missing() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (names, existing) =
            (EtcFiles { runtime_dir: directory.path().into() }, directory.path().join("hosts"));
        let spec = Spec { network: Some(directory.path().join("ns")), ..Spec::default() };
        let check = |text: &[u8], expected: Option<&str>| {
            fs::write(&existing, text).expect("written");
            let files = names.write("c", "web", &spec).expect("written");
            let hosts = files.get(1).map(|file| fs::read_to_string(file).expect("read"));
            assert_eq!(hosts.as_deref(), expected);
        };
        check(b"10.0.0.2 web\n", None);
        check(b"::1 localhost # web \xfc", Some("::1 localhost # web \u{fffd}\n127.0.0.1 web\n"));
        File::create(&existing).and_then(|file| file.set_len(1 << 30)).expect("created");
        names.write("c", "web", &spec).expect_err("too large");
    }
}
