//! Translates a `DockerInfo` and its `docker run` parameters. Settings that `ContainerInfo` or `CommandInfo` can
//! express are merged into those; the rest become [`DockerOptions`].

pub(crate) mod environment;
pub(crate) mod logging;
mod mounts;
mod network;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Deref;

use agent_model::allocation::scalar;
use docker_options::{Error, Options, Parameter, Seccomp, Ulimit};
use protocol::v1;
use protocol::v1::r_limit_info::{RLimit, r_limit};
use task_preparation::replica::hostname;

use super::Container;

/// The parsed parameters of a DOCKER container, and what the agent has derived for them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DockerOptions {
    /// Whether the task is authorized to act as root, whichever user the program runs as.
    pub(crate) has_root_authority: bool,
    parsed: Options,
    /// The host addresses of published ports, by host port. Other ports are mapped on all addresses.
    pub(crate) host_addresses: BTreeMap<u32, Ipv4Addr>,
}

impl Deref for DockerOptions {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.parsed
    }
}

/// Formats the error for a parameter that cannot be honoured.
pub(crate) fn parameter_error(key: &str, why: impl std::fmt::Display) -> String {
    format!("Docker parameter '{key}' {why}")
}

/// Applies the container's `DockerInfo`, except for the `ignored` parameters.
pub(crate) fn translate(container: &mut Container, ignored: &[String]) -> Result<(), String> {
    let is_docker = container.is_docker();
    let kept_name = container.message.replica.as_ref().map(|it| hostname(it.status.container));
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
    options.parsed = parse(&docker)?;
    if options.requires_gpus && scalar(&share.resources, "gpus") <= 0.0 {
        let has_key = docker.parameters.iter().any(|given| given.key == "gpus");
        let why = "requires the 'gpus' resource, from an agent with the isolator gpu/nvidia";
        return Err(parameter_error(if has_key { "gpus" } else { "runtime" }, why));
    }
    network::select(info, &docker, options.network.name.as_deref());
    options.host_addresses = network::apply(&options.network, info, share)?;
    mounts::apply(&options.mounts, info, docker.volume_driver());
    merge(options, info, command);
    if info.hostname().is_empty() && info.network_infos.iter().any(|it| it.name.is_some()) {
        info.hostname = kept_name
            .or_else(|| Some(id.chars().filter(char::is_ascii_alphanumeric).take(12).collect()));
    }
    Ok(())
}

fn parse(docker: &v1::container_info::DockerInfo) -> Result<Options, String> {
    const REMEDY: &str = "; remove it, or add it to the agent's --docker-ignore-parameters";
    let parameters: Vec<_> =
        docker.parameters.iter().map(|given| Parameter::new(&given.key, &given.value)).collect();
    let mut options = Options::default();
    options.security.is_privileged = docker.privileged();
    let errors = options.apply(&parameters);
    let Some((index, error)) = errors.first() else { return Ok(options) };
    let remedy = if matches!(error, Error::Unsupported(_)) { REMEDY } else { "" };
    Err(parameter_error(&docker.parameters[*index].key, format!("{error}{remedy}")))
}

/// Copies the options that Mesos's messages have a field for.
fn merge(options: &Options, info: &mut v1::ContainerInfo, command: &mut v1::CommandInfo) {
    let (Options { process, security, .. }, linux) = (options, &mut info.linux_info);
    for (name, value) in process.variables.iter().cloned() {
        let variable = v1::environment::Variable { name, value: Some(value), ..Default::default() };
        command.environment.get_or_insert_default().variables.push(variable);
    }
    for Ulimit { name, soft, hard } in &process.ulimits {
        let kind = r_limit::Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()));
        let value = |number: i64| Some(u64::try_from(number).unwrap_or(libc::RLIM_INFINITY));
        let limit = RLimit { r#type: kind.map(Into::into), soft: value(*soft), hard: value(*hard) };
        info.rlimit_info.get_or_insert_default().rlimits.push(limit);
    }
    if security.shares_pids {
        linux.get_or_insert_default().share_pid_namespace = Some(true);
    }
    if security.shares_ipc {
        linux.get_or_insert_default().set_ipc_mode(v1::linux_info::IpcMode::ShareParent);
    }
    if let Some(profile) = &security.seccomp {
        let seccomp = linux.get_or_insert_default().seccomp.get_or_insert_default();
        seccomp.unconfined = Some(*profile == Seccomp::Unconfined);
        seccomp.profile_name = match profile {
            Seccomp::Unconfined => None,
            Seccomp::Profile(name) => Some(name.clone()),
        };
    }
    if let Some(has_tty) = process.has_tty {
        info.tty_info = has_tty.then(v1::TtyInfo::default);
    }
    info.hostname = options.network.hostname.clone().or(info.hostname.take());
    let docker = info.docker.get_or_insert_default();
    docker.force_pull_image = options.force_pull.or(docker.force_pull_image);
}
