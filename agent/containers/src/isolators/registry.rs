//! The table of isolators, with their order and dependencies, and their construction from the flags.

use std::fmt::Display;
use std::sync::Arc;

use agent_config::Flags;
use agent_config::docker::{DockerFlags, DockerUser};
use agent_config::isolation::{IsolatorKind, LauncherKind};
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_sys::rlimit::Limit;
use network::host::Member;

use super::Isolator;
use super::cgroups::TrackingCgroups;
use super::cgroups::blkio::Blkio;
use super::cgroups::cpu::Cpu;
use super::cgroups::devices::Devices;
use super::cgroups::docker_limits::DockerLimits;
use super::cgroups::inherited::InheritedLimits;
use super::cgroups::mem::Memory;
use super::cgroups::membership::CgroupMembership;
use super::cgroups::pids::Pids;
use super::disk::du::Disk;
use super::disk::scanner::DiskScanner;
use super::disk::xfs::Xfs;
use super::disk_gate::DiskGate;
use super::docker::runtime::DockerRuntime;
use super::docker::volume::DockerVolumes;
use super::external::ExternalIsolator;
use super::filesystem::image_changes::ImageChanges;
use super::filesystem::linux::LinuxFilesystem;
use super::filesystem::posix::PersistentVolumes;
use super::filesystem::strict::Strict;
use super::gpu::nvidia::Gpus;
use super::kernel_support;
use super::linux::capabilities::LinuxCapabilities;
use super::linux::nnp::NoNewPrivileges;
use super::linux::seccomp::Seccomp;
use super::log_rotation::LogRotation;
use super::namespaces::ipc::IpcNamespace;
use super::namespaces::pid::PidNamespace;
use super::namespaces::uts::Hostname;
use super::network::bandwidth::Bandwidth;
use super::network::cluster_dns::ClusterDns;
use super::network::cni::Networks;
use super::network::etc_files::EtcFiles;
use super::network::port_mapping::PortMapping;
use super::network::ports::Ports;
use super::posix::rlimits::ResourceLimits;
use super::posix::usage::ProcessUsage;
use super::reservations::{FullVolumes, Reservations};
use super::stored_log::LogStore;
use super::volume::host_path::HostPaths;
use super::volume::image::ImageVolumes;
use super::volume::sandbox_path::SandboxPaths;
use super::volume::secret::SecretVolumes;
use crate::storage::agent_directories::AgentDirectories;
use crate::storage::host_data::HostData;
use crate::storage::volume_directories::VolumeDirectories;

