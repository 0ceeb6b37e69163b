//! Isolation and cgroup flags.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use protocol::duration_text;
use serde::Serialize;

use crate::listing::{self, choice, listed_as};
use crate::xfs::XfsFlags;

/// Selection and settings of isolators.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent command-line flags")]
pub struct IsolationFlags {
    /// Comma-separated isolators or modules, replacing the default list. An absolute path names an external isolator program.
    /// Default: `cgroups/cpu,cgroups/mem,cgroups/pids`, where the host supports them
    #[arg(long, env = "MESOLITH_ISOLATION", value_parser = parse)]
    pub isolation: Option<Isolators>,

    /// Method for tracking a container's processes. Default: `linux` if cgroups are available, otherwise `posix`
    #[arg(long, env = "MESOLITH_LAUNCHER")]
    pub launcher: Option<LauncherKind>,

    /// Comma-separated Mesos containerizer names. `docker` enables images and the default bridge, without a Docker
    /// daemon
    #[arg(long, env = "MESOLITH_CONTAINERIZERS", value_delimiter = ',', default_value = "mesos")]
    pub containerizers: Vec<ContainerizerKind>,

    /// Mount point of the cgroup filesystem
    #[arg(long, env = "MESOLITH_CGROUPS_HIERARCHY", default_value = "/sys/fs/cgroup")]
    #[serde(serialize_with = "listing::path")]
    pub cgroups_hierarchy: PathBuf,

    /// Parent cgroup of the agent's cgroups
    #[arg(
        long,
        env = "MESOLITH_CGROUPS_ROOT",
        default_value = "mesos",
        value_parser = parse_root
    )]
    pub cgroups_root: String,

    /// Limit containers to their requested CPUs with CFS quotas, even when other CPUs are idle
    #[arg(long, env = "MESOLITH_CGROUPS_ENABLE_CFS")]
    pub cgroups_enable_cfs: bool,

    /// Give revocable CPUs a hundredth of the weight of other CPUs
    #[arg(long, env = "MESOLITH_REVOCABLE_CPU_LOW_PRIORITY", default_value_t = true, default_missing_value = "true",
          num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub revocable_cpu_low_priority: bool,

    /// Count swap towards memory limits
    #[arg(long, env = "MESOLITH_CGROUPS_LIMIT_SWAP")]
    pub cgroups_limit_swap: bool,

    /// Maximum number of processes and threads in a container that has no `pids` resource
    #[arg(long, env = "MESOLITH_CGROUPS_PIDS_MAX", default_value_t = 4096)]
    pub cgroups_pids_max: u32,

    /// Comma-separated indices of the GPUs that `gpu/nvidia` may assign (0 is `/dev/nvidia0`). Default: all
    #[arg(long, env = "MESOLITH_NVIDIA_GPU_DEVICES", value_delimiter = ',')]
    pub nvidia_gpu_devices: Option<Vec<u32>>,

    /// Interval between disk usage checks by `disk/du`, and by `disk/xfs` with --xfs-kill-containers
    #[arg(
        long,
        env = "MESOLITH_CONTAINER_DISK_WATCH_INTERVAL",
        default_value = "15secs",
        value_parser = duration_text::parse
    )]
    pub container_disk_watch_interval: Duration,

    /// Enforce disk quotas: `disk/du` kills containers that exceed them, `disk/xfs` fails their writes
    #[arg(long, env = "MESOLITH_ENFORCE_CONTAINER_DISK_QUOTA")]
    pub enforce_container_disk_quota: bool,

    /// XFS project quotas
    #[command(flatten)]
    pub xfs: XfsFlags,
}

/// The parsed value of `--isolation`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Isolators {
    text: String,
    optional: Vec<IsolatorKind>,
    /// External isolator programs.
    programs: Vec<PathBuf>,
    modules: Vec<String>,
    /// Whether the list replaces the default isolators. Naming only always-on isolators does not.
    replaces_default: bool,
}

