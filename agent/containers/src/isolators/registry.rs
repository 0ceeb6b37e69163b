//! The table of isolators, with their order and dependencies, and their construction from the flags.

use std::fmt::Display;
use std::sync::Arc;

use agent_config::Config;
use agent_config::isolation::{IsolatorKind, LauncherKind};
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_sys::rlimit::Limit;

use super::Isolator;
use super::cgroups::Trees;
use super::cgroups::blkio::Blkio;
use super::cgroups::cpu::Cpu;
use super::cgroups::devices::Devices;
use super::cgroups::inherited::InheritedLimits;
use super::cgroups::mem::Memory;
use super::cgroups::membership::CgroupMembership;
use super::cgroups::pids::Pids;
use super::disk::du::Disk;
use super::disk::xfs::Xfs;
use super::external::ExternalIsolator;
use super::filesystem::image_changes::ImageChanges;
use super::filesystem::linux::LinuxFilesystem;
use super::filesystem::posix::PersistentVolumes;
use super::filesystem::strict::Strict;
use super::gpu::nvidia::Gpus;
use super::linux::capabilities::LinuxCapabilities;
use super::linux::nnp::NoNewPrivileges;
use super::linux::seccomp::Seccomp;
use super::log_rotation::LogRotation;
use super::namespaces::ipc::IpcNamespace;
use super::namespaces::pid::PidNamespace;
use super::namespaces::uts::Hostname;
use super::network::cni::Networks;
use super::network::etc_files::EtcFiles;
use super::network::ports::Ports;
use super::posix::rlimits::ResourceLimits;
use super::posix::usage::ProcessUsage;
use super::volume::host_path::HostPaths;
use super::volume::image::ImageVolumes;
use super::volume::sandbox_path::SandboxPaths;
use super::volume::secret::SecretVolumes;
use crate::storage::agent_directories::AgentDirectories;
use crate::storage::volume_directories::VolumeDirectories;

/// Something that was asked for cannot be had here.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {what} on this host: {why}")]
pub struct IsolationError {
    /// The flag with its value.
    pub what: String,
    /// What is missing.
    pub why: String,
}

/// What an agent's containers are made with.
#[derive(Debug, Default)]
pub struct Isolation {
    /// In the order in which they act.
    pub isolators: Vec<Box<dyn Isolator>>,
    /// Those among them that need something of the kernel.
    pub optional: Vec<IsolatorKind>,
    /// What no task is to get at.
    pub hidden: AgentDirectories,
}

impl Isolation {
    /// Makes what the flags ask for. What is missing is an error if it was named, and a warning if it
    /// was not. Containers get `limit` unless they ask for another.
    pub fn choose(
        config: &Config,
        cgroups: &Result<Arc<Cgroups>, String>,
        limit: Option<Limit>,
        volumes: Arc<VolumeDirectories>,
    ) -> Result<Self, IsolationError> {
        let mut isolators: Vec<Box<dyn Isolator>> = vec![
            Box::new(ResourceLimits::new(limit)),
            Box::new(Hostname),
            Box::new(ProcessUsage::new()),
        ];
        let rotations = config.logs.rotations();
        if rotations.are_any() {
            isolators.push(Box::new(LogRotation(rotations)));
        }
        let keeps_together = keeps_together(config, cgroups)?;
        // First of those with cgroups: its own outlives the others' mistakes.
        if let Ok(cgroups) = cgroups {
            isolators.push(Box::new(Trees::new(Arc::clone(cgroups), keeps_together)));
        }
        let hidden = AgentDirectories::of(config)
            .map_err(|why| IsolationError { what: "--resources".to_owned(), why })?;
        let mut optional = Vec::new();
        for kind in config.isolation.wanted() {
            match make(kind, config, cgroups, &optional, &hidden) {
                Ok(isolator) => {
                    isolators.push(isolator);
                    optional.push(kind);
                }
                Err(why) if config.isolation.is_named(kind) => {
                    return Err(IsolationError { what: format!("--isolation={kind}"), why });
                }
                Err(why) => warn(&kind, &why),
            }
        }
        isolators.extend(cgroups.as_ref().ok().and_then(|it| former(config, it, &optional)));
        if optional.contains(&IsolatorKind::FileSystem) {
            volumes.close();
        }
        // They need to know whether containers have file systems of their own.
        isolators.push(Box::new(EtcFiles { runtime_dir: config.runtime_dir() }));
        isolators.push(Box::new(PersistentVolumes::new(config, volumes)));
        isolators.push(Box::new(SandboxPaths::new(&config.work_dir)));
        isolators.push(Box::new(HostPaths));
        isolators.push(Box::new(SecretVolumes::new(config.runtime_dir())));
        isolators.push(Box::new(ImageVolumes::new(config)));
        if let Some(changes) = ImageChanges::new(config) {
            isolators.push(Box::new(changes));
        }
        for path in config.isolation.programs() {
            let what = || format!("--isolation={}", path.display());
            let program =
                ExternalIsolator::new(path).map_err(|why| IsolationError { what: what(), why })?;
            isolators.push(Box::new(program));
        }
        let names: Vec<&str> = isolators.iter().map(|isolator| isolator.name()).collect();
        tracing::info!(isolators = names.join(","), "isolators enabled");
        Ok(Self { isolators, optional, hidden })
    }