/// Every isolator, in the order in which its hooks run. External isolators follow these.
const ISOLATORS: &[Entry] = &[
    Entry::Always(|it| Box::new(ResourceLimits::new(it.limit))),
    Entry::Always(|_| Box::new(Hostname)),
    Entry::Always(|it| Box::new(ProcessUsage::new(it.config.runtime_dir()))),
    Entry::IfNeeded(|it| {
        let rotations = it.config.logs.rotations();
        rotations.are_any().then(|| Box::new(LogRotation(rotations)) as _)
    }),
    Entry::Always(|it| Box::new(LogStore::new(it.config))),
    // First of the cgroup isolators, so that the container's cgroup exists even if a later one fails.
    Entry::IfNeeded(|it| {
        Some(Box::new(TrackingCgroups::new(Arc::clone(it.cgroups?), it.uses_linux_launcher)))
    }),
    Entry::Optional { kind: IsolatorKind::Cpu, requires: None },
    Entry::Optional { kind: IsolatorKind::Memory, requires: None },
    Entry::Optional { kind: IsolatorKind::Pids, requires: None },
    Entry::Optional { kind: IsolatorKind::Cpuset, requires: None },
    Entry::Optional { kind: IsolatorKind::Blkio, requires: None },
    Entry::Optional { kind: IsolatorKind::Hugetlb, requires: None },
    Entry::Optional { kind: IsolatorKind::PerfEvent, requires: None },
    Entry::IfNeeded(|it| inherited_limits(it.config, it.cgroups?, &it.enabled)),
    // Overrides the limits above, and joins its cgroups before `filesystem/linux` mounts them.
    Entry::IfNeeded(|it| {
        it.config
            .has_mounts()
            .then(|| Box::new(DockerLimits::new(it.config, it.cgroups, &it.enabled)) as _)
    }),
    Entry::Optional { kind: IsolatorKind::Disk, requires: None },
    Entry::Optional { kind: IsolatorKind::Xfs, requires: None },
    Entry::Optional { kind: IsolatorKind::FileSystem, requires: None },
    Entry::Optional { kind: IsolatorKind::Strict, requires: Some(IsolatorKind::FileSystem) },
    Entry::Optional { kind: IsolatorKind::OwnIpc, requires: Some(IsolatorKind::FileSystem) },
    Entry::Optional { kind: IsolatorKind::Network, requires: Some(IsolatorKind::FileSystem) },
    Entry::Optional { kind: IsolatorKind::PortMapping, requires: None },
    Entry::Optional { kind: IsolatorKind::Ports, requires: None },
    Entry::Optional { kind: IsolatorKind::OwnPids, requires: None },
    Entry::Optional { kind: IsolatorKind::Devices, requires: None },
    Entry::Optional { kind: IsolatorKind::Gpus, requires: Some(IsolatorKind::Devices) },
    Entry::Optional { kind: IsolatorKind::Capabilities, requires: None },
    // A container's capabilities determine which system calls its profile allows.
    Entry::Optional { kind: IsolatorKind::Seccomp, requires: None },
    Entry::Optional { kind: IsolatorKind::NoNewPrivileges, requires: None },
    Entry::IfNeeded(|it| {
        it.config
            .has_mounts()
            .then(|| Box::new(DockerRuntime::new(it.config, it.cgroups, &it.enabled)) as _)
    }),
    // The rest depend on whether `filesystem/linux` gave the container a mount namespace.
    Entry::Always(|it| Box::new(EtcFiles { runtime_dir: it.config.runtime_dir() })),
    Entry::IfNeeded(|it| Some(Box::new(ClusterDns::new(it.config)?))),
    Entry::Always(|it| Box::new(PersistentVolumes::new(it.config, Arc::clone(&it.volumes)))),
    Entry::Always(|it| Box::new(SandboxPaths::new(&it.config.work_dir))),
    Entry::Always(|it| {
        Box::new(HostPaths {
            creatable: it.config.docker.host_path_volume_force_creation.clone(),
            allows_agent_directories: it.config.allow_agent_host_paths,
            data: HostData::new(&it.config.work_dir),
        })
    }),
    Entry::IfNeeded(|it| {
        it.config.has_mounts().then(|| Box::new(DockerVolumes::new(it.config)) as _)
    }),
    Entry::Always(|it| Box::new(SecretVolumes::new(it.config.runtime_dir()))),
    Entry::Always(|it| Box::new(ImageVolumes::new(it.config))),
    Entry::IfNeeded(|it| Some(Box::new(ImageChanges::new(it.config)?))),
    // Reads the mounts of all others.
    Entry::IfNeeded(|it| {
        let is_enabled = it.config.eviction.is_enabled();
        is_enabled.then(|| {
            Box::new(Reservations::new(it.full_volumes.clone(), it.disk_gate.clone())) as _
        })
    }),
];