/// An optional isolator, which depends on kernel support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolatorKind {
    Cpu,
    Memory,
    Pids,
    Cpuset,
    Blkio,
    Hugetlb,
    PerfEvent,
    Disk,
    Xfs,
    FileSystem,
    Strict,
    OwnIpc,
    Network,
    PortMapping,
    Ports,
    OwnPids,
    Devices,
    Gpus,
    Capabilities,
    Seccomp,
    NoNewPrivileges,
}

/// The method for tracking a container's processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LauncherKind {
    /// Track processes with a cgroup.
    Linux,
    /// Track processes as descendants of the shim.
    Posix,
}

/// A containerizer name of Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ContainerizerKind {
    /// Containers of type DOCKER.
    Docker,
    /// Containers of type MESOS, and tasks without a container.
    Mesos,
}

/// Names of isolators that are always on.
const ALWAYS_ON: [&str; 12] = [
    "docker/runtime",
    "docker/volume",
    "environment_secret",
    "filesystem/posix",
    "posix/cpu",
    "posix/mem",
    "posix/rlimits",
    "process",
    "volume/host_path",
    "volume/image",
    "volume/sandbox_path",
    "volume/secret",
];

/// The always-on isolators with which Mesos measures usage without enforcing limits.
const WITHOUT_LIMITS: [&str; 2] = ["posix/cpu", "posix/mem"];

/// The controllers that `cgroups/all` adds where the host has them. None of them restricts a container.
const OPTIONAL_CONTROLLERS: [IsolatorKind; 4] =
    [IsolatorKind::Cpuset, IsolatorKind::Blkio, IsolatorKind::Hugetlb, IsolatorKind::PerfEvent];

/// Aliases, with the isolators that they require.
const ALIASES: [(&str, &[IsolatorKind]); 4] = [
    ("cgroups", &[IsolatorKind::Cpu, IsolatorKind::Memory]),
    ("cgroups/all", &IsolatorKind::CGROUPS),
    ("linux/devices", &[IsolatorKind::Devices]),
    ("posix/disk", &[IsolatorKind::Disk]),
];

/// Unsupported Mesos isolators, each with a remedy.
const UNSUPPORTED: [(&str, &str); 5] = [
    ("appc/runtime", "remove it; only images of type DOCKER are supported"),
    ("cgroups/net_cls", "remove it; packets are not tagged"),
    ("cgroups/net_prio", "remove it; packets are not prioritized"),
    (
        "filesystem/shared",
        "use 'filesystem/linux' instead, and 'filesystem/strict' for a private /tmp",
    ),
    ("volume/csi", "remove it; tasks with CSI volumes are rejected"),
];

impl IsolatorKind {
    const CGROUPS: [Self; 3] = [Self::Cpu, Self::Memory, Self::Pids];
    pub const ALL: [Self; 21] = [
        Self::Cpu,
        Self::Memory,
        Self::Pids,
        Self::Cpuset,
        Self::Blkio,
        Self::Hugetlb,
        Self::PerfEvent,
        Self::Disk,
        Self::Xfs,
        Self::FileSystem,
        Self::Strict,
        Self::OwnIpc,
        Self::Network,
        Self::PortMapping,
        Self::Ports,
        Self::OwnPids,
        Self::Devices,
        Self::Gpus,
        Self::Capabilities,
        Self::Seccomp,
        Self::NoNewPrivileges,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cgroups/cpu",
            Self::Memory => "cgroups/mem",
            Self::Pids => "cgroups/pids",
            Self::Cpuset => "cgroups/cpuset",
            Self::Blkio => "cgroups/blkio",
            Self::Hugetlb => "cgroups/hugetlb",
            Self::PerfEvent => "cgroups/perf_event",
            Self::Disk => "disk/du",
            Self::Xfs => "disk/xfs",
            Self::FileSystem => "filesystem/linux",
            Self::Strict => "filesystem/strict",
            Self::OwnIpc => "namespaces/ipc",
            Self::Network => "network/cni",
            Self::PortMapping => "network/port_mapping",
            Self::Ports => "network/ports",
            Self::OwnPids => "namespaces/pid",
            Self::Devices => "cgroups/devices",
            Self::Gpus => "gpu/nvidia",
            Self::Capabilities => "linux/capabilities",
            Self::Seccomp => "linux/seccomp",
            Self::NoNewPrivileges => "linux/nnp",
        }
    }
}

