//! The storage behind a container's paths, whether a mount of the template or a Docker parameter requests it.

use std::path::Path;

use container_model::{self as docker, Setting, VolumeSource};

use super::{Container, ExternalVolume, Mount, MountSource, Template};

const LOCAL_DRIVER: &str = "local";

/// A path in a container, and the storage behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MountPoint<'a> {
    pub path: &'a Path,
    pub backing: Backing<'a>,
    pub is_read_only: bool,
}

/// Where the files of a [`MountPoint`] are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backing<'a> {
    /// An absolute path of the agent.
    HostPath(&'a str),
    /// The Docker volume with this name.
    DockerVolume(&'a str, Medium),
    /// A Docker volume without a name, which belongs to the container.
    Anonymous,
    Tmpfs,
    /// Storage that the cluster provides: a persistent or group volume, the sandbox, a secret or uploaded files.
    Cluster(&'a Mount),
}

/// Where a Docker volume keeps its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// Each agent has its own directory.
    AgentDisk,
    Memory,
    /// A plugin or a file server.
    Remote,
}

impl Medium {
    fn of<'a>(driver: &str, options: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let mut options = options.peekable();
        if !["", LOCAL_DRIVER].contains(&driver) {
            Self::Remote
        } else if options.peek().is_none() {
            Self::AgentDisk
        } else if options.any(|option| option == ("type", "tmpfs")) {
            Self::Memory
        } else {
            Self::Remote
        }
    }
}

impl Template {
    /// Iterates over the mount points of all containers.
    pub fn mount_points(&self) -> impl Iterator<Item = MountPoint<'_>> {
        self.containers.iter().flat_map(Container::mount_points)
    }

    /// Iterates over the storage that its containers can write to.
    pub fn written_storage(&self) -> impl Iterator<Item = Backing<'_>> {
        self.mount_points().filter(|point| !point.is_read_only).map(|point| point.backing)
    }

    /// Returns whether its containers can write to a named Docker volume.
    pub fn writes_docker_volume(&self) -> bool {
        self.written_storage().any(|backing| matches!(backing, Backing::DockerVolume(..)))
    }
}

impl Container {
    /// Iterates over its mounts, and then over those of its Docker parameters.
    pub fn mount_points(&self) -> impl Iterator<Item = MountPoint<'_>> {
        let settings = self.parameters().iter().filter_map(docker::Parameter::setting);
        let default_driver = settings.clone().rev().find_map(|setting| match setting {
            Setting::VolumeDriver(driver) => Some(driver.as_str()),
            _ => None,
        });
        let of_parameters = settings.filter_map(move |setting| match setting {
            Setting::Mount { mount, .. } => Some(of_parameter(mount, default_driver)),
            _ => None,
        });
        self.mounts.iter().map(|mount| self.mount_point(mount)).chain(of_parameters)
    }

    fn mount_point<'a>(&self, mount: &'a Mount) -> MountPoint<'a> {
        let backing = match &mount.source {
            MountSource::Host(path) if path.starts_with('/') => Backing::HostPath(path),
            // As in Docker, an absolute name is a path of the host.
            MountSource::External(volume) if self.is_docker() && volume.name.starts_with('/') => {
                Backing::HostPath(&volume.name)
            }
            MountSource::External(ExternalVolume { name, driver, options, .. }) => {
                let options = options.iter().map(|(key, value)| (key.as_str(), value.as_str()));
                Backing::DockerVolume(name, Medium::of(driver, options))
            }
            _ => Backing::Cluster(mount),
        };
        MountPoint { path: Path::new(&mount.path), backing, is_read_only: mount.read_only }
    }
}

fn of_parameter<'a>(mount: &'a docker::Mount, default_driver: Option<&str>) -> MountPoint<'a> {
    let (path, backing, is_read_only) = match mount {
        docker::Mount::Anonymous(path) => (path.as_path(), Backing::Anonymous, false),
        docker::Mount::Tmpfs(path, _) => (path.as_path(), Backing::Tmpfs, false),
        docker::Mount::Volume(volume) => {
            let backing = match &volume.source {
                VolumeSource::Host(host) => Backing::HostPath(&host.path),
                VolumeSource::Named(named) => {
                    let driver = named.driver.as_deref().or(default_driver).unwrap_or(LOCAL_DRIVER);
                    Backing::DockerVolume(&named.name, Medium::of(driver, named.options()))
                }
            };
            (Path::new(&volume.target), backing, volume.is_read_only)
        }
    };
    MountPoint { path, backing, is_read_only }
}
