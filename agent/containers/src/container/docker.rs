//! Translates Docker network modes and parameters.

use std::path::{Component, PathBuf};

use agent_shim::container::filesystem::Tmpfs;
use agent_shim::container::image_root::SANDBOX;
use protocol::v1::container_info::DockerInfo;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::network_info::PortMapping;
use protocol::v1::{ContainerInfo, NetworkInfo};

/// The parameters of Docker's command line that have a meaning here (`docker run --help`). Mesos has no other words for these.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Parameters {
    /// `read-only`: nothing of the image can be changed.
    pub(crate) is_read_only: bool,
    /// `tmpfs`: empty directories in memory.
    pub(crate) memories: Vec<(PathBuf, Tmpfs)>,
}

impl Parameters {
    /// Errors say in words what is wrong.
    pub(crate) fn of(info: Option<&ContainerInfo>) -> Result<Self, String> {
        let mut all = Self::default();
        for given in info.iter().flat_map(|info| &info.docker).flat_map(|it| &it.parameters) {
            let wrong = |why| format!("Docker parameter '{}' {why}", given.key);
            match (given.key.as_str(), given.value.as_str()) {
                ("read-only", "" | "true") => all.is_read_only = true,
                ("read-only", "false") => all.is_read_only = false,
                ("read-only", _) => return Err(wrong("must be true or false")),
                ("tmpfs", value) => all.memories.push(memory(value).map_err(wrong)?),
                // Metadata that the task cannot see. Marathon adds one to every container.
                ("label", _) => {}
                _ => {
                    return Err(wrong(
                        "is not supported (supported: 'label', 'read-only', 'tmpfs')",
                    ));
                }
            }
        }
        if all.memories.len() > MEMORIES_MAX {
            return Err(format!("a container may have at most {MEMORIES_MAX} 'tmpfs' parameters"));
        }
        // None is to cover another.
        all.memories.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(all)
    }
}

const MEMORIES_MAX: usize = 64;

/// Reads `<path>[:<option>,…]`.
fn memory(text: &str) -> Result<(PathBuf, Tmpfs), &'static str> {
    let (path, options) = text.split_once(':').unwrap_or((text, ""));
    let path = PathBuf::from(path);
    let is_straight = path.components().all(|part| part != Component::ParentDir);
    let is_taken =
        path.parent().is_none() || [SANDBOX, "/proc"].iter().any(|it| path.starts_with(it));
    if !path.is_absolute() || !is_straight || is_taken {
        return Err(
            "requires an absolute path other than '/', without '..', outside /proc and the sandbox",
        );
    }
    let mut memory = Tmpfs { size_bytes: None, has_no_programs: true };
    for option in options.split(',') {
        match option.strip_prefix("size=") {
            Some(size) => {
                memory.size_bytes = Some(bytes(size).ok_or("requires a size such as 64m")?);
            }
            None if ["exec", "noexec"].contains(&option) => {
                memory.has_no_programs = option != "exec";
            }
            None if ["", "rw", "nosuid", "nodev", "mode=1777"].contains(&option) => {}
            None => {
                return Err(
                    "supports only the options size, exec and noexec, and is always mounted rw,nosuid,nodev,mode=1777",
                );
            }
        }
    }
    Ok((path, memory))
}

/// A size as tmpfs(5) has it, in bytes.
fn bytes(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let mut units = [("k", 10), ("m", 20), ("g", 30), ("", 0)].into_iter();
    let (number, bits) = units.find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, bits)))?;
    number.parse::<u64>().ok()?.checked_mul(1 << bits).filter(|bytes| *bytes > 0)
}

/// Has `network_infos` say what `docker` says: BRIDGE and NONE are networks of these names, and its ports are passed on by the
/// first network.
pub(crate) fn translate(info: &mut ContainerInfo) {
    let Some(docker) = &info.docker else { return };
    let name = match docker.network() {
        Network::Bridge => Some("bridge"),
        Network::None => Some("none"),
        Network::Host | Network::User => None,
    };
    let is_named = info.network_infos.iter().any(|network| network.name.is_some());
    if let Some(name) = name.filter(|_| !is_named) {
        info.network_infos.push(NetworkInfo { name: Some(name.to_owned()), ..Default::default() });
    }
    let ports = ports(docker);
    if let Some(first) = info.network_infos.iter_mut().find(|network| network.name.is_some())
        && first.port_mappings.is_empty()
    {
        first.port_mappings = ports;
    }
}

fn ports(docker: &DockerInfo) -> Vec<PortMapping> {
    let ports = docker.port_mappings.iter().map(|port| PortMapping {
        host_port: port.host_port,
        container_port: port.container_port,
        protocol: port.protocol.clone(),
    });
    ports.collect()
}

#[cfg(test)]
mod tests {
    use protocol::json;

    use super::*;

    fn check(docker: &str, networks: &str, expected: &str) {
        let info = format!(
            r#"{{"type":"DOCKER","docker":{{"image":"a",{docker}}},"network_infos":{networks}}}"#
        );
        let mut info = json::from_slice(info.as_bytes()).expect("a container");
        translate(&mut info);
        let found = info.network_infos.iter().map(|network| {
            let ports = network.port_mappings.iter().map(|port| port.host_port.to_string());
            format!("{}:{}", network.name(), ports.collect::<Vec<_>>().join(","))
        });
        assert_eq!(found.collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn directories_in_memory_are_asked_for_as_of_docker() {
        let check = |text: &str, expected: Option<(Option<u64>, bool)>| {
            let found = memory(text).ok().map(|(_, it)| (it.size_bytes, it.has_no_programs));
            assert_eq!(found, expected, "{text}");
        };
        check("/run", Some((None, true)));
        check("/run:rw,noexec,nosuid,size=64k", Some((Some(65_536), true)));
        check("/run:exec,size=4096", Some((Some(4096), false)));
        for wrong in [
            "",
            "/",
            "run",
            "/a/..",
            "/mnt/mesos/sandbox/a",
            "/proc",
            "/a:suid",
            "/a:size=0",
            "/a:size=m",
            "/a:size=99999999999g",
        ] {
            check(wrong, None);
        }
    }

    #[test]
    fn labels_are_accepted_and_unknown_parameters_are_rejected() {
        let parse = |key: &str| {
            let parameters = format!(r#"[{{"key":"{key}","value":"MESOS_TASK_ID=web.1"}}]"#);
            let info = format!(
                r#"{{"type":"DOCKER","docker":{{"image":"a","parameters":{parameters}}}}}"#
            );
            Parameters::of(Some(&json::from_slice(info.as_bytes()).expect("a container")))
        };
        assert_eq!(parse("label"), Ok(Parameters::default()));
        assert!(parse("label-file").is_err());
    }

    #[test]
    fn dockers_networks_are_networks_by_name() {
        let ports = r#""port_mappings":[{"host_port":31000,"container_port":80}]"#;
        check(r#""network":"HOST""#, "[]", "");
        check(r#""network":"NONE""#, "[]", "none:");
        check(&format!(r#""network":"BRIDGE",{ports}"#), "[]", "bridge:31000");
        check(&format!(r#""network":"USER",{ports}"#), r#"[{"name":"blue"}]"#, "blue:31000");
    }
}
