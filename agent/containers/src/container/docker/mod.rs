//! Translates a `DockerInfo` and its `docker run` parameters. Settings that `ContainerInfo` or `CommandInfo` can
//! express are merged into those; the rest become [`DockerOptions`].

pub(crate) mod environment;
pub(crate) mod logging;
mod mounts;
mod network;
mod parameters;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use agent_shim::container::filesystem::Tmpfs;
use protocol::v1;

use super::Container;

/// The settings of a DOCKER container that Mesos's messages have no field for.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DockerOptions {
    /// Whether the task is authorized to act as root, whichever user the program runs as.
    pub(crate) has_root_authority: bool,
    /// The container's name for log drivers.
    pub(crate) name: Option<String>,
    pub(crate) process: ProcessOptions,
    pub(crate) security: SecurityOptions,
    pub(crate) limits: LimitOptions,
    pub(crate) is_read_only: bool,
    pub(crate) tmpfs: Vec<(PathBuf, Tmpfs)>,
    pub(crate) shm_bytes: Option<u64>,
    pub(crate) anonymous_volumes: Vec<PathBuf>,
    /// Mount points of named volumes that do not receive the image's files.
    pub(crate) no_copy: Vec<String>,
    /// The persistent volumes that receive the image's files and keep their owner, by their path in the sandbox, each
    /// with its directory in the image.
    pub(crate) seeded_volumes: BTreeMap<String, PathBuf>,
    pub(crate) sysctls: Vec<(String, String)>,
    pub(crate) logging: logging::LogOptions,
    /// The host addresses of published ports, by host port. Other ports are mapped on all addresses.
    pub(crate) host_addresses: BTreeMap<u32, Ipv4Addr>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ProcessOptions {
    pub(crate) user: Option<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) entrypoint: Option<String>,
    pub(crate) working_directory: Option<String>,
    pub(crate) stop_signal: Option<String>,
    pub(crate) env_files: Vec<PathBuf>,
    pub(crate) oom_score: Option<i32>,
    pub(crate) has_init: bool,
    pub(crate) is_interactive: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct SecurityOptions {
    pub(crate) is_privileged: bool,
    pub(crate) no_new_privileges: bool,
    pub(crate) shares_uts: bool,
    /// Capability bit sets; `u64::MAX` is `ALL`.
    pub(crate) cap_add: u64,
    pub(crate) cap_drop: u64,
    pub(crate) devices: Vec<DeviceMapping>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct DeviceMapping {
    pub(crate) source: PathBuf,
    pub(crate) target: PathBuf,
    /// A subset of `rwm`.
    pub(crate) access: String,
}

/// Overrides of cgroup settings, in bytes and microseconds. -1 is unlimited.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LimitOptions {
    pub(crate) memory: Option<i64>,
    pub(crate) memory_swap: Option<i64>,
    pub(crate) memory_reservation: Option<i64>,
    pub(crate) memory_swappiness: Option<i64>,
    pub(crate) cpu_shares: Option<i64>,
    pub(crate) cpu_quota: Option<i64>,
    pub(crate) cpu_period: Option<i64>,
    pub(crate) cpuset_cpus: Option<String>,
    pub(crate) cpuset_mems: Option<String>,
    pub(crate) pids: Option<i64>,
}

/// Formats the error for a parameter that cannot be honoured.
pub(crate) fn parameter_error(key: &str, why: impl std::fmt::Display) -> String {
    format!("Docker parameter '{key}' {why}")
}

/// Applies the container's `DockerInfo`, except for the `ignored` parameters.
pub(crate) fn translate(container: &mut Container, ignored: &[String]) -> Result<(), String> {
    let is_docker = container.is_docker();
    let Container { id, info: Some(info), command, docker: options, share, .. } = container else {
        return Ok(());
    };
    let Some(docker) = &mut info.docker else { return Ok(()) };
    docker.parameters.retain(|parameter| !ignored.contains(&parameter.key));
    let docker = docker.clone();
    if !is_docker {
        network::add_mode(info, &docker);
        network::add_port_mappings(info, &docker);
        return Ok(());
    }
    options.security.is_privileged = docker.privileged();
    network::select(info, &docker)?;
    mounts::name_relative_paths(info, docker.volume_driver());
    for v1::Parameter { key, value } in &docker.parameters {
        parameters::apply(options, info, command, share, key, value)
            .map_err(|why| parameter_error(key, why))?;
    }
    mounts::finish(options, info, &docker);
    if info.hostname().is_empty() && info.network_infos.iter().any(|it| it.name.is_some()) {
        info.hostname = Some(id.chars().filter(char::is_ascii_alphanumeric).take(12).collect());
    }
    Ok(())
}