    pub(crate) fn has(&self, kind: IsolatorKind) -> bool {
        self.optional.contains(&kind)
    }

    /// Resources of which containers get no more than they are to.
    pub fn limited(&self) -> Vec<&'static str> {
        let kinds = [(IsolatorKind::Cpu, "cpus"), (IsolatorKind::Memory, "mem")];
        kinds.into_iter().filter(|(kind, _)| self.has(*kind)).map(|(_, name)| name).collect()
    }

    /// Whether processors and memory of containers are limited.
    pub(crate) fn holds_limits(&self) -> bool {
        self.limited().len() == 2
    }
}

fn warn(what: &dyn Display, why: &str) {
    tracing::warn!("{what} is disabled: {why}");
}

/// Whether the kernel is to keep a container's processes together.
fn keeps_together(
    config: &Config,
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

/// What sees to the limits of isolators that are not among these, if an earlier agent may have left any.
fn former(
    config: &Config,
    cgroups: &Arc<Cgroups>,
    chosen: &[IsolatorKind],
) -> Option<Box<dyn Isolator>> {
    let left = |kind, subsystem| {
        let has_any = || files::directories(&cgroups.top(subsystem)).is_ok_and(|it| !it.is_empty());
        (!chosen.contains(&kind) && has_any()).then(|| Arc::clone(cgroups))
    };
    let flags = &config.isolation;
    let cpu =
        left(IsolatorKind::Cpu, Subsystem::Cpu).map(|it| Cpu::new(it, flags.cgroups_enable_cfs));
    let memory = left(IsolatorKind::Memory, Subsystem::Memory);
    let memory = memory.map(|it| Memory::new(it, flags.cgroups_limit_swap));
    (cpu.is_some() || memory.is_some()).then(|| Box::new(InheritedLimits { cpu, memory }) as _)
}

/// The isolator that one builds on.
fn needs(kind: IsolatorKind) -> Option<IsolatorKind> {
    match kind {
        IsolatorKind::Strict | IsolatorKind::OwnIpc | IsolatorKind::Network => {
            Some(IsolatorKind::FileSystem)
        }
        IsolatorKind::Gpus => Some(IsolatorKind::Devices),
        _ => None,
    }
}

/// Makes one isolator beside those that there are already.
fn make(
    kind: IsolatorKind,
    config: &Config,
    cgroups: &Result<Arc<Cgroups>, String>,
    others: &[IsolatorKind],
    hidden: &AgentDirectories,
) -> Result<Box<dyn Isolator>, String> {
    if let Some(needed) = needs(kind).filter(|needed| !others.contains(needed)) {
        return Err(format!("requires the isolator {needed}"));
    }
    let flags = &config.isolation;
    let cgroups = cgroups.clone();
    Ok(match kind {
        IsolatorKind::FileSystem => Box::new(LinuxFilesystem::new(config, hidden)?),
        IsolatorKind::Strict => Box::new(Strict { work_dir: config.work_dir.clone() }),
        IsolatorKind::OwnIpc => Box::new(IpcNamespace::new(&config.linux, &config.work_dir)?),
        IsolatorKind::Network => Box::new(Networks::new(&config.network, &config.work_dir)?),
        IsolatorKind::Ports => Box::new(Ports::new(&config.network, config.runtime_dir())),
        IsolatorKind::Devices => Box::new(Devices::new(cgroups?, config.linux.allowed_devices())?),
        IsolatorKind::Gpus => Box::new(Gpus::new(config, cgroups?)?),
        IsolatorKind::Capabilities => Box::new(LinuxCapabilities::new(&config.linux)?),
        IsolatorKind::Seccomp => Box::new(Seccomp::new(&config.linux)?),
        IsolatorKind::NoNewPrivileges => Box::new(NoNewPrivileges),
        IsolatorKind::OwnPids => Box::new(PidNamespace::new(&config.linux)?),
        IsolatorKind::Disk => Box::new(Disk::new(
            config.runtime_dir(),
            config.work_dir.clone(),
            flags.container_disk_watch_interval,
            flags.enforce_container_disk_quota,
        )),
        IsolatorKind::Xfs => Box::new(Xfs::new(config)?),
        IsolatorKind::Cpu => {
            let cgroups = cgroups?;
            cgroups.open(Subsystem::Cpu)?;
            cgroups.open(Subsystem::Cpuacct)?;
            Box::new(Cpu::new(cgroups, flags.cgroups_enable_cfs))
        }
        IsolatorKind::Memory => {
            let cgroups = cgroups?;
            cgroups.open(Subsystem::Memory)?;
            let memory = Memory::new(cgroups, flags.cgroups_limit_swap);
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
