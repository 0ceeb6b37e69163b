//! Translates a `ContainerInfo` to the image, mounts, Linux settings and network of a template.

use protocol::v1::container_info::{DockerInfo, Type, docker_info};
use protocol::v1::volume::source::{self, sandbox_path};
use protocol::v1::{self, ContainerInfo, LinuxInfo, NetworkInfo, linux_info};
use scheduler_core::template::{
    CLUSTER_NETWORK, ClusterNetwork, Container, ExternalVolume, Image, Ipc, IpcMode, Labels, Linux,
    Mount, MountSource, NamedNetwork, Network, Parameter, Runtime, Seccomp, Template,
};

use super::fields::Fields;
use crate::context::Context;

/// Adds all but the network, which belongs to the template.
pub(super) fn add(
    info: &ContainerInfo,
    template: &Template,
    container: &mut Container,
    fields: &mut Fields,
) {
    let ContainerInfo {
        volumes,
        hostname,
        linux_info,
        rlimit_info,
        tty_info,
        r#type: _,
        docker: _,
        mesos: _,
        network_infos: _,
    } = info;
    if hostname.is_some() {
        fields.refuse("container.hostname", "use the Docker parameter 'hostname'");
    }
    if rlimit_info.is_some() {
        fields.refuse("container.rlimit_info", "use the Docker parameter 'ulimit'");
    }
    container.image = image(info, fields).map(Box::new);
    container.tty = tty_info.is_some();
    container.linux = linux_info.as_ref().and_then(|given| linux(given, fields));
    let mounts = volumes.iter().enumerate();
    container.mounts =
        mounts.filter_map(|(index, it)| mount(index, it, template, fields)).collect();
}

/// Translates the container of a task group's executor, which has no process.
pub(super) fn of_executor(info: Option<&ContainerInfo>, fields: &mut Fields) -> Option<Linux> {
    let mut container = Container::default();
    add(info?, &Template::default(), &mut container, fields);
    let unknown = [
        ("image", container.image.is_some()),
        ("volumes", !container.mounts.is_empty()),
        ("tty_info", container.tty),
    ];
    fields.unsupported("container.", &unknown);
    container.linux
}

/// Returns the name of a referenced secret.
pub(super) fn secret(field: &str, secret: &v1::Secret, fields: &mut Fields) -> String {
    let v1::Secret { reference, value, r#type: _ } = secret;
    if value.is_some() {
        let cause = "the journal would hold the value of its secret; use `mesolith secret set`, and a REFERENCE";
        fields.refuse(field, cause);
    }
    reference.as_ref().map_or_default(|v1::secret::Reference { name, key }| match key {
        Some(key) => format!("{name}/{key}"),
        None => name.clone(),
    })
}

#[expect(deprecated, reason = "every field needs a decision")]
fn image(info: &ContainerInfo, fields: &mut Fields) -> Option<Image> {
    let mut image = None;
    if let Some(given) = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref()) {
        let v1::Image { appc, docker, r#type: _, cached: _ } = given;
        let has_credential = docker.as_ref().is_some_and(|it| it.credential.is_some());
        let unknown = [("appc", appc.is_some()), ("docker.credential", has_credential)];
        fields.unsupported("container.mesos.image.", &unknown);
        image = docker.as_ref().map(|v1::image::Docker { name, config, credential: _ }| Image {
            name: name.clone(),
            force_pull: !given.cached(),
            pull_secret: config
                .as_ref()
                .map(|login| secret("container.mesos.image.docker.config", login, fields)),
            ..Image::default()
        });
    }
    let Some(docker) = &info.docker else { return image };
    let DockerInfo {
        image: name,
        port_mappings,
        parameters,
        volume_driver,
        network: _,
        privileged: _,
        force_pull_image: _,
    } = docker;
    if info.r#type() != Type::Docker {
        fields.refuse("container.docker", "requires the type DOCKER");
    }
    let unknown =
        [("port_mappings", !port_mappings.is_empty()), ("volume_driver", volume_driver.is_some())];
    fields.unsupported("container.docker.", &unknown);
    // Spark names its network in a parameter too.
    let default = container_model::Setting::Network(CLUSTER_NETWORK.into());
    let parameters = parameters.iter().map(|it| Parameter::new(&it.key, &it.value));
    Some(Image {
        name: name.clone(),
        runtime: Runtime::Docker,
        force_pull: docker.force_pull_image(),
        // A `DockerInfo` has no field for a login.
        pull_secret: image.and_then(|image| image.pull_secret),
        privileged: docker.privileged(),
        parameters: parameters.filter(|it| it.setting() != Some(&default)).collect(),
    })
}