impl fmt::Display for IsolatorKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl IsolationFlags {
    /// Returns the optional isolators to enable.
    pub fn wanted(&self) -> Vec<IsolatorKind> {
        let named = IsolatorKind::ALL.into_iter().filter(|kind| self.is_named(*kind));
        // Disk scans are slow and a PID namespace changes the pids that tasks see, so both are opt-in.
        let replaces_default = self.isolation.as_ref().is_some_and(|named| named.replaces_default);
        let optional = OPTIONAL_CONTROLLERS
            .into_iter()
            .filter(|it| self.has_all_cgroups() && !self.is_named(*it));
        if replaces_default {
            named.chain(optional).collect()
        } else {
            IsolatorKind::CGROUPS.into_iter().chain(named).collect()
        }
    }

    /// Adds an isolator that another flag needs, as if `--isolation` named it, but without replacing the default list.
    pub fn require(&mut self, kind: IsolatorKind) {
        self.isolation.get_or_insert_default().optional.push(kind);
    }

    /// Returns whether `--isolation` includes `cgroups/all`.
    pub(crate) fn has_all_cgroups(&self) -> bool {
        self.isolation.as_ref().is_some_and(|it| has_all_cgroups(&it.text))
    }

    /// Returns whether `--containerizers` includes `docker`.
    pub fn has_docker(&self) -> bool {
        self.containerizers.contains(&ContainerizerKind::Docker)
    }

    /// Returns whether `--isolation` includes `docker/volume`.
    pub fn has_docker_volumes(&self) -> bool {
        self.isolation
            .iter()
            .flat_map(|it| it.text.split(','))
            .any(|name| name.trim() == "docker/volume")
    }

    /// Returns the external isolator programs.
    pub fn programs(&self) -> &[PathBuf] {
        self.isolation.as_ref().map_or(&[], |named| &named.programs)
    }

    /// Returns the names that must be those of isolator modules.
    pub fn modules(&self) -> &[String] {
        self.isolation.as_ref().map_or(&[], |named| &named.modules)
    }

    /// Returns whether `--isolation` names this isolator, which makes it required rather than best-effort.
    pub fn is_named(&self, kind: IsolatorKind) -> bool {
        self.isolation.as_ref().is_some_and(|named| named.optional.contains(&kind))
    }
}

listed_as!(Isolators => |isolators| isolators.text.clone());
listed_as!(LauncherKind, ContainerizerKind => |kind| choice(kind));

fn parse(text: &str) -> Result<Isolators, String> {
    let (mut optional, mut programs, mut replaces_default) = (Vec::new(), Vec::new(), false);
    let mut modules = Vec::new();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        replaces_default |= !ALWAYS_ON.contains(&name) || WITHOUT_LIMITS.contains(&name);
        if name.starts_with('/') {
            programs.push(PathBuf::from(name));
        } else if !ALWAYS_ON.contains(&name) {
            match named(name) {
                Err(_) if !name.contains('/') => modules.push(name.to_owned()),
                kinds => optional.extend(kinds?),
            }
        }
    }
    if has_all_cgroups(text) && optional.contains(&IsolatorKind::Gpus) {
        optional.push(IsolatorKind::Devices);
    }
    Ok(Isolators { text: text.to_owned(), optional, programs, modules, replaces_default })
}

fn has_all_cgroups(isolators: &str) -> bool {
    isolators.split(',').any(|name| name.trim() == "cgroups/all")
}

