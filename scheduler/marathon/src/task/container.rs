//! Renders containers: images, networks and volumes.

use protocol::v1::container_info::{self, DockerInfo, MesosInfo, docker_info};
use protocol::v1::volume::{self, source};
use protocol::v1::{self, ContainerInfo, linux_info, network_info};
use serde_json::Value;

use super::{Rendering, labels};
use crate::json::Fields;

/// The agent's default bridge.
const BRIDGE_NETWORK: &str = "bridge";

pub(super) fn of_task(rendering: &Rendering<'_>, task: &Value) -> Option<ContainerInfo> {
    let (container, docker) = (&task["container"], &task["container"]["docker"]);
    let mut info = ContainerInfo {
        r#type: container_info::Type::Mesos as i32,
        volumes: container["volumes"]
            .items()
            .iter()
            .filter_map(|it| volume(rendering, it))
            .collect(),
        linux_info: linux_info(&container["linuxInfo"]),
        tty_info: task["tty"].flag().then(v1::TtyInfo::default),
        ..ContainerInfo::default()
    };
    if rendering.is_pod() {
        if rendering.shape.tasks.iter().any(|it| !it["resourceLimits"].is_null()) {
            info.linux_info.get_or_insert_default().share_cgroups = Some(false);
        }
    } else {
        info.network_infos = networks(rendering);
    }
    if container["type"] == "DOCKER" {
        info.set_type(container_info::Type::Docker);
        info.docker = Some(docker_info(rendering, docker, &mut info.network_infos));
    } else if !docker.is_null() {
        let image = v1::Image {
            r#type: v1::image::Type::Docker as i32,
            docker: Some(v1::image::Docker {
                name: docker["image"].text().to_owned(),
                config: docker["pullConfig"].get("secret").map(|it| rendering.secret(it)),
                ..v1::image::Docker::default()
            }),
            cached: Some(!docker["forcePullImage"].flag()),
            ..v1::Image::default()
        };
        info.mesos = Some(MesosInfo { image: Some(image) });
    }
    unless_plain(info)
}

/// Renders the container of a pod's executor, whose network all tasks share.
pub(super) fn of_executor(rendering: &Rendering<'_>) -> Option<ContainerInfo> {
    unless_plain(ContainerInfo {
        r#type: container_info::Type::Mesos as i32,
        network_infos: networks(rendering),
        linux_info: linux_info(&rendering.shape.document["linuxInfo"]),
        ..ContainerInfo::default()
    })
}

