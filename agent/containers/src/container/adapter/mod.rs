//! Converts Mesos's `ContainerInfo`, with its `docker run` parameters, into [`Settings`]. The isolators never read the
//! message, so the spelling of a setting makes no difference to them.

pub(crate) mod linux;
mod network;
#[cfg(test)]
mod tests;
mod volumes;

use agent_model::allocation::scalar;
use agent_shim::container::spec::WindowSize;
use container_model::{Error, Parameter, Setting};
use protocol::v1;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::container_info::{DockerInfo, Type};
use task_preparation::replica::hostname;

use super::Container;
use super::docker::parameter_error;
use super::settings::{ImageSource, Settings};

const DEFAULT_WINDOW_SIZE: WindowSize = WindowSize { rows: 24, columns: 80 };

impl Container {
    /// Derives its settings, and those of its default executor, from their `ContainerInfo`. `ignored` lists the Docker
    /// parameters to leave out. It is `None` on an agent that cannot run images, which applies no `DockerInfo`.
    pub(crate) fn read_settings(&mut self, ignored: Option<&[String]>) -> Result<(), String> {
        let absent = v1::ContainerInfo { r#type: Type::Mesos.into(), ..Default::default() };
        let info = self.info.as_ref().unwrap_or(&absent);
        let mut settings = read(info);
        settings.is_confined |= self.message.is_confined;
        let given = info.docker.iter().flat_map(|docker| &docker.parameters);
        let parameters: Vec<_> = given
            .filter(|given| ignored.is_none_or(|ignored| !ignored.contains(&given.key)))
            .map(|given| Parameter::new(&given.key, &given.value))
            .collect();
        linux::read_privileges(info, &mut settings)?;
        match info.docker.as_ref().filter(|_| ignored.is_some()) {
            Some(docker) if settings.is_docker => {
                self.apply_docker((info, docker), &parameters, &mut settings)?;
            }
            Some(docker) => network::add_to_mesos(&mut settings.networks, docker),
            None => {}
        }
        linux::check_seccomp(info, &settings)?;
        settings.unsupported = unsupported(info, &settings, !parameters.is_empty());
        settings.volumes.extend(volumes::persistent(&self.share.resources));
        // A command has one list of variables, in which the last of a name wins.
        for (name, value) in settings.process.variables.iter().cloned() {
            let variable =
                v1::environment::Variable { name, value: Some(value), ..Default::default() };
            self.command.environment.get_or_insert_default().variables.push(variable);
        }
        self.settings = settings;
        self.executor_settings = self.parent.as_ref().map(|parent| {
            // An executor has no process, so only what its tasks inherit applies.
            read(parent.info.as_ref().unwrap_or(&absent))
        });
        Ok(())
    }

    /// Applies the `DockerInfo` of a DOCKER container. Its parameters override all other fields.
    fn apply_docker(
        &self,
        (info, docker): (&v1::ContainerInfo, &DockerInfo),
        parameters: &[Parameter],
        settings: &mut Settings,
    ) -> Result<(), String> {
        const REMEDY: &str = "; remove it, or add it to the agent's --docker-ignore-parameters";
        settings.options.security.is_privileged = docker.privileged();
        if let Some((index, error)) = settings.options.apply(parameters).first() {
            let remedy = if matches!(error, Error::Unsupported(_)) { REMEDY } else { "" };
            return Err(parameter_error(
                parameters[*index].spelling().0,
                format!("{error}{remedy}"),
            ));
        }
        if let Some(gpus) =
            parameters.iter().find(|it| it.setting() == Some(&Setting::RequiresGpus))
            && scalar(&self.share.resources, "gpus") <= 0.0
        {
            let why = "requires the 'gpus' resource, from an agent with the isolator gpu/nvidia";
            return Err(parameter_error(gpus.spelling().0, why));
        }
        network::apply(settings, docker, &self.share)?;
        volumes::apply(settings, &info.volumes, docker.volume_driver());
        let Settings { options, image, terminal, networks, .. } = settings;
        if let Some((image, is_forced)) = image.as_mut().zip(options.force_pull) {
            image.may_be_cached = !is_forced;
        }
        if let Some(has_tty) = options.process.has_tty {
            *terminal = has_tty.then_some(DEFAULT_WINDOW_SIZE);
        }
        if options.network.hostname.as_ref().is_none_or(String::is_empty) && !networks.is_empty() {
            let kept = self.message.replica.as_ref().map(|it| hostname(it.status.container));
            let of_id = || self.id.chars().filter(char::is_ascii_alphanumeric).take(12).collect();
            options.network.hostname = Some(kept.unwrap_or_else(of_id));
        }
        Ok(())
    }
}

/// Converts the fields that cannot be invalid, and that do not depend on Docker's parameters.
pub(super) fn read(info: &v1::ContainerInfo) -> Settings {
    let is_docker = info.r#type() == Type::Docker;
    let of_mesos = info.mesos.as_ref().and_then(|mesos| image(mesos.image.as_ref()?));
    let image = match info.docker.as_ref().filter(|_| is_docker) {
        // A `DockerInfo` has no field for a login.
        Some(docker) => Some(ImageSource {
            name: docker.image.clone(),
            may_be_cached: !docker.force_pull_image(),
            login: of_mesos.and_then(|image| image.login),
        }),
        None => of_mesos,
    };
    let mut settings = Settings {
        is_docker,
        is_confined: task_launch::mesos::is_confined(info),
        image,
        volumes: info.volumes.iter().map(volumes::read).collect(),
        networks: info.network_infos.iter().filter(|it| it.name.is_some()).cloned().collect(),
        terminal: terminal(Some(info)),
        ..Settings::default()
    };
    settings.options.network.hostname.clone_from(&info.hostname);
    if let Some(linux) = &info.linux_info {
        linux::read_namespaces(linux, &mut settings);
    }
    settings
}

/// Returns `None` unless the image is a Docker image.
fn image(image: &v1::Image) -> Option<ImageSource> {
    let docker = image.docker.as_ref()?;
    let (name, login) = (docker.name.clone(), docker.config.clone());
    Some(ImageSource { name, may_be_cached: image.cached(), login })
}

/// Returns the size of the requested terminal, if any.
pub(crate) fn terminal(info: Option<&v1::ContainerInfo>) -> Option<WindowSize> {
    let size = info?.tty_info.as_ref()?.window_size;
    let clamp = |number| u16::try_from(number).unwrap_or(u16::MAX);
    Some(size.map_or(DEFAULT_WINDOW_SIZE, |size| WindowSize {
        rows: clamp(size.rows),
        columns: clamp(size.columns),
    }))
}

/// Returns the first image or Docker setting that [`Settings`] cannot express.
fn unsupported(
    info: &v1::ContainerInfo,
    settings: &Settings,
    has_parameters: bool,
) -> Option<&'static str> {
    let docker = info.docker.clone().unwrap_or_default();
    let (has_network, is_mesos) = (!settings.networks.is_empty(), !settings.is_docker);
    let image = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref());
    let is_appc = image.is_some_and(|image| image.r#type() != v1::image::Type::Docker);
    let is_nameless = image.is_some_and(|image| image.docker.is_none());
    let all = [
        (is_appc, "images of type APPC"),
        (is_nameless, "images without a name ('docker.name')"),
        (
            docker.network() == Network::User && !has_network,
            "Docker network mode USER without a network name in 'network_infos'",
        ),
        (!docker.port_mappings.is_empty() && !has_network, "port mappings on the host network"),
        (is_mesos && !docker.volume_driver().is_empty(), "'volume_driver' in MESOS containers"),
        (
            is_mesos && docker.privileged(),
            "privileged MESOS containers; request capabilities instead",
        ),
        (is_mesos && has_parameters, "Docker parameters in containers that are not of type DOCKER"),
    ];
    all.into_iter().find_map(|(is_requested, what)| is_requested.then_some(what))
}
