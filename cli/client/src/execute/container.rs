//! Flags that describe the task's container.

use clap::{Args, ValueEnum};
use protocol::v1::container_info::{DockerInfo, MesosInfo, Type, docker_info::Network};
use protocol::v1::{
    CapabilityInfo, ContainerInfo, Image, NetworkInfo, RLimitInfo, TtyInfo, Volume, image,
};

use super::input;

/// Refinements of `--container`, under the names that `mesos-execute` uses.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Container")]
pub(super) struct ContainerFlags {
    /// `ContainerInfo`: image, volumes, networks, TTY
    #[arg(long, value_name = "JSON", value_parser = input::message::<ContainerInfo>)]
    container: Option<Box<ContainerInfo>>,

    /// Image to run; without a command, its entrypoint is used
    #[arg(long, value_name = "IMAGE")]
    docker_image: Option<String>,

    #[arg(long, hide = true)]
    appc_image: Option<String>,

    /// Container type [default: mesos]
    #[arg(long, conflicts_with = "container")]
    containerizer: Option<Containerizer>,

    /// Networks to join
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    networks: Vec<String>,

    /// Array of `Volume` messages
    #[arg(long, value_name = "JSON", value_parser = volumes)]
    volumes: Option<Box<[Volume]>>,

    /// `CapabilityInfo` with the capabilities that the task has
    #[arg(long, value_name = "JSON", value_parser = input::message::<CapabilityInfo>)]
    effective_capabilities: Option<Box<CapabilityInfo>>,

    /// `CapabilityInfo` with the capabilities that the task can acquire
    #[arg(long, value_name = "JSON", value_parser = input::message::<CapabilityInfo>)]
    bounding_capabilities: Option<Box<CapabilityInfo>>,

    /// `RLimitInfo` with the task's resource limits
    #[arg(long, value_name = "JSON", value_parser = input::message::<RLimitInfo>)]
    rlimits: Option<Box<RLimitInfo>>,

    /// Allocate a terminal, for `mesolith task attach`
    #[arg(long)]
    tty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Containerizer {
    Mesos,
    Docker,
}

impl ContainerFlags {
    /// Returns the container, or `None` if no flag describes one.
    pub(super) fn info(&self) -> Result<Option<ContainerInfo>, String> {
        if self.appc_image.is_some() {
            return Err("APPC images are not supported; use --docker-image".into());
        }
        let plain = ContainerInfo { r#type: Type::Mesos.into(), ..ContainerInfo::default() };
        let mut info = self.container.as_deref().unwrap_or(&plain).clone();
        if self.containerizer == Some(Containerizer::Docker) {
            info.set_type(Type::Docker);
        }
        match (self.docker_image.clone(), info.r#type()) {
            (Some(name), Type::Docker) => {
                info.docker.get_or_insert_with(DockerInfo::default).image = name;
            }
            (Some(name), Type::Mesos) => {
                let docker = Some(image::Docker { name, ..image::Docker::default() });
                let image =
                    Image { r#type: image::Type::Docker.into(), docker, ..Image::default() };
                info.mesos = Some(MesosInfo { image: Some(image) });
            }
            (None, _) => {}
        }
        for name in &self.networks {
            info.network_infos
                .push(NetworkInfo { name: Some(name.clone()), ..NetworkInfo::default() });
            if let Some(docker) = &mut info.docker {
                docker.set_network(Network::User);
            }
        }
        info.volumes.extend_from_slice(self.volumes.as_deref().unwrap_or_default());
        if let Some(set) = self.effective_capabilities.clone() {
            info.linux_info.get_or_insert_default().effective_capabilities = Some(*set);
        }
        if let Some(set) = self.bounding_capabilities.clone() {
            info.linux_info.get_or_insert_default().bounding_capabilities = Some(*set);
        }
        info.rlimit_info = self.rlimits.as_deref().cloned().or(info.rlimit_info);
        info.tty_info = info.tty_info.or(self.tty.then(TtyInfo::default));
        Ok((self.container.is_some() || info != plain).then_some(info))
    }
}

/// Rejects a container whose image would be ignored or is missing.
pub(super) fn validate(info: &ContainerInfo) -> Result<(), String> {
    match (info.r#type(), &info.docker) {
        (Type::Mesos, Some(_)) => Err(
            "a MESOS container ignores 'docker': use type DOCKER, 'mesos.image' or --docker-image"
                .into(),
        ),
        (Type::Docker, None) => {
            Err("a DOCKER container requires 'docker.image' or --docker-image".into())
        }
        _ => Ok(()),
    }
}

fn volumes(text: &str) -> Result<Box<[Volume]>, String> {
    input::value(text)?
        .as_array()
        .ok_or("expected a JSON array")?
        .iter()
        .map(input::convert)
        .collect()
}
