//! The permissions that a definition needs of an agent, and the flags that grant them.

use container_model::CAPABILITIES;
use statemachine::agent::Agent;
use task_preparation::{Permission, Policy};

use super::site::Site;
use super::spread::is_eligible;
use crate::host::View;
use crate::model::Spec;
use crate::template::Container;

/// `CAP_SYS_ADMIN`, which stands for `ALL`: that adds only the capabilities which the agent holds.
const SYS_ADMIN: u64 = 1 << 21;

/// Returns what an agent reported when it registered.
pub(crate) fn policy(agent: &Agent) -> Policy {
    Policy(agent.description.capabilities.0)
}

/// Lists the permissions that a definition needs.
pub(super) fn needed(spec: &Spec) -> Vec<Permission> {
    let mut needed: Vec<_> = spec.template.containers.iter().flat_map(of_container).collect();
    needed.extend(spec.is_confined.then_some(Permission::Confinement));
    let is_resolved = spec.template.secrets().any(|name| !spec.secrets.contains_key(name));
    needed.extend(is_resolved.then_some(Permission::SecretResolver));
    needed
}

fn of_container(container: &Container) -> Vec<Permission> {
    if container.image.is_none() {
        return Vec::new();
    }
    let options = container.options();
    let (security, user) = (&options.security, container.user.as_deref().unwrap_or_default());
    let all = [
        (Permission::Images, true),
        (Permission::Privileged, security.is_privileged),
        (Permission::HostPid, security.shares_pids),
        // The parent of another container can be the executor of its pod.
        (Permission::HostIpc, security.shares_ipc && container.is_docker()),
        (
            Permission::RootParameters,
            !matches!(user, "" | "root") && options.root_parameter().is_some(),
        ),
    ];
    let added = match security.cap_add {
        _ if security.is_privileged => 0,
        u64::MAX => SYS_ADMIN & !security.cap_drop,
        added => added,
    };
    let added = (0..64).filter(|number| added & (1 << number) != 0).map(Permission::Capability);
    let needed =
        all.into_iter().filter_map(|(permission, is_needed)| is_needed.then_some(permission));
    needed.chain(added).collect()
}

/// Describes an agent that denies a permission.
pub(super) fn denial(permission: Permission) -> String {
    let (subject, remedy) = match permission {
        Permission::Images => ("images", "root, and filesystem/linux in --isolation"),
        Permission::Confinement => {
            ("a namespace's containers", "seccomp; see --seccomp-profile-name")
        }
        Permission::Privileged => ("privileged containers", "--docker-allow-privileged"),
        Permission::HostPid => (
            "the host's PID namespace",
            "--docker-allow-privileged, without --disallow-sharing-agent-pid-namespace",
        ),
        Permission::HostIpc => {
            ("the host's IPC namespace", "to run without --disallow-sharing-agent-ipc-namespace")
        }
        Permission::RootParameters => (
            "a non-root task to set sysctls, users, devices or capabilities",
            "--docker-user=image",
        ),
        Permission::SecretResolver => {
            ("secrets that the masters do not store", "--secret-resolver")
        }
        Permission::Capability(number) => (
            CAPABILITIES.get(usize::from(number)).copied().unwrap_or_default(),
            "that capability, and --docker-allow-privileged or --bounding-capabilities",
        ),
    };
    format!("not allowing {subject}, for which an agent needs {remedy}")
}

/// Explains why a definition cannot start, if every agent that its constraints and volumes leave denies it a permission.
pub fn prohibition(view: View<'_>, spec: &Spec, site: Option<&Site>) -> Option<String> {
    let (needed, mut example) = (needed(spec), None);
    for agent in view.cluster.agents.values() {
        if site.is_none_or(|site| site.objection(agent.id).is_none())
            && is_eligible(view, &spec.needs.constraints, agent)
        {
            let denied = needed.iter().find(|permission| !policy(agent).allows(**permission))?;
            example.get_or_insert((&agent.description.hostname, *denied));
        }
    }
    example
        .map(|(host, denied)| format!("no eligible agent allows it: {host} is {}", denial(denied)))
}

/// Explains why one agent cannot run a confined definition.
pub fn denial_on(agent: &Agent, spec: &Spec) -> Option<String> {
    let host = &agent.description.hostname;
    if !agent.description.capabilities.has(task_preparation::replica::CAPABILITY) {
        return Some(format!("{host} cannot confine containers; use the offer of another agent"));
    }
    let denied = needed(spec).into_iter().find(|permission| !policy(agent).allows(*permission))?;
    Some(format!("{host} is {}", denial(denied)))
}
