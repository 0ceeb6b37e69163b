//! Finds the paths of the agent in which a template keeps data, and checks whether Compose can express it.

use super::{Backing, Command, MountSource, Template, VolumeKind};

/// The paths that every agent has, and that hold no data of a service.
const SYSTEM_PATHS: [&str; 9] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/lib/modules",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/ssl",
];

/// Where udisks mounts disks.
const MEDIA_PATHS: [&str; 2] = ["/run/media", "/var/run/media"];

/// The label of a job of `compose run`. Its value is the last segment of the id of the service that the job is a copy of.
pub const COPY_OF_LABEL: &str = "mesolith.copy-of";

/// Returns whether every agent has a path, and no service keeps data in it.
pub fn is_system_path(path: &str) -> bool {
    is_below(&SYSTEM_PATHS, path) && !is_below(&MEDIA_PATHS, path)
}

fn is_below(directories: &[&str], path: &str) -> bool {
    let mut rests = directories.iter().filter_map(|it| path.strip_prefix(it));
    rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Template {
    /// Returns whether it has what every translated Compose service has. Other templates can have that too.
    pub fn fits_compose(&self) -> bool {
        let [container] = &self.containers[..] else { return false };
        container.is_docker()
            && matches!(container.command, Command::Entrypoint(_))
            && container.kill_grace_period.is_some()
            && container.limits.is_some()
            && container.user.is_none()
            && container.health_checks.len() <= 1
    }

    /// Iterates over the paths of the agent in which it can keep data.
    pub fn written_host_paths(&self) -> impl Iterator<Item = &str> {
        self.written_storage().filter_map(|backing| match backing {
            Backing::HostPath(path) if !is_system_path(path) => Some(path),
            _ => None,
        })
    }

    /// Iterates over those that no volume of the kind [`VolumeKind::HostPath`] stands for.
    pub fn unsaved_host_paths(&self) -> impl Iterator<Item = &str> {
        self.written_host_paths().filter(|path| {
            !self.group_volumes().any(|it| {
                it.kind == Some(VolumeKind::HostPath) && it.origin.as_deref() == Some(*path)
            })
        })
    }

    /// Returns whether it mounts an anchor, which keeps its instances on the agents of their host paths.
    pub fn has_anchor(&self) -> bool {
        self.group_volumes().any(|volume| volume.kind() == VolumeKind::Anchor)
            || self.volumes.iter().any(|it| VolumeKind::anchors_instance(&it.name, it.size as f64))
    }

    /// Returns whether a host mount, as Compose writes it, has such a path, and no volume keeps it on that agent. The
    /// result of applying stored events depends on this, so it does not cover other spellings.
    pub fn has_unanchored_host_paths(&self) -> bool {
        let mounts = self.containers.iter().flat_map(|container| &container.mounts);
        mounts.filter(|mount| !mount.read_only).any(|mount| {
            matches!(&mount.source, MountSource::Host(path) if path.starts_with('/') && !is_below(&SYSTEM_PATHS, path))
        })
            && self.volumes.is_empty()
            && !self.has_group_volumes()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_disk_below_run_can_have_data() {
        let paths = ["/run/docker.sock", "/run/media/ann/disk", "/run/mediator", "/srv"];
        assert_eq!(paths.map(super::is_system_path), [true, false, true, false]);
    }
}
