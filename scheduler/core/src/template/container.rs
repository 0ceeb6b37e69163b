//! One container: its command, image, environment and resources.

use std::collections::BTreeMap;

use container_model::{Error, Options, Parameter};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Labels;
use super::checks::{HealthCheck, ReadinessCheck};
use super::lifecycle::Hook;
use super::network::Port;
use super::storage::Mount;
use super::units::{Amount, Seconds, is_default};

/// One task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent setting")]
pub struct Container {
    /// Required in a pod, and not allowed otherwise.
    #[serde(skip_serializing_if = "is_default")]
    pub name: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub command: Command,
    /// Appended to a job's command, unless its run has arguments.
    #[serde(skip_serializing_if = "is_default")]
    pub default_arguments: Option<String>,
    /// The Unix user.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// Without an image, the command runs on the host filesystem.
    #[serde(skip_serializing_if = "is_default")]
    pub image: Option<Box<Image>>,
    pub resources: Resources,
    /// What it may use beyond its resources.
    #[serde(skip_serializing_if = "is_default")]
    pub limits: Option<Limits>,
    #[serde(skip_serializing_if = "is_default")]
    pub environment: BTreeMap<String, Variable>,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: Labels,
    #[serde(skip_serializing_if = "is_default")]
    pub ports: Vec<Port>,
    #[serde(skip_serializing_if = "is_default")]
    pub mounts: Vec<Mount>,
    /// The host paths of its mounts that the agent must not create if they are missing.
    #[serde(skip_serializing_if = "is_default")]
    pub required_paths: Vec<String>,
    /// The host paths of its mounts that several instances of a service may write to on one agent.
    #[serde(skip_serializing_if = "is_default")]
    pub shared_paths: Vec<String>,
    /// Fetched into the sandbox before the command starts.
    #[serde(skip_serializing_if = "is_default")]
    pub artifacts: Vec<Artifact>,
    #[serde(skip_serializing_if = "is_default")]
    pub health_checks: Vec<HealthCheck>,
    #[serde(skip_serializing_if = "is_default")]
    pub readiness_checks: Vec<ReadinessCheck>,
    /// The time between SIGTERM and SIGKILL.
    #[serde(skip_serializing_if = "is_default")]
    pub kill_grace_period: Option<Seconds>,
    #[serde(skip_serializing_if = "is_default")]
    pub tty: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub linux: Option<Linux>,
    /// The task is running once these have succeeded, and fails if one does not.
    #[serde(skip_serializing_if = "is_default")]
    pub post_start: Vec<Hook>,
    /// Delay the stop signal, by at most the grace period.
    #[serde(skip_serializing_if = "is_default")]
    pub pre_stop: Vec<Hook>,
    /// Replaces `{{.Node.Hostname}}` in its variables and its parameter `hostname` with the agent's host name, and
    /// `{{.Task.Slot}}` with the instance's number, from 1.
    #[serde(skip_serializing_if = "is_default")]
    pub expands_hostname: bool,
    /// Prints the digest of its image, if that has one, and runs no command. Requires a job with the runtime `docker`.
    #[serde(skip_serializing_if = "is_default")]
    pub prints_digest: bool,
    /// Gives it a short-lived token with which it can run and read the frameworks of its namespace, and a path to the masters.
    #[serde(skip_serializing_if = "is_default")]
    pub identity: bool,
}

/// What a container or a check executes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Command {
    /// A text for `sh -c`.
    Shell(String),
    /// A program, without a shell.
    Exec {
        program: String,
        #[serde(default, skip_serializing_if = "is_default")]
        arguments: Vec<String>,
        /// The name that the program sees as its own, if that is not `program`.
        #[serde(default, skip_serializing_if = "is_default")]
        argv0: Option<String>,
    },
    /// The image's entrypoint with these arguments, or with the image's own if there are none.
    Entrypoint(Vec<String>),
}

/// A Docker or OCI image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Image {
    pub name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub runtime: Runtime,
    /// Asks the registry at every launch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub force_pull: bool,
    /// The secret with a Docker configuration file. A new value restarts no instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pull_secret: Option<String>,
    /// Requires the runtime `docker`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Flags of `docker run`. They require the runtime `docker`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parameters: Vec<Parameter>,
}

/// The containerizer that runs an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Runtime {
    #[default]
    Mesos,
    /// Not available in a pod.
    Docker,
}

