//! The settings of a whole container.

use std::path::PathBuf;

use crate::linux::{Sysctl, Ulimit};
use crate::logging::LogOptions;
use crate::mounts::MountOptions;
use crate::network::NetworkOptions;
use crate::parameter::Parameter;
use crate::setting::Setting;
use crate::values::{DeviceMapping, Error, Parsed};

/// What a container requests, whichever format and spelling requested it. `None` keeps the default of the agent or the
/// image.
///
/// A format sets the fields that it has its own words for, and then [applies](Self::apply) Docker's parameters.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    /// The container's name for log drivers.
    pub name: Option<String>,
    pub force_pull: Option<bool>,
    pub requires_gpus: bool,
    /// See [`AWAITS_CLIENT`](crate::AWAITS_CLIENT).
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
    /// The seconds between the stop signal and SIGKILL, unless the task has a kill policy. A negative number is unlimited.
    pub stop_timeout: Option<i64>,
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
    pub skips_apparmor: bool,
    pub shares_pids: bool,
    pub shares_ipc: bool,
    pub shares_uts: bool,
    /// Capability bit sets; `u64::MAX` is `ALL`.
    pub cap_add: u64,
    pub cap_drop: u64,
    pub devices: Vec<DeviceMapping>,
    pub seccomp: Option<Seccomp>,
}

/// The filter of a container's system calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seccomp {
    Unconfined,
    /// The name of a profile on the agent.
    Profile(String),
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
    /// Applies parameters in their order. Returns the position and the error of each one that is left out.
    pub fn apply(&mut self, parameters: &[Parameter]) -> Vec<(usize, Error)> {
        let mut errors = Vec::new();
        for (index, parameter) in parameters.iter().enumerate() {
            let error = parameter.error().or_else(|| self.set(parameter.setting()?.clone()).err());
            errors.extend(error.map(|error| (index, error)));
        }
        errors
    }

    fn set(&mut self, setting: Setting) -> Parsed<()> {
        let Self { process, security, limits, mounts, network, logging, .. } = self;
        match setting {
            Setting::NoEffect => {}
            Setting::AwaitsClient => self.awaits_client = true,
            Setting::Name(name) => self.name = name,
            Setting::ForcePull(is_forced) => self.force_pull = Some(is_forced),
            Setting::RequiresGpus => self.requires_gpus = true,
            Setting::Sysctl(sysctl) => self.sysctls.push(sysctl),
            Setting::LogDriver(driver) => logging.driver = driver,
            Setting::LogOption(name, value) => drop(logging.options.insert(name, value)),
            Setting::User(user) => process.user = user,
            Setting::Group(group) => process.groups.push(group),
            Setting::Entrypoint(program) => process.entrypoint = Some(program),
            Setting::WorkingDirectory(path) => process.working_directory = Some(path),
            Setting::Init(has_init) => process.has_init = has_init,
            Setting::Tty(has_tty) => process.has_tty = Some(has_tty),
            Setting::Interactive(is_interactive) => process.is_interactive = is_interactive,
            Setting::OomScore(score) => process.oom_score = Some(score),
            Setting::Ulimit(limit) => process.ulimits.push(limit),
            Setting::StopSignal(number) => process.stop_signal = Some(number),
            Setting::StopTimeout(seconds) => process.stop_timeout = Some(seconds),
            Setting::EnvFile(path) => process.env_files.push(path),
            Setting::Variable(name, value) => process.variables.push((name, value)),
            Setting::Privileged(is_privileged) => security.is_privileged = is_privileged,
            Setting::CapAdd(bits) => security.cap_add |= bits,
            Setting::CapDrop(bits) => security.cap_drop |= bits,
            Setting::Device(device) => security.devices.push(device),
            Setting::SharesPids(is_shared) => security.shares_pids |= is_shared,
            Setting::SharesIpc(is_shared) => security.shares_ipc |= is_shared,
            Setting::SharesUts(is_shared) => security.shares_uts |= is_shared,
            Setting::NoNewPrivileges(is_set) => security.no_new_privileges = is_set,
            Setting::Seccomp(seccomp) => security.seccomp = Some(seccomp),
            Setting::SkipsAppArmor(is_skipped) => security.skips_apparmor = is_skipped,
            Setting::Memory(bytes) => limits.memory = bytes,
            Setting::MemorySwap(bytes) => limits.memory_swap = bytes,
            Setting::MemoryReservation(bytes) => limits.memory_reservation = bytes,
            Setting::MemorySwappiness(percent) => limits.memory_swappiness = percent,
            Setting::CpuShares(shares) => limits.cpu_shares = shares,
            Setting::CpuQuota(microseconds) => limits.cpu_quota = microseconds,
            Setting::CpuPeriod(microseconds) => limits.cpu_period = microseconds,
            Setting::CpusetCpus(list) => limits.cpuset_cpus = list,
            Setting::CpusetMems(list) => limits.cpuset_mems = list,
            Setting::PidsLimit(count) => limits.pids = count,
            Setting::ReadOnly(is_read_only) => mounts.is_read_only = is_read_only,
            Setting::ShmSize(bytes) => mounts.shm_bytes = bytes.or(mounts.shm_bytes),
            Setting::Mount { mount, .. } => mounts.add(*mount)?,
            Setting::SeedVolume(name, path) => {
                mounts.seeded_volumes.entry(name).or_insert(path);
            }
            Setting::VolumeDriver(driver) => mounts.default_driver = Some(driver),
            Setting::Network(name) => network.name = Some(name),
            Setting::Address(address) => network.address = Some(address),
            Setting::Publish(ports) => network.published.push(ports),
            Setting::Hostname(name) => network.hostname = Some(name),
            Setting::Nameserver(address) => network.dns.nameservers.push(address),
            Setting::DnsSearch(domain) => network.dns.search.push(domain),
            Setting::DnsOption(option) => network.dns.options.push(option),
            Setting::ExtraHost(name, address) => network.dns.hosts.push((name, address)),
        }
        Ok(())
    }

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
