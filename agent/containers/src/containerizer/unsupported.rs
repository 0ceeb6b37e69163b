//! Rejects containers that request features this agent does not support.

use agent_config::isolation::IsolatorKind;
use agent_model::launch::IsolateError;
use container_model::Seccomp;
use protocol::v1;

use crate::container::Container;
use crate::container::settings::{Source, Volume};
use crate::isolators::registry::Isolation;
use crate::isolators::volume::reject_fetches_into;

/// Rejects settings that no enabled isolator enforces. They are never ignored.
pub(crate) fn reject_unsupported(
    container: &Container,
    isolation: &Isolation,
) -> Result<(), IsolateError> {
    if container.networks().is_some() && !isolation.has(IsolatorKind::Network) {
        let why = "named networks require the isolator network/cni".to_owned();
        return Err(IsolateError::Refused(why));
    }
    let mut read_only = container.volumes().filter(|volume| volume.mode == v1::volume::Mode::Ro);
    read_only.try_for_each(|volume| reject_fetches_into(container, volume))?;
    let settings = &container.settings;
    let has_own = container.parent_sandbox().is_some() && !container.shares_cgroups();
    let is_own_ipc = settings.requires_own_ipc || settings.mounts.shm_bytes.is_some();
    let wants_capabilities = settings.capabilities.are_requested();
    let wants_profile = matches!(settings.security.seccomp, Some(Seccomp::Profile(_)));
    let is_known = |volume: &Volume| match volume.source {
        Source::Named(_) => container.docker_volumes.iter().any(|(it, _)| it == volume),
        Source::Unsupported => false,
        _ => true,
    };
    // `docker/runtime` provides these for DOCKER containers and confined ones.
    let is_docker = (container.is_docker() || container.is_confined()) && container.image.is_some();
    let lacks = |kind| !isolation.has(kind) && !is_docker;
    let unsupported = [
        (
            settings.requires_own_pids && lacks(IsolatorKind::OwnPids),
            "PID namespaces (namespaces/pid is disabled)",
        ),
        (is_own_ipc && lacks(IsolatorKind::OwnIpc), "IPC namespaces (namespaces/ipc is disabled)"),
        (
            has_own && !isolation.enforces_limits(),
            "per-task cgroups (cgroups/cpu or cgroups/mem is disabled)",
        ),
        (
            !container.inherited_settings().flat_map(|own| &own.volumes).all(is_known),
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
    let found =
        unsupported.into_iter().find_map(|(is_requested, what)| is_requested.then_some(what));
    match found.or(settings.unsupported) {
        Some(what) => Err(IsolateError::Refused(format!("this agent does not support {what}"))),
        None => Ok(()),
    }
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
            Container { parent: Some(parent), ..Container::default() }.with_info(info)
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
        let mut container = Container { parent, ..Container::default() };
        container.read_settings(None).expect("valid settings");
        assert!(!is_accepted(container, true), "of no known kind");
    }
}