/// Omits a container that specifies nothing, so that the agent's `--default-container-info` applies.
fn unless_plain(info: ContainerInfo) -> Option<ContainerInfo> {
    let plain =
        ContainerInfo { r#type: container_info::Type::Mesos as i32, ..ContainerInfo::default() };
    (info != plain).then_some(info)
}

fn networks(rendering: &Rendering<'_>) -> Vec<v1::NetworkInfo> {
    let networks =
        rendering.shape.document["networks"].items().iter().filter(|it| it["mode"] != "host");
    let network = |network: &Value| {
        let name = network["name"].as_str().unwrap_or(BRIDGE_NETWORK);
        let mut port_mappings = Vec::new();
        for port in &rendering.ports {
            let names = &port.endpoint.networks;
            let Some(host) =
                port.host.filter(|_| names.is_empty() || names.iter().any(|it| it == name))
            else {
                continue;
            };
            port_mappings.extend(port.endpoint.protocols.iter().map(|protocol| {
                network_info::PortMapping {
                    host_port: host.into(),
                    container_port: port.container.into(),
                    protocol: Some(protocol.clone()),
                }
            }));
        }
        let (name, labels) = (Some(name.to_owned()), labels(&network["labels"]));
        v1::NetworkInfo { name, labels, port_mappings, ..v1::NetworkInfo::default() }
    };
    networks.map(network).collect()
}

/// Moves the port mappings out of `networks`, because a DOCKER container has them in its `DockerInfo`.
fn docker_info(
    rendering: &Rendering<'_>,
    docker: &Value,
    networks: &mut Vec<v1::NetworkInfo>,
) -> DockerInfo {
    let mappings = networks.iter_mut().flat_map(|it| std::mem::take(&mut it.port_mappings));
    let mapping = |it: network_info::PortMapping| docker_info::PortMapping {
        host_port: it.host_port,
        container_port: it.container_port,
        protocol: it.protocol,
    };
    let port_mappings = mappings.map(mapping).collect();
    let network = match rendering.shape.document["networks"][0]["mode"].text() {
        "container" => docker_info::Network::User,
        "container/bridge" => {
            networks.clear();
            docker_info::Network::Bridge
        }
        _ => docker_info::Network::Host,
    };
    DockerInfo {
        image: docker["image"].text().to_owned(),
        network: Some(network as i32),
        port_mappings,
        privileged: docker["privileged"].as_bool(),
        parameters: docker["parameters"]
            .items()
            .iter()
            .map(|it| parameter(it["key"].text(), &it["value"]))
            .collect(),
        force_pull_image: docker["forcePullImage"].as_bool(),
        ..DockerInfo::default()
    }
}

fn parameter(key: &str, value: &Value) -> v1::Parameter {
    v1::Parameter { key: key.to_owned(), value: value.text().to_owned() }
}

/// Renders a mount. A persistent volume has none: it is one of the task's resources.
fn volume(rendering: &Rendering<'_>, volume: &Value) -> Option<v1::Volume> {
    let mut source = volume::Source::default();
    if let Some(entry) = volume.get("secret") {
        source.set_type(source::Type::Secret);
        source.secret = Some(rendering.secret(entry));
    } else if let Some(path) = volume["parentPath"].as_str() {
        source.set_type(source::Type::SandboxPath);
        let r#type = Some(source::sandbox_path::Type::Parent as i32);
        source.sandbox_path = Some(source::SandboxPath { r#type, path: path.to_owned() });
    } else if let Some(external) = volume.get("external") {
        let options = external["options"].entries().filter(|(key, _)| *key != "dvdi/driver");
        let mut options: Vec<_> =
            options.map(|(key, it)| parameter(key.trim_start_matches("dvdi/"), it)).collect();
        options.extend(external.get("size").map(|it| parameter("size", &it.to_string().into())));
        source.set_type(source::Type::DockerVolume);
        source.docker_volume = Some(source::DockerVolume {
            driver: external["options"]["dvdi/driver"].as_str().map(str::to_owned),
            name: external["name"].text().to_owned(),
            driver_options: (!options.is_empty()).then_some(v1::Parameters { parameter: options }),
        });
    } else if volume["hostPath"].is_null() {
        return None;
    }
    Some(v1::Volume {
        mode: if volume["mode"] == "RW" { volume::Mode::Rw } else { volume::Mode::Ro } as i32,
        container_path: volume["containerPath"].text().to_owned(),
        host_path: volume["hostPath"].as_str().map(str::to_owned),
        source: source.r#type.is_some().then_some(source),
        image: None,
    })
}

fn linux_info(linux: &Value) -> Option<v1::LinuxInfo> {
    let seccomp = |it: &Value| v1::SeccompInfo {
        profile_name: it["profileName"].as_str().map(str::to_owned),
        unconfined: it["unconfined"].as_bool(),
    };
    (!linux.is_null()).then(|| v1::LinuxInfo {
        seccomp: linux.get("seccomp").map(seccomp),
        ipc_mode: linux_info::IpcMode::from_str_name(linux["ipcInfo"]["mode"].text())
            .map(|it| it as i32),
        shm_size: linux["ipcInfo"]["shmSize"].as_u64().map(|it| it as u32),
        ..v1::LinuxInfo::default()
    })
}