/// The resources that are allocated. Memory and disk are in MB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Resources {
    pub cpus: Amount,
    pub mem: Amount,
    #[serde(skip_serializing_if = "is_default")]
    pub disk: Amount,
    #[serde(skip_serializing_if = "is_default")]
    pub gpus: u32,
    /// Mbit/s of the agent's resource `network_bandwidth`. It also limits the container, in each direction.
    #[serde(
        rename = "networkBandwidth",
        alias = "network_bandwidth",
        skip_serializing_if = "is_default"
    )]
    pub bandwidth: Amount,
}

/// Limits above the allocated resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    #[serde(skip_serializing_if = "is_default")]
    pub cpus: Option<Limit>,
    #[serde(skip_serializing_if = "is_default")]
    pub mem: Option<Limit>,
}

/// The limit of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Limit {
    Unlimited,
    AtMost(Amount),
}

/// The value of an environment variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "expected a string or {\"secret\": NAME}")]
pub enum Variable {
    Text(String),
    /// A reference that the agent resolves.
    Secret {
        secret: String,
    },
}

/// A file to fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Artifact {
    pub uri: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub extract: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub executable: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cache: bool,
    /// The path in the sandbox.
    #[serde(default, skip_serializing_if = "is_default")]
    pub destination: Option<String>,
}

/// Settings of the Linux isolators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Linux {
    #[serde(skip_serializing_if = "is_default")]
    pub seccomp: Option<Seccomp>,
    #[serde(skip_serializing_if = "is_default")]
    pub ipc: Option<Ipc>,
}

/// The seccomp profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Seccomp {
    #[serde(skip_serializing_if = "is_default")]
    pub profile: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub unconfined: bool,
}

/// The IPC namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Ipc {
    pub mode: IpcMode,
    /// The size of `/dev/shm`, in MB.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shm_size: Option<u32>,
}

/// Whether a container has its own IPC namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum IpcMode {
    Private,
    ShareParent,
}

impl Default for Command {
    fn default() -> Self {
        Self::Entrypoint(Vec::new())
    }
}

impl Command {
    /// Builds the command for an argument vector, whose first item is the program.
    pub fn of_argv(mut argv: Vec<String>) -> Self {
        if argv.is_empty() {
            return Self::default();
        }
        Self::Exec { program: argv.remove(0), arguments: argv, argv0: None }
    }
}

impl Container {
    /// Returns whether the Docker containerizer runs it.
    pub fn is_docker(&self) -> bool {
        self.image.as_ref().is_some_and(|it| it.runtime == Runtime::Docker)
    }

    /// Returns the Docker parameters of its image.
    pub fn parameters(&self) -> &[Parameter] {
        self.image.as_ref().map_or(&[], |image| &image.parameters)
    }

    /// Returns its settings, whether a field or a Docker parameter requests them. Invalid parameters are left out,
    /// because an agent may ignore them. [`Self::mount_points`] lists all of its mounts.
    pub fn options(&self) -> Options {
        self.checked_options().0
    }

    /// Like [`Self::options`]. Also returns the position and the error of each invalid parameter.
    pub fn checked_options(&self) -> (Options, Vec<(usize, Error)>) {
        let force_pull = self.image.as_ref().map(|image| image.force_pull);
        let mut options = Options { force_pull, ..Options::default() };
        options.process.has_tty = Some(self.tty);
        options.security.is_privileged = self.image.as_ref().is_some_and(|image| image.privileged);
        let Linux { seccomp, ipc } = self.linux.clone().unwrap_or_default();
        options.security.seccomp = seccomp.and_then(|seccomp| match seccomp {
            Seccomp { unconfined: true, .. } => Some(container_model::Seccomp::Unconfined),
            Seccomp { profile, .. } => profile.map(container_model::Seccomp::Profile),
        });
        if let Some(Ipc { mode, shm_size }) = ipc {
            options.security.shares_ipc = mode == IpcMode::ShareParent;
            options.mounts.shm_bytes = shm_size.map(|megabytes| u64::from(megabytes) << 20);
        }
        let errors = options.apply(self.parameters());
        (options, errors)
    }
}

impl Limits {
    /// Iterates over the limits that are set, with the names of their resources.
    pub fn named(self) -> impl Iterator<Item = (&'static str, Limit)> {
        let all = [("cpus", self.cpus), ("mem", self.mem)];
        all.into_iter().filter_map(|(name, limit)| Some((name, limit?)))
    }
}