fn named(name: &str) -> Result<Vec<IsolatorKind>, String> {
    if let Some(kind) = IsolatorKind::ALL.into_iter().find(|kind| kind.name() == name) {
        return Ok(vec![kind]);
    }
    if let Some((_, kinds)) = ALIASES.iter().find(|(other, _)| *other == name) {
        return Ok(kinds.to_vec());
    }
    if let Some((_, advice)) = UNSUPPORTED.iter().find(|(absent, _)| *absent == name) {
        return Err(format!("unsupported isolator '{name}': {advice}"));
    }
    let others = ALIASES.iter().map(|(other, _)| *other);
    let known =
        IsolatorKind::ALL.map(IsolatorKind::name).into_iter().chain(others).chain(ALWAYS_ON);
    let known = known.collect::<Vec<_>>().join(", ");
    Err(format!("unknown isolator '{name}' (available: {known})"))
}

/// Parses a cgroup path relative to the hierarchy.
fn parse_root(text: &str) -> Result<String, String> {
    let name = text.trim_matches('/');
    let is_plain = |part: &str| !part.is_empty() && part != "." && part != "..";
    if name.split('/').all(is_plain) {
        Ok(name.to_owned())
    } else {
        Err("invalid cgroup name".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &[IsolatorKind]) {
        let flags = parse(text).expect(text);
        assert_eq!(flags.optional, expected);
        assert!(flags.programs.is_empty(), "{text}");
    }

    #[test]
    fn mesos_isolator_names_are_accepted() {
        check("cgroups/cpu,cgroups/mem", &[IsolatorKind::Cpu, IsolatorKind::Memory]);
        check("posix/cpu, posix/mem", &[]);
        check("", &[]);
        check("cgroups/all", &IsolatorKind::CGROUPS);
        check("disk/du", &[IsolatorKind::Disk]);
        check("disk/xfs", &[IsolatorKind::Xfs]);
        check("cgroups/perf_event", &[IsolatorKind::PerfEvent]);
        check("posix/disk,namespaces/pid", &[IsolatorKind::Disk, IsolatorKind::OwnPids]);
        check("cgroups,process", &[IsolatorKind::Cpu, IsolatorKind::Memory]);
        check("docker/runtime,linux/devices", &[IsolatorKind::Devices]);
        let flags = parse("cgroups/cpu,/opt/tape").expect("a program");
        assert_eq!(flags.programs, [PathBuf::from("/opt/tape")]);
        let error = parse("cgroups/cpu,cgroups/moon").expect_err("unknown");
        assert!(error.contains("cgroups/moon") && error.contains("cgroups/pids"), "{error}");
        let error = parse("filesystem/shared").expect_err("unsupported");
        assert!(error.contains("'filesystem/linux' instead"), "{error}");
    }

    #[test]
    fn cgroups_all_restricts_devices_only_for_gpus_or_a_device_list() {
        for (flags, has_devices) in [
            ("", false),
            (",gpu/nvidia", true),
            (r#" --allowed_devices {"allowed_devices":[]}"#, true),
        ] {
            let config = crate::tests::parse(&format!(
                "--master a:1 --work_dir /w --isolation cgroups/all{flags}"
            ));
            let config = config.expect("valid flags");
            let enabled = [config.isolation.wanted(), config.implied_isolators()].concat();
            assert!(
                OPTIONAL_CONTROLLERS
                    .iter()
                    .all(|it| enabled.contains(it) && !config.isolation.is_named(*it))
            );
            assert_eq!(enabled.contains(&IsolatorKind::Devices), has_devices, "{flags}");
            assert!(!config.has_mounts());
        }
    }

    #[test]
    fn always_on_isolators_do_not_replace_the_default() {
        for text in ["", "docker/runtime,volume/secret"] {
            assert!(!parse(text).expect(text).replaces_default, "{text}");
        }
        for text in ["posix/cpu,posix/mem", "docker/runtime,disk/du", "/opt/tape"] {
            assert!(parse(text).expect(text).replaces_default, "{text}");
        }
    }

    #[test]
    fn cgroups_root_must_stay_inside_the_hierarchy() {
        assert_eq!(parse_root("/mesos/"), Ok("mesos".to_owned()));
        assert_eq!(parse_root("a/b"), Ok("a/b".to_owned()));
        for text in ["", "/", "..", "a//b", "a/../.."] {
            assert!(parse_root(text).is_err(), "{text}");
        }
    }
}
