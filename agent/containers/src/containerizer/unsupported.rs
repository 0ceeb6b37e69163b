//! Rejects containers that request features this agent does not support.

use agent_config::isolation::IsolatorKind;
use agent_model::launch::IsolateError;
use protocol::v1;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::linux_info::IpcMode;

use crate::container::Container;
use crate::isolators::docker;
use crate::isolators::linux::capabilities;
use crate::isolators::registry::Isolation;
use crate::isolators::volume::{host_path, image, reject_fetches_into, sandbox_path, secret};

/// Rejects settings that no enabled isolator enforces. They are never ignored.
pub(crate) fn reject_unsupported(
    container: &Container,
    isolation: &Isolation,
) -> Result<(), IsolateError> {
    if container.networks().is_some() && !isolation.has(IsolatorKind::Network) {
        let why = "named networks require the isolator network/cni".to_owned();
        return Err(IsolateError::Refused(why));
    }
    let mut read_only = container.volumes().filter(|volume| volume.mode() == v1::volume::Mode::Ro);
    read_only.try_for_each(|volume| reject_fetches_into(container, volume))?;
    let info = &container.info.clone().unwrap_or_default();
    let has_own = container.parent_sandbox().is_some() && !container.shares_cgroups();
    let linux = info.linux_info.clone().unwrap_or_default();
    let is_own_ipc = linux.ipc_mode() == IpcMode::Private || linux.shm_size.is_some();
    let wants_capabilities = capabilities::are_requested(&linux);
    let wants_profile = linux.seccomp.as_ref().is_some_and(|seccomp| !seccomp.unconfined());
    let is_known = |volume| {
        sandbox_path::named_by(volume).is_some()
            || host_path::named_by(volume).is_some()
            || secret::held_by(volume).is_some()
            || image::named_by(volume).is_some()
            || docker::volume::named_by(volume).is_some()
                && container.docker_volumes.iter().any(|(it, _)| it == volume)
    };
    // `docker/runtime` provides these for DOCKER containers and confined ones.
    let is_docker = (container.is_docker() || container.is_confined()) && container.image.is_some();
    let lacks = |kind| !isolation.has(kind) && !is_docker;
    let unsupported = [
        (
            linux.share_pid_namespace == Some(false) && lacks(IsolatorKind::OwnPids),
            "PID namespaces (namespaces/pid is disabled)",
        ),
        (is_own_ipc && lacks(IsolatorKind::OwnIpc), "IPC namespaces (namespaces/ipc is disabled)"),
        (
            has_own && !isolation.enforces_limits(),
            "per-task cgroups (cgroups/cpu or cgroups/mem is disabled)",
        ),
        (
            !container.infos().flat_map(|info| &info.volumes).all(is_known),
            "volumes other than host paths, sandbox paths, images and secrets",
        ),
        (
            wants_capabilities && !isolation.has(IsolatorKind::Capabilities),
            "per-container capabilities (linux/capabilities is disabled)",
        ),
        (
            wants_profile && lacks(IsolatorKind::Seccomp),
            "seccomp profiles (linux/seccomp is disabled)",
        ),
    ];
    match unsupported
        .into_iter()
        .chain(unsupported_image_settings(info))
        .find(|(is_requested, _)| *is_requested)
    {
        Some((_, what)) => {
            Err(IsolateError::Refused(format!("this agent does not support {what}")))
        }
        None => Ok(()),
    }
}

/// Lists the unsupported image and Docker settings, each with whether it is requested.
fn unsupported_image_settings(info: &v1::ContainerInfo) -> [(bool, &'static str); 7] {
    let docker = info.docker.clone().unwrap_or_default();
    let has_network = info.network_infos.iter().any(|network| network.name.is_some());
    let image = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref());
    let is_appc = image.is_some_and(|image| image.r#type() != v1::image::Type::Docker);
    let is_mesos = info.r#type() != v1::container_info::Type::Docker;
    let is_nameless = image.is_some_and(|image| image.docker.is_none());
    [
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
        (
            is_mesos && !docker.parameters.is_empty(),
            "Docker parameters in containers that are not of type DOCKER",
        ),
    ]
}

#[cfg(test)]
mod tests {
    use agent_model::launch::ParentExecutor;
    use protocol::v1::container_info::Type::{Docker, Mesos};

    use super::*;

    #[test]
    fn unenforceable_settings_are_rejected() {
        let of = |kind: v1::container_info::Type, shares: Option<bool>| {
            let linux = v1::LinuxInfo { share_cgroups: shares, ..Default::default() };
            let linux_info = shares.is_some().then_some(linux);
            let info = v1::ContainerInfo { r#type: kind.into(), linux_info, ..Default::default() };
            let parent =
                ParentExecutor { task_id: Some("t".to_owned()), ..ParentExecutor::default() };
            Container { info: Some(info), parent: Some(parent), ..Container::default() }
        };
        let is_accepted = |container, enforces_limits| {
            let optional = if enforces_limits {
                vec![IsolatorKind::Cpu, IsolatorKind::Memory]
            } else {
                Vec::new()
            };
            let isolation = Isolation { optional, ..Isolation::default() };
            reject_unsupported(&container, &isolation).is_ok()
        };
        assert!(is_accepted(of(Docker, None), true));
        assert!(is_accepted(of(Mesos, None), false) && is_accepted(of(Mesos, Some(true)), false));
        assert!(is_accepted(of(Mesos, Some(false)), true));
        assert!(!is_accepted(of(Mesos, Some(false)), false), "no isolator enforces its limits");
        assert!(is_accepted(Container::default(), false));
        let info = v1::ContainerInfo { volumes: vec![v1::Volume::default()], ..Default::default() };
        let parent = Some(ParentExecutor { info: Some(info), ..ParentExecutor::default() });
        assert!(
            !is_accepted(Container { parent, ..Container::default() }, true),
            "of no known kind"
        );
    }
}
