//! Renders commands, images, networks and mounts.

use std::collections::BTreeMap;

use platform_state::secrets::normalize;
use protocol::v1::container_info::{self, DockerInfo, MesosInfo, docker_info};
use protocol::v1::volume::{self, source};
use protocol::v1::{self, ContainerInfo, linux_info, network_info};
use scheduler_core::model::Spec;
use scheduler_core::template::{
    CLUSTER_NETWORK, Command, ExternalVolume, Image, Ipc, IpcMode, Labels, Linux, Mount,
    MountSource, NamedNetwork, Network, Parameter, Runtime, Seccomp, Template,
};
use statemachine::agent::Agent;
use statemachine::resources::Resource;

use crate::ports::BoundPort;

/// The agent's default bridge.
const BRIDGE_NETWORK: &str = "bridge";

/// What all tasks of an instance share.
pub(crate) struct Shared<'a> {
    pub(crate) template: &'a Template,
    pub(crate) spec: &'a Spec,
    /// Whether it was defined without the API of Marathon or Chronos.
    pub(crate) is_typed: bool,
    /// The start of its name, which is a confined definition's namespace.
    pub(crate) prefix: Option<&'a str>,
    pub(crate) namespace_created: Option<statemachine::Time>,
    pub(crate) author: Option<&'a str>,
    /// The user of the tasks that name none.
    pub(crate) substitute_user: Option<&'a str>,
    pub(crate) ports: Vec<BoundPort<'a>>,
    /// Identifies the service or job on the cluster network.
    pub(crate) workload: String,
    pub(crate) agent: Option<&'a Agent>,
    pub(crate) group_volumes: &'a BTreeMap<&'a str, &'a Resource>,
    /// The number of the instance, from 1.
    pub(crate) slot: u32,
    /// The host name of its containers, unless the agent chooses one.
    pub(crate) hostname: Option<String>,
}

impl Shared<'_> {
    pub(crate) fn is_pod(&self) -> bool {
        self.template.pod.is_some()
    }
}

pub(crate) fn invocation(command: &Command, is_docker: bool) -> v1::CommandInfo {
    let (value, arguments) = match command {
        Command::Shell(text) => (Some(text.clone()), Vec::new()),
        Command::Entrypoint(arguments) => (None, arguments.clone()),
        Command::Exec { program, arguments, argv0 } => {
            // Outside Docker, the first argument is the program's own name.
            let first = (!is_docker).then(|| argv0.as_ref().unwrap_or(program));
            (Some(program.clone()), first.into_iter().chain(arguments).cloned().collect())
        }
    };
    let shell = Some(matches!(command, Command::Shell(_)));
    v1::CommandInfo { shell, value, arguments, ..v1::CommandInfo::default() }
}

pub(crate) fn labels(labels: &Labels) -> Option<v1::Labels> {
    let label =
        |(key, it): (&String, &String)| v1::Label { key: key.clone(), value: Some(it.clone()) };
    (!labels.is_empty()).then(|| v1::Labels { labels: labels.iter().map(label).collect() })
}

/// Builds the reference to a secret of the agent's resolver. The launch message replaces that of a stored secret.
pub(crate) fn secret(source: &str) -> v1::Secret {
    let source = normalize(source);
    let (name, key) =
        source.rsplit_once('/').map_or((source, None), |(name, key)| (name, Some(key.to_owned())));
    v1::Secret {
        r#type: Some(v1::secret::Type::Reference as i32),
        reference: Some(v1::secret::Reference { name: name.to_owned(), key }),
        value: None,
    }
}

pub(crate) fn of_task(
    shared: &Shared<'_>,
    image: Option<&Image>,
    mounts: &[Mount],
    linux: Option<&Linux>,
    has_tty: bool,
) -> Option<ContainerInfo> {
    let mut info = ContainerInfo {
        volumes: mounts.iter().map(|it| mount(shared, it)).collect(),
        linux_info: linux.map(linux_info),
        tty_info: has_tty.then(v1::TtyInfo::default),
        ..plain()
    };
    if !shared.is_pod() {
        info.network_infos = networks(shared);
        info.hostname.clone_from(&shared.hostname);
    } else if shared.template.containers.iter().any(|it| it.limits.is_some()) {
        info.linux_info.get_or_insert_default().share_cgroups = Some(false);
    }
    if let Some(image) = image {
        add_image(&mut info, image, shared);
    }
    unless_plain(info)
}

/// Renders the container of a pod's executor, whose network all tasks share.
pub(crate) fn of_executor(shared: &Shared<'_>, linux: Option<&Linux>) -> Option<ContainerInfo> {
    let (network_infos, linux_info) = (networks(shared), linux.map(linux_info));
    unless_plain(ContainerInfo { network_infos, linux_info, ..plain() })
}

