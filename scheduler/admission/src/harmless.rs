//! The Docker parameters that reach nothing outside a container, and the harmless forms of a member's mounts and limits.

use docker_options::{
    Flag, LogDriver, Namespace, Options, Ulimit, capability_names, is_public_file,
};
use scheduler_core::template::{Container, Limit, MountSource, Parameter, Template};

/// The memory that a member's container may lock, unless a memory limit bounds that.
pub const LOCKED_BYTES_MAX: i64 = 64 << 20;
/// Docker's default capabilities, apart from `NET_RAW` and `MKNOD`.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE \
    SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// The resource limits that give no advantage over other containers.
const ULIMITS: &str = "core fsize nofile nproc stack";
/// The resource limits that a container can only lower.
const UNLIMITED: &str = "as cpu data locks rss rttime";

fn is_listed(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// Returns whether every release allows a parameter.
pub(crate) fn is_harmless(Parameter { key, value }: &Parameter) -> bool {
    let Some(flag) = Flag::parse(key) else { return false };
    let Ok(Options { process, security, sysctls, logging, .. }) = Options::of(flag, value) else {
        return flag.is_local();
    };
    match flag {
        // Without a value, a variable would come from the agent's environment.
        Flag::Env => !process.variables.is_empty(),
        // Without a source, the volume is anonymous.
        Flag::Volume => !value.contains(':'),
        Flag::CapAdd => {
            capability_names(security.cap_add).all(|name| is_listed(CAPABILITIES, name))
        }
        Flag::Ulimit => process.ulimits.iter().all(|limit| is_listed(ULIMITS, &limit.name)),
        Flag::Sysctl => sysctls.iter().all(|sysctl| sysctl.namespace == Namespace::Network),
        Flag::SecurityOpt => {
            value.trim_end_matches("true").trim_end_matches([':', '=']) == "no-new-privileges"
        }
        Flag::LogDriver => matches!(logging.driver, LogDriver::Sandbox | LogDriver::None),
        Flag::LogOpt => logging.option("max-size").or(logging.option("max-file")).is_some(),
        _ => flag.is_local(),
    }
}

/// Returns whether a parameter is harmless, although release 0.4.0 does not confine a container that has it.
pub(crate) fn is_conceded(container: &Container, Parameter { key, value }: &Parameter) -> bool {
    let Some(flag) = Flag::parse(key) else { return false };
    let Ok(Options { process, security, .. }) = Options::of(flag, value) else { return false };
    match flag {
        Flag::Ulimit => process.ulimits.iter().all(|limit| {
            is_listed(UNLIMITED, &limit.name)
                || limit.name == "memlock"
                    && (has_memory_limit(container) || capped(limit) == *limit)
        }),
        // The agent applies neither SELinux nor AppArmor.
        Flag::SecurityOpt => security.seccomp.is_none() && !value.starts_with("no-new-privileges"),
        Flag::Ipc => !security.shares_ipc,
        Flag::CpuPeriod | Flag::CpuQuota | Flag::DnsOpt => true,
        _ => false,
    }
}

fn has_memory_limit(container: &Container) -> bool {
    container.limits.is_none_or(|limits| limits.mem != Some(Limit::Unlimited))
}

fn capped(limit: &Ulimit) -> Ulimit {
    let cap = |bytes: i64| if bytes < 0 { LOCKED_BYTES_MAX } else { bytes.min(LOCKED_BYTES_MAX) };
    Ulimit { name: limit.name.clone(), soft: cap(limit.soft), hard: cap(limit.hard) }
}

/// Mounts the public files of the host read-only, and caps `memlock` where no memory limit does.
pub(crate) fn restrict(template: &mut Template) {
    for container in &mut template.containers {
        for mount in &mut container.mounts {
            mount.read_only |=
                matches!(&mount.source, MountSource::Host(path) if is_public_file(path));
        }
        if has_memory_limit(container) {
            continue;
        }
        let parameters = container.image.iter_mut().flat_map(|image| &mut image.parameters);
        for parameter in
            parameters.filter(|parameter| Flag::parse(&parameter.key) == Some(Flag::Ulimit))
        {
            let limits = Options::of(Flag::Ulimit, &parameter.value)
                .into_iter()
                .flat_map(|options| options.process.ulimits);
            for limit in limits.filter(|limit| limit.name == "memlock" && capped(limit) != *limit) {
                parameter.value = capped(&limit).to_string();
            }
        }
    }
}