/// One row of [`ISOLATORS`].
enum Entry {
    Always(fn(&BuildContext<'_>) -> Box<dyn Isolator>),
    /// Enabled by other flags or by the state of the host.
    IfNeeded(fn(&BuildContext<'_>) -> Option<Box<dyn Isolator>>),
    /// Selected by `--isolation`. The isolator that it requires is in an earlier row.
    Optional {
        kind: IsolatorKind,
        requires: Option<IsolatorKind>,
    },
}

/// The inputs of the isolators' constructors.
struct BuildContext<'a> {
    config: &'a Flags,
    cgroups: Option<&'a Arc<Cgroups>>,
    uses_linux_launcher: bool,
    limit: Option<Limit>,
    volumes: Arc<VolumeDirectories>,
    full_volumes: FullVolumes,
    disk_gate: Arc<DiskGate>,
    disk_scanner: Arc<DiskScanner>,
    /// The optional isolators of earlier rows that are enabled.
    enabled: Vec<IsolatorKind>,
}

/// An isolation feature that the flags request is unavailable on this host.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {what} on this host: {why}")]
pub struct IsolationError {
    /// The flag with its value.
    pub what: String,
    /// What is missing.
    pub why: String,
}

/// An agent's enabled isolators.
#[derive(Debug, Default)]
pub struct Isolation {
    /// In call order.
    pub isolators: Vec<Box<dyn Isolator>>,
    /// The enabled isolators that depend on kernel features.
    pub optional: Vec<IsolatorKind>,
    /// The directories that are hidden from tasks.
    pub hidden: AgentDirectories,
    /// Attaches containers to the cluster network.
    pub network: Arc<Member>,
    pub(crate) full_volumes: FullVolumes,
    pub(crate) disk_gate: Arc<DiskGate>,
    pub(crate) disk_scanner: Arc<DiskScanner>,
    /// Present if containers can have mount namespaces.
    pub(crate) docker: Option<DockerSupport>,
    /// Why containers cannot have mount namespaces, although the flags imply them.
    pub(crate) mounts_error: Option<String>,
    /// Whether the flags allow a container to run further indexes of its array.
    pub(crate) allows_slots: bool,
}

/// The settings that the containerizer needs to provision DOCKER containers and Docker volumes.
#[derive(Debug)]
pub(crate) struct DockerSupport {
    pub(crate) flags: DockerFlags,
    pub(crate) user: DockerUser,
    pub(crate) volumes: DockerVolumes,
    /// The persistent volumes, among which are the group volumes.
    pub(crate) directories: Arc<VolumeDirectories>,
    /// Whether MESOS containers may use Docker volumes too.
    pub(crate) serves_mesos_volumes: bool,
}

impl DockerSupport {
    fn new(config: &Flags, directories: Arc<VolumeDirectories>) -> Self {
        let user = config.docker.docker_user.unwrap_or(DockerUser::Task);
        Self {
            flags: config.docker.clone(),
            user,
            volumes: DockerVolumes::new(config),
            directories,
            serves_mesos_volumes: config.isolation.has_docker_volumes(),
        }
    }
}

impl Isolation {
    /// Builds the isolators that the flags select. An unavailable isolator is an error if `--isolation` names it, and a
    /// warning otherwise. `limit` is the default open file limit of containers.
    pub fn choose(
        config: &Flags,
        cgroups: &Result<Arc<Cgroups>, String>,
        limit: Option<Limit>,
        volumes: Arc<VolumeDirectories>,
    ) -> Result<Self, IsolationError> {
        let hidden = AgentDirectories::of(config)
            .map_err(|why| IsolationError { what: "--resources".to_owned(), why })?;
        let mut context = BuildContext {
            config,
            cgroups: cgroups.as_ref().ok(),
            uses_linux_launcher: uses_linux_launcher(config, cgroups)?,
            full_volumes: FullVolumes::default(),
            disk_gate: Arc::default(),
            disk_scanner: Arc::default(),
            limit,
            volumes,
            enabled: Vec::new(),
        };
        let network = Arc::new(Member::new(&config.work_dir));
        let wanted = [config.isolation.wanted(), config.implied_isolators()].concat();
        let (mut isolators, mut mounts_error) = (Vec::new(), None);
        for entry in ISOLATORS {
            match *entry {
                Entry::Always(build) => isolators.push(build(&context)),
                Entry::IfNeeded(build) => isolators.extend(build(&context)),
                Entry::Optional { kind, .. } if !wanted.contains(&kind) => {}
                Entry::Optional { kind, requires } => {
                    // An implied `filesystem/linux` serves only the containers of `network/cni`.
                    let is_met = |it: &IsolatorKind| {
                        context.enabled.contains(it)
                            && (kind == IsolatorKind::Network || config.isolation.is_named(*it))
                    };
                    let built = match requires.filter(|it| !is_met(it)) {
                        Some(missing) => Err(format!("requires the isolator {missing}")),
                        None => build_optional(kind, &context, cgroups, (&hidden, &network)),
                    };
                    match built {
                        Ok(isolator) => {
                            isolators.push(isolator);
                            context.enabled.push(kind);
                        }
                        Err(why) if config.isolation.is_named(kind) => {
                            return Err(IsolationError {
                                what: format!("--isolation={kind}"),
                                why,
                            });
                        }
                        Err(why) => {
                            warn(&kind, &why);
                            if kind == IsolatorKind::FileSystem {
                                mounts_error = Some(why);
                            }
                        }
                    }
                }
            }
        }
        complete(&mut isolators, config)?;
        let has_mounts = context.enabled.contains(&IsolatorKind::FileSystem);
        let docker = has_mounts.then(|| DockerSupport::new(config, context.volumes.clone()));
        let (optional, allows_slots) = (context.enabled, config.task_slots != Some(false));
        Ok(Self {
            isolators,
            optional,
            hidden,
            network,
            full_volumes: context.full_volumes,
            disk_gate: context.disk_gate,
            disk_scanner: context.disk_scanner,
            docker,
            mounts_error,
            allows_slots,
        })
    }

    pub(crate) fn has(&self, kind: IsolatorKind) -> bool {
        self.optional.contains(&kind)
    }

    /// Returns the names of the resources whose limits are enforced.
    pub fn limited(&self) -> Vec<&'static str> {
        let kinds = [(IsolatorKind::Cpu, "cpus"), (IsolatorKind::Memory, "mem")];
        kinds.into_iter().filter(|(kind, _)| self.has(*kind)).map(|(_, name)| name).collect()
    }

    /// Returns whether both CPU and memory are limited.
    pub(crate) fn enforces_limits(&self) -> bool {
        self.limited().len() == 2
    }
}

/// Adds the isolators that follow the table, and logs all.
fn complete(isolators: &mut Vec<Box<dyn Isolator>>, config: &Flags) -> Result<(), IsolationError> {
    let bandwidth = Bandwidth::new(config)
        .map_err(|why| IsolationError { what: "rate limits".to_owned(), why })?;
    isolators.push(Box::new(bandwidth));
    for path in config.isolation.programs() {
        let what = || format!("--isolation={}", path.display());
        let program =
            ExternalIsolator::new(path).map_err(|why| IsolationError { what: what(), why })?;
        isolators.push(Box::new(program));
    }
    let names: Vec<&str> = isolators.iter().map(|isolator| isolator.name()).collect();
    tracing::info!(isolators = names.join(","), "isolators enabled");
    Ok(())
}

fn warn(what: &dyn Display, why: &str) {
    tracing::warn!("{what} is disabled: {why}");
}

/// Returns whether a cgroup tracks each container's processes.
fn uses_linux_launcher(
    config: &Flags,
    cgroups: &Result<Arc<Cgroups>, String>,
) -> Result<bool, IsolationError> {
    if config.isolation.launcher == Some(LauncherKind::Posix) {
        return Ok(false);
    }
    let opened = cgroups.clone().and_then(|cgroups| cgroups.open(Subsystem::Freezer));
    match opened {
        Ok(()) => Ok(true),
        Err(why) if config.isolation.launcher == Some(LauncherKind::Linux) => {
            Err(IsolationError { what: "--launcher=linux".to_owned(), why })
        }
        Err(why) => {
            warn(&"--launcher=linux", &why);
            Ok(false)
        }
    }
}

/// Returns the isolator for limits that a previous agent run set with isolators that are now disabled.
fn inherited_limits(
    config: &Flags,
    cgroups: &Arc<Cgroups>,
    chosen: &[IsolatorKind],
) -> Option<Box<dyn Isolator>> {
    let inherited = |kind, subsystem| {
        let has_any = || files::directories(&cgroups.top(subsystem)).is_ok_and(|it| !it.is_empty());
        (!chosen.contains(&kind) && has_any()).then(|| Arc::clone(cgroups))
    };
    let flags = &config.isolation;
    let cpu = inherited(IsolatorKind::Cpu, Subsystem::Cpu).map(|it| Cpu::new(it, flags));
    let memory = inherited(IsolatorKind::Memory, Subsystem::Memory);
    let memory = memory.map(|it| Memory::new(it, flags.cgroups_limit_swap));
    (cpu.is_some() || memory.is_some()).then(|| Box::new(InheritedLimits { cpu, memory }) as _)
}

fn build_optional(
    kind: IsolatorKind,
    context: &BuildContext<'_>,
    cgroups: &Result<Arc<Cgroups>, String>,
    (hidden, network): (&AgentDirectories, &Arc<Member>),
) -> Result<Box<dyn Isolator>, String> {
    kernel_support::check(kind)?;
    let config = context.config;
    let flags = &config.isolation;
    let cgroups = cgroups.clone();
    Ok(match kind {
        IsolatorKind::FileSystem => Box::new(LinuxFilesystem::new(config, hidden)?),
        IsolatorKind::Strict => Box::new(Strict { work_dir: config.work_dir.clone() }),
        IsolatorKind::OwnIpc => Box::new(IpcNamespace::new(&config.linux, &config.work_dir)?),
        IsolatorKind::Network => Box::new(Networks::new(config, Arc::clone(network))?),
        IsolatorKind::Ports => Box::new(Ports::new(config)),
        IsolatorKind::PortMapping => Box::new(PortMapping::new(config)?),
        IsolatorKind::Devices => Box::new(Devices::new(cgroups?, config.linux.allowed_devices())?),
        IsolatorKind::Gpus => Box::new(Gpus::new(config, cgroups?)?),
        IsolatorKind::Capabilities => Box::new(LinuxCapabilities::new(&config.linux)?),
        IsolatorKind::Seccomp => Box::new(Seccomp::new(&config.linux)?),
        IsolatorKind::NoNewPrivileges => Box::new(NoNewPrivileges),
        IsolatorKind::OwnPids => Box::new(PidNamespace::new(&config.linux)?),
        IsolatorKind::Disk => Box::new(
            Disk::new(
                config.runtime_dir(),
                config.work_dir.clone(),
                flags.container_disk_watch_interval,
                flags.enforce_container_disk_quota,
            )
            .with_scanner(context.disk_scanner.clone())
            .ignoring_docker(config.docker_ignore_disk_quota),
        ),
        IsolatorKind::Xfs => Box::new(Xfs::new(config)?),
        IsolatorKind::Cpu => {
            let cgroups = cgroups?;
            cgroups.open(Subsystem::Cpu)?;
            cgroups.open(Subsystem::Cpuacct)?;
            Box::new(
                Cpu::new(cgroups, flags).weighing_only_reservations(config.eviction.is_enabled()),
            )
        }
        IsolatorKind::Memory => {
            let cgroups = cgroups?;
            cgroups.open(Subsystem::Memory)?;
            let memory = Memory::new(cgroups, flags.cgroups_limit_swap)
                .limiting_swap_if_possible(config.eviction.is_enabled());
            memory.check_swap()?;
            Box::new(memory)
        }
        IsolatorKind::Pids => {
            let cgroups = cgroups?;
            cgroups.open(Subsystem::Pids)?;
            Box::new(Pids::new(cgroups, flags.cgroups_pids_max))
        }
        IsolatorKind::Cpuset => {
            Box::new(CgroupMembership::new(cgroups?, Subsystem::Cpuset, kind.name())?)
        }
        IsolatorKind::Hugetlb => {
            Box::new(CgroupMembership::new(cgroups?, Subsystem::Hugetlb, kind.name())?)
        }
        IsolatorKind::PerfEvent => {
            Box::new(CgroupMembership::new(cgroups?, Subsystem::PerfEvent, kind.name())?)
        }
        IsolatorKind::Blkio => Box::new(Blkio::new(cgroups?)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_optional_isolator_is_listed_once_and_after_its_dependency() {
        let mut seen = Vec::new();
        for entry in ISOLATORS {
            if let Entry::Optional { kind, requires } = *entry {
                assert!(!seen.contains(&kind), "{kind} is listed twice");
                assert!(requires.is_none_or(|it| seen.contains(&it)), "{kind} is too early");
                seen.push(kind);
            }
        }
        assert_eq!(seen.len(), IsolatorKind::ALL.len());
    }
}
