//! The harmless forms of a member's Docker parameters, mounts and limits.

use container_model::{Parameter, Reach, Setting, Ulimit, is_public_file};
use scheduler_core::template::{Container, Limit, MountSource, Template};

/// The memory that a member's container may lock, unless a memory limit bounds that.
pub const LOCKED_BYTES_MAX: i64 = 64 << 20;

/// Returns what a parameter can affect in a container.
pub(crate) fn reach(container: &Container, parameter: &Parameter) -> Reach {
    match locked_memory(parameter) {
        Some(limit) if has_memory_limit(container) || capped(limit) == *limit => Reach::Conceded,
        _ => parameter.reach(),
    }
}

fn locked_memory(parameter: &Parameter) -> Option<&Ulimit> {
    match parameter.setting()? {
        Setting::Ulimit(limit) if limit.name == "memlock" => Some(limit),
        _ => None,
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
        for parameter in container.image.iter_mut().flat_map(|image| &mut image.parameters) {
            if let Some(limit) = locked_memory(parameter).filter(|limit| capped(limit) != **limit) {
                let value = capped(limit).to_string();
                parameter.set_value(value);
            }
        }
    }
}
