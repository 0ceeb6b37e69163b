//! The typed result of a container's parameters.

use std::path::PathBuf;

use crate::linux::{Sysctl, Ulimit};
use crate::logging::LogOptions;
use crate::mounts::MountOptions;
use crate::network::NetworkOptions;
use crate::values::DeviceMapping;

/// The value of a `label` parameter that makes a container wait for a client, which then receives all of its output.
/// Agents of release 0.3.0 ignore labels, so they still run the container.
pub const AWAITS_CLIENT: &str = "mesolith.attach=client";

/// What the parameters of a DOCKER container request. `None` keeps the container's or the image's own setting.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    /// The container's name for log drivers.
    pub name: Option<String>,
    pub force_pull: Option<bool>,
    pub requires_gpus: bool,
    /// See [`AWAITS_CLIENT`].
    pub awaits_client: bool,
    pub sysctls: Vec<Sysctl>,
    pub process: ProcessOptions,
    pub security: SecurityOptions,
    pub limits: LimitOptions,
    pub mounts: MountOptions,
    pub network: NetworkOptions,
    pub logging: LogOptions,
}

/// How the program starts and stops.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ProcessOptions {
    pub user: Option<String>,
    pub groups: Vec<String>,
    pub entrypoint: Option<String>,
    pub working_directory: Option<String>,
    pub stop_signal: Option<i32>,
    pub variables: Vec<(String, String)>,
    pub env_files: Vec<PathBuf>,
    pub ulimits: Vec<Ulimit>,
    pub oom_score: Option<i32>,
    pub has_init: bool,
    pub has_tty: Option<bool>,
    pub is_interactive: bool,
}

/// Privileges, devices and the namespaces that are shared with the host.
#[derive(Debug, Clone, Default, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "Docker's flags are independent")]
pub struct SecurityOptions {
    pub is_privileged: bool,
    pub no_new_privileges: bool,
    pub shares_pids: bool,
    pub shares_ipc: bool,
    pub shares_uts: bool,
    /// Capability bit sets; `u64::MAX` is `ALL`.
    pub cap_add: u64,
    pub cap_drop: u64,
    pub devices: Vec<DeviceMapping>,
    /// The name of a profile on the agent, or `unconfined`.
    pub seccomp: Option<String>,
}

/// Overrides of cgroup settings, in bytes and microseconds. -1 is unlimited.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LimitOptions {
    pub memory: Option<i64>,
    pub memory_swap: Option<i64>,
    pub memory_reservation: Option<i64>,
    pub memory_swappiness: Option<i64>,
    pub cpu_shares: Option<i64>,
    pub cpu_quota: Option<i64>,
    pub cpu_period: Option<i64>,
    pub cpuset_cpus: Option<String>,
    pub cpuset_mems: Option<String>,
    pub pids: Option<i64>,
}

impl Options {
    /// Returns the first of its parameters that only a task with root's authority may use.
    pub fn root_parameter(&self) -> Option<&'static str> {
        let restricted = [
            ("user", self.process.user.is_some()),
            ("group-add", !self.process.groups.is_empty()),
            ("env-file", !self.process.env_files.is_empty()),
            ("oom-score-adj", self.process.oom_score.is_some_and(|score| score < 0)),
            ("privileged", self.security.is_privileged),
            ("cap-add", self.security.cap_add != 0),
            ("device", !self.security.devices.is_empty()),
            ("sysctl", !self.sysctls.is_empty()),
        ];
        restricted.into_iter().find_map(|(key, is_set)| is_set.then_some(key))
    }
}
