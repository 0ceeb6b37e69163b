//! Flags for DOCKER containers, volumes and container defaults.

use std::path::{Component, PathBuf};
use std::time::Duration;

use agent_shim::container::image_root::SANDBOX;
use clap::{Args, ValueEnum};
use protocol::v1::ContainerInfo;
use protocol::{duration_text, json};
use serde::{Serialize, Serializer};

use crate::listing::{self, choice, listed_as};

/// The operator's policy for DOCKER containers and volumes.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct DockerFlags {
    /// Allow DOCKER containers to request `privileged`, any device, any capability and the host's PID namespace
    #[arg(long, env = "MESOLITH_DOCKER_ALLOW_PRIVILEGED")]
    pub docker_allow_privileged: bool,

    /// User of a DOCKER container whose task user is not root. `image` bypasses the `run_tasks` ACL. Default: `task`
    #[arg(long, env = "MESOLITH_DOCKER_USER")]
    pub docker_user: Option<DockerUser>,

    /// Comma-separated Docker parameters to ignore instead of applying or rejecting them, such as `log-driver`
    #[arg(long, env = "MESOLITH_DOCKER_IGNORE_PARAMETERS", value_delimiter = ',')]
    pub docker_ignore_parameters: Vec<String>,

    /// Grace period of a DOCKER task, or of a service or job with an image, that has no kill policy. Default: 10secs for
    /// services and jobs, and 3secs for the tasks of frameworks
    #[arg(long, env = "MESOLITH_DOCKER_STOP_TIMEOUT", value_parser = duration_text::parse)]
    #[serde(serialize_with = "as_for_frameworks")]
    pub docker_stop_timeout: Option<Duration>,

    /// Directory of local named volumes, in the layout of `/var/lib/docker/volumes`. A relative path is in the work
    /// directory
    #[arg(long, env = "MESOLITH_DOCKER_VOLUME_DIR", default_value = "volumes/docker")]
    #[serde(serialize_with = "listing::path")]
    pub docker_volume_dir: PathBuf,

    /// Comma-separated directories with the sockets and specs of Docker volume plugins
    #[arg(
        long,
        env = "MESOLITH_DOCKER_PLUGIN_DIRS",
        value_delimiter = ',',
        default_value = "/run/docker/plugins,/etc/docker/plugins,/usr/lib/docker/plugins"
    )]
    #[serde(serialize_with = "listing::path")]
    pub docker_plugin_dirs: Vec<PathBuf>,

    /// Directory that records mounted plugin volumes. A relative path is in the work directory
    #[arg(long, env = "MESOLITH_DOCKER_VOLUME_CHECKPOINT_DIR", default_value = "volumes/plugins")]
    #[serde(serialize_with = "listing::path")]
    pub docker_volume_checkpoint_dir: PathBuf,

    /// Make the container's user the owner of the top directory of each writable Docker volume
    #[arg(long, env = "MESOLITH_DOCKER_VOLUME_CHOWN")]
    pub docker_volume_chown: bool,

    /// Colon-separated directories in which missing host paths of MESOS containers are created
    #[arg(long, env = "MESOLITH_HOST_PATH_VOLUME_FORCE_CREATION", value_delimiter = ':')]
    #[serde(serialize_with = "colon_separated")]
    pub host_path_volume_force_creation: Vec<PathBuf>,

    /// Mount point of the sandbox in containers with an image
    #[arg(long, env = "MESOLITH_SANDBOX_DIRECTORY", default_value = SANDBOX, value_parser = parse_mount_point)]
    #[serde(serialize_with = "listing::path")]
    pub sandbox_directory: PathBuf,

    /// `ContainerInfo` of command tasks and custom executors that specify none
    #[arg(long, env = "MESOLITH_DEFAULT_CONTAINER_INFO", value_name = "JSON", value_parser = parse_container)]
    #[serde(serialize_with = "listing::message")]
    pub default_container_info: Option<ContainerInfo>,
}

/// The source of a DOCKER container's user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DockerUser {
    /// The image's user, as in Mesos. Every framework can then act as root.
    Image,
    /// The task's user, which the `run_tasks` ACL authorizes.
    Task,
}

listed_as!(DockerUser => |user| choice(user));

/// Lists the stop timeout that applies to the tasks of frameworks, which read `/flags`.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn as_for_frameworks<S: Serializer>(timeout: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
    timeout.unwrap_or(Duration::from_secs(3)).serialize(to)
}

fn colon_separated<S: Serializer>(paths: &[PathBuf], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&paths.iter().map(|path| path.to_string_lossy()).collect::<Vec<_>>().join(":"))
}

fn parse_mount_point(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    let has_parent_step = path.components().any(|part| part == Component::ParentDir);
    if !path.is_absolute() || path.parent().is_none() || has_parent_step {
        return Err("expected an absolute path other than '/', without '..'".to_owned());
    }
    Ok(path)
}

fn parse_container(text: &str) -> Result<ContainerInfo, String> {
    json::from_slice(text.as_bytes())
        .map_err(|error| json::explain::<ContainerInfo>(text.as_bytes(), &error))
}