#[expect(deprecated, reason = "every field needs a decision")]
fn linux(given: &LinuxInfo, fields: &mut Fields) -> Option<Linux> {
    let LinuxInfo {
        capability_info,
        bounding_capabilities,
        effective_capabilities,
        seccomp,
        shm_size,
        share_pid_namespace: _,
        ipc_mode: _,
        // The tasks of a pod have their own cgroups if any of them has limits.
        share_cgroups: _,
    } = given;
    let unknown = [
        ("capability_info", capability_info.is_some()),
        ("bounding_capabilities", bounding_capabilities.is_some()),
        ("effective_capabilities", effective_capabilities.is_some()),
        ("share_pid_namespace", given.share_pid_namespace()),
    ];
    fields.unsupported("container.linux_info.", &unknown);
    let mode = match given.ipc_mode() {
        linux_info::IpcMode::ShareParent => Some(IpcMode::ShareParent),
        linux_info::IpcMode::Private => Some(IpcMode::Private),
        linux_info::IpcMode::Unknown => shm_size.map(|_| IpcMode::Private),
    };
    let linux = Linux {
        seccomp: seccomp
            .as_ref()
            .map(|it| Seccomp { profile: it.profile_name.clone(), unconfined: it.unconfined() }),
        ipc: mode.map(|mode| Ipc { mode, shm_size: *shm_size }),
    };
    (linux != Linux::default()).then_some(linux)
}

fn mount(
    index: usize,
    given: &v1::Volume,
    template: &Template,
    fields: &mut Fields,
) -> Option<Mount> {
    let v1::Volume { container_path, host_path, source, mode: _, image: _ } = given;
    let field = format!("container.volumes[{index}]");
    let translated = match (host_path, source) {
        (Some(path), _) => Some(MountSource::Host(path.clone())),
        (None, Some(source)) => mount_source(&field, source, template, fields),
        (None, None) => None,
    };
    let Some(source) = translated else {
        let cause = "a namespace's containers do not support its source; use a persistent volume, a secret or a shared directory";
        fields.refuse(&field, cause);
        return None;
    };
    let read_only = given.mode() == v1::volume::Mode::Ro;
    Some(Mount { path: container_path.clone(), source, read_only, mode: None, owner: None })
}

fn mount_source(
    field: &str,
    given: &v1::volume::Source,
    template: &Template,
    fields: &mut Fields,
) -> Option<MountSource> {
    Some(match given.r#type() {
        source::Type::HostPath => {
            let plain = given.host_path.as_ref().filter(|it| it.mount_propagation.is_none());
            MountSource::Host(plain?.path.clone())
        }
        source::Type::SandboxPath => {
            let own = given.sandbox_path.as_ref()?;
            let path = own.path.clone();
            let is_volume = template.volumes.iter().any(|volume| volume.name == path);
            match own.r#type() {
                sandbox_path::Type::Self_ if !path.starts_with('/') => MountSource::Host(path),
                sandbox_path::Type::Parent if template.pod.is_none() => return None,
                sandbox_path::Type::Parent if is_volume => MountSource::Volume(path),
                sandbox_path::Type::Parent => MountSource::Scratch(path),
                sandbox_path::Type::Self_ | sandbox_path::Type::Unknown => return None,
            }
        }
        source::Type::Secret => MountSource::Secret(secret(field, given.secret.as_ref()?, fields)),
        source::Type::DockerVolume => {
            let source::DockerVolume { driver, name, driver_options } =
                given.docker_volume.as_ref()?;
            let options = driver_options.iter().flat_map(|all| &all.parameter);
            MountSource::External(ExternalVolume {
                name: name.clone(),
                driver: driver.clone().unwrap_or_else(|| "local".into()),
                options: options.map(|it| (it.key.clone(), it.value.clone())).collect(),
                size: None,
                // The framework decides how many of its tasks use it.
                shared: true,
            })
        }
        source::Type::CsiVolume | source::Type::Unknown => return None,
    })
}

/// Returns the network that a container names, or else the one that a member's service gets.
pub(super) fn network(
    context: Context<'_>,
    info: Option<&ContainerInfo>,
    fields: &mut Fields,
) -> Network {
    let mut named = Vec::new();
    for given in info.into_iter().flat_map(|info| &info.network_infos) {
        let NetworkInfo { ip_addresses, name, groups, labels, port_mappings } = given;
        let unknown = [
            ("ip_addresses", ip_addresses.iter().any(|it| it.ip_address.is_some())),
            ("groups", !groups.is_empty()),
            ("labels", labels.as_ref().is_some_and(|all| !all.labels.is_empty())),
            ("port_mappings", !port_mappings.is_empty()),
        ];
        fields.unsupported("container.network_infos.", &unknown);
        named.extend(name.as_deref());
    }
    let docker = info.and_then(|info| info.docker.as_ref()).filter(|it| it.network.is_some());
    match docker.map(DockerInfo::network) {
        Some(docker_info::Network::Host) => return Network::Host,
        Some(docker_info::Network::Bridge) => named = vec!["bridge"],
        Some(docker_info::Network::None) => named = vec!["none"],
        Some(docker_info::Network::User) | None => {}
    }
    match named[..] {
        [] if context.has_network() => Network::Cluster(ClusterNetwork::default()),
        [CLUSTER_NETWORK] => Network::Cluster(ClusterNetwork::default()),
        [] | ["bridge"] => Network::Bridge { labels: Labels::new() },
        _ => {
            let network = |name: &str| NamedNetwork { name: name.into(), labels: Labels::new() };
            Network::Named(named.into_iter().map(network).collect())
        }
    }
}