fn plain() -> ContainerInfo {
    ContainerInfo { r#type: container_info::Type::Mesos as i32, ..ContainerInfo::default() }
}

/// Omits a container that specifies nothing, so that the agent's `--default-container-info` applies.
fn unless_plain(info: ContainerInfo) -> Option<ContainerInfo> {
    (info != plain()).then_some(info)
}

fn networks(shared: &Shared<'_>) -> Vec<v1::NetworkInfo> {
    let network = |name: &str, own: &Labels| {
        let mut port_mappings = Vec::new();
        for port in &shared.ports {
            let names = &port.declared.networks;
            let is_mapped = names.is_empty() || names.iter().any(|it| it == name);
            let Some(host) = port.host.filter(|_| is_mapped) else { continue };
            let mapping = |protocol: &str| network_info::PortMapping {
                host_port: host.into(),
                container_port: port.container.into(),
                protocol: Some(protocol.to_owned()),
            };
            port_mappings.extend(port.declared.transports().map(mapping));
        }
        let (name, labels) = (Some(name.to_owned()), labels(own));
        v1::NetworkInfo { name, labels, port_mappings, ..v1::NetworkInfo::default() }
    };
    match &shared.template.network {
        Network::Host => Vec::new(),
        Network::Bridge { labels } => vec![network(BRIDGE_NETWORK, labels)],
        Network::Cluster(_) => vec![network(CLUSTER_NETWORK, &Labels::new())],
        Network::Named(all) => {
            all.iter().map(|NamedNetwork { name, labels }| network(name, labels)).collect()
        }
    }
}

fn add_image(info: &mut ContainerInfo, image: &Image, shared: &Shared<'_>) {
    let network = &shared.template.network;
    let Image { name, runtime, force_pull, pull_secret, privileged, parameters } = image;
    // A `DockerInfo` has no field for a login, so the agent reads that from here.
    if *runtime == Runtime::Mesos || pull_secret.is_some() {
        let image = v1::Image {
            r#type: v1::image::Type::Docker as i32,
            docker: Some(v1::image::Docker {
                name: name.clone(),
                config: pull_secret.as_deref().map(secret),
                ..v1::image::Docker::default()
            }),
            cached: Some(!force_pull),
            ..v1::Image::default()
        };
        info.mesos = Some(MesosInfo { image: Some(image) });
    }
    if *runtime == Runtime::Mesos {
        return;
    }
    // A DOCKER container has its port mappings in its `DockerInfo`.
    let mappings =
        info.network_infos.iter_mut().flat_map(|it| std::mem::take(&mut it.port_mappings));
    let mapping = |it: network_info::PortMapping| docker_info::PortMapping {
        host_port: it.host_port,
        container_port: it.container_port,
        protocol: it.protocol,
    };
    let port_mappings = mappings.map(mapping).collect();
    let network = match network {
        Network::Host => docker_info::Network::Host,
        Network::Named(_) | Network::Cluster(_) => docker_info::Network::User,
        Network::Bridge { .. } => {
            info.network_infos.clear();
            docker_info::Network::Bridge
        }
    };
    info.set_type(container_info::Type::Docker);
    info.docker = Some(DockerInfo {
        image: name.clone(),
        network: Some(network as i32),
        port_mappings,
        privileged: Some(*privileged),
        parameters: parameters
            .iter()
            .map(Parameter::spelling)
            .map(|(key, value)| parameter(key, value))
            .collect(),
        force_pull_image: Some(*force_pull),
        ..DockerInfo::default()
    });
}

fn parameter(key: &str, value: &str) -> v1::Parameter {
    v1::Parameter { key: key.to_owned(), value: value.to_owned() }
}

/// Renders a mount. The agent receives the `mode` with the content.
fn mount(
    shared: &Shared<'_>,
    Mount { path, source, read_only, mode: _, owner: _ }: &Mount,
) -> v1::Volume {
    let mut volume = v1::Volume {
        mode: if *read_only { volume::Mode::Ro } else { volume::Mode::Rw } as i32,
        container_path: path.clone(),
        ..v1::Volume::default()
    };
    let mut rendered = volume::Source::default();
    match source {
        MountSource::Volume(name) | MountSource::Scratch(name) if shared.is_pod() => {
            rendered.set_type(source::Type::SandboxPath);
            let r#type = Some(source::sandbox_path::Type::Parent as i32);
            rendered.sandbox_path = Some(source::SandboxPath { r#type, path: name.clone() });
        }
        // A relative host path is in the sandbox.
        MountSource::Host(path) | MountSource::Volume(path) | MountSource::Scratch(path) => {
            volume.host_path = Some(path.clone());
            return volume;
        }
        MountSource::Secret(source) => {
            rendered.set_type(source::Type::Secret);
            rendered.secret = Some(secret(source));
        }
        // The launch message has the source.
        MountSource::File(_) | MountSource::Directory(_) | MountSource::Group(_) => {}
        // The scheduler enforces `shared`.
        MountSource::External(ExternalVolume { name, driver, options, size, shared: _ }) => {
            let mut options: Vec<_> = options.iter().map(|(key, it)| parameter(key, it)).collect();
            options.extend(size.map(|it| parameter("size", &it.to_string())));
            rendered.set_type(source::Type::DockerVolume);
            rendered.docker_volume = Some(source::DockerVolume {
                driver: Some(driver.clone()),
                name: name.clone(),
                driver_options: (!options.is_empty())
                    .then_some(v1::Parameters { parameter: options }),
            });
        }
    }
    v1::Volume { source: Some(rendered), ..volume }
}

fn linux_info(Linux { seccomp, ipc }: &Linux) -> v1::LinuxInfo {
    let mut info = v1::LinuxInfo::default();
    if let Some(Seccomp { profile, unconfined }) = seccomp {
        let (profile_name, unconfined) = (profile.clone(), Some(*unconfined));
        info.seccomp = Some(v1::SeccompInfo { profile_name, unconfined });
    }
    if let Some(Ipc { mode, shm_size }) = *ipc {
        info.set_ipc_mode(match mode {
            IpcMode::Private => linux_info::IpcMode::Private,
            IpcMode::ShareParent => linux_info::IpcMode::ShareParent,
        });
        info.shm_size = shm_size;
    }
    info
}
