//! Parses the value of one flag into its typed form.

use std::net::IpAddr;
use std::path::PathBuf;

use crate::flag::Flag;
use crate::linux::{Sysctl, Ulimit, capability, signal};
use crate::logging::LogDriver;
use crate::mounts::{self, Mount};
use crate::network::{self, Published};
use crate::options::Seccomp;
use crate::values::{self, DeviceMapping, Error, Parsed, boolean, integer, size};

/// The value of a `label` parameter that makes a container wait for a client, which then receives all of its output.
pub const AWAITS_CLIENT: &str = "mesolith.attach=client";

const NATIVE_PLATFORM: &str =
    if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" };

/// What one parameter requests, however it is spelled. The fields of [`Options`](crate::Options) describe the values.
#[derive(Debug, Clone, PartialEq)]
pub enum Setting {
    /// Metadata, or a value that describes what the agent does anyway.
    NoEffect,
    AwaitsClient,
    Name(Option<String>),
    ForcePull(bool),
    RequiresGpus,
    Sysctl(Sysctl),
    LogDriver(LogDriver),
    LogOption(String, String),

    User(Option<String>),
    Group(String),
    Entrypoint(String),
    WorkingDirectory(String),
    Init(bool),
    Tty(bool),
    Interactive(bool),
    OomScore(i32),
    Ulimit(Ulimit),
    StopSignal(i32),
    StopTimeout(i64),
    EnvFile(PathBuf),
    Variable(String, String),

    Privileged(bool),
    CapAdd(u64),
    CapDrop(u64),
    Device(DeviceMapping),
    SharesPids(bool),
    SharesIpc(bool),
    SharesUts(bool),
    NoNewPrivileges(bool),
    Seccomp(Seccomp),
    SkipsAppArmor(bool),

    Memory(Option<i64>),
    MemorySwap(Option<i64>),
    MemoryReservation(Option<i64>),
    MemorySwappiness(Option<i64>),
    CpuShares(Option<i64>),
    CpuQuota(Option<i64>),
    CpuPeriod(Option<i64>),
    CpusetCpus(Option<String>),
    CpusetMems(Option<String>),
    PidsLimit(Option<i64>),

    ReadOnly(bool),
    ShmSize(Option<u64>),
    /// A mount with an option that only Docker supports still stores data, if a Mesos agent runs it.
    Mount {
        mount: Box<Mount>,
        unsupported_option: Option<String>,
    },
    SeedVolume(String, PathBuf),
    VolumeDriver(String),

    Network(String),
    Address(IpAddr),
    Publish(Published),
    Hostname(String),
    Nameserver(IpAddr),
    DnsSearch(String),
    DnsOption(String),
    ExtraHost(String, Option<IpAddr>),
}

impl Setting {
    pub(crate) fn parse(flag: Flag, value: &str) -> Parsed<Self> {
        for parse in [general, process, security, limit, mounts::parse, network::parse] {
            if let Some(setting) = parse(flag, value)? {
                return Ok(setting);
            }
        }
        Ok(Self::NoEffect)
    }
}

// Each of these functions returns `None` for the flags of the others.

fn general(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    let only = |accepted: &[&str]| {
        let setting = accepted.contains(&value).then_some(Setting::NoEffect);
        setting.ok_or_else(|| Error::only(&accepted.join(", ")))
    };
    let (name, assigned) = value.split_once('=').unwrap_or_default();
    Ok(Some(match (flag, value) {
        (Flag::Metadata, AWAITS_CLIENT) => Setting::AwaitsClient,
        (Flag::Name, _) => Setting::Name(values::container_name(value)?),
        (Flag::Domainname, _) => Setting::Sysctl(Sysctl::new("kernel.domainname", value)?),
        (Flag::Sysctl, _) => Setting::Sysctl(Sysctl::new(name, assigned)?),
        (Flag::Pull, "always" | "missing") => Setting::ForcePull(value == "always"),
        (Flag::Pull, "never") => return Err(Error::only("always and missing")),
        (Flag::Pull, _) => return Err("must be always or missing".into()),
        (Flag::LogDriver, _) => Setting::LogDriver(LogDriver::parse(value)?),
        (Flag::LogOpt, _) => Setting::LogOption(name.into(), assigned.into()),
        (Flag::Gpus, _) | (Flag::Runtime, "nvidia") => Setting::RequiresGpus,
        (Flag::Runtime, _) => only(&["runc"])?,
        (Flag::Cgroupns, _) => only(&["private"])?,
        (Flag::Detach | Flag::OomKillDisable | Flag::PublishAll, _) => only(&["false"])?,
        (Flag::Isolation, _) => only(&["default"])?,
        (Flag::Platform, _) => only(&["linux", NATIVE_PLATFORM])?,
        (Flag::Restart, _) => only(&["no"])?,
        (Flag::Userns, _) => only(&["host"])?,
        (Flag::Unsupported, _) => return Err(Error::Unsupported("is not supported".into())),
        _ => return Ok(None),
    }))
}

fn process(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    Ok(Some(match flag {
        Flag::User => Setting::User((!value.is_empty()).then(|| value.into())),
        Flag::GroupAdd => Setting::Group(value.into()),
        Flag::Entrypoint => Setting::Entrypoint(value.into()),
        Flag::Workdir if value.starts_with('/') => Setting::WorkingDirectory(value.into()),
        Flag::Workdir => return Err("requires an absolute path".into()),
        Flag::Init => Setting::Init(boolean(value)?),
        Flag::Tty => Setting::Tty(boolean(value)?),
        Flag::Interactive => Setting::Interactive(boolean(value)?),
        Flag::OomScoreAdj => Setting::OomScore(integer(value, -1000..=1000)? as i32),
        Flag::Ulimit => Setting::Ulimit(Ulimit::parse(value)?),
        Flag::StopSignal => Setting::StopSignal(
            signal(value).ok_or("requires a signal, such as SIGQUIT or SIGRTMIN+3")?,
        ),
        Flag::StopTimeout => Setting::StopTimeout(
            value.parse().map_err(|_| "requires a whole number of seconds, or -1")?,
        ),
        Flag::EnvFile => Setting::EnvFile(value.into()),
        Flag::Env => match value.split_once('=') {
            Some(("", _)) => return Err("requires NAME=VALUE".into()),
            Some((name, value)) => Setting::Variable(name.into(), value.into()),
            // A bare name passes on the executor's variable, which the container has already.
            None => Setting::NoEffect,
        },
        _ => return Ok(None),
    }))
}

fn security(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    const SUPPORTED: &str =
        "no-new-privileges, seccomp, label=disable, and apparmor=unconfined or docker-default";
    let is_shared = || match value {
        "host" | "" | "private" | "shareable" => Ok(value == "host"),
        _ if value == "none" || value.starts_with("container:") => {
            Err(Error::only("host and private"))
        }
        _ => Err("must be host or private".into()),
    };
    Ok(Some(match flag {
        Flag::Privileged => Setting::Privileged(boolean(value)?),
        Flag::CapAdd => Setting::CapAdd(capability(value)?),
        Flag::CapDrop => Setting::CapDrop(capability(value)?),
        Flag::Device => Setting::Device(values::device(value)?),
        Flag::Pid => Setting::SharesPids(is_shared()?),
        Flag::Ipc => Setting::SharesIpc(is_shared()?),
        Flag::Uts => Setting::SharesUts(is_shared()?),
        Flag::SecurityOpt => match value.split_once(['=', ':']).unwrap_or((value, "")) {
            ("no-new-privileges", value) => Setting::NoNewPrivileges(boolean(value)?),
            ("seccomp", "unconfined") => Setting::Seccomp(Seccomp::Unconfined),
            ("seccomp", profile) => Setting::Seccomp(Seccomp::Profile(profile.into())),
            ("apparmor", "unconfined") => Setting::SkipsAppArmor(true),
            ("apparmor", "docker-default") => Setting::SkipsAppArmor(false),
            ("label", "disable") => Setting::NoEffect,
            ("apparmor" | "label" | "systempaths" | "writable-cgroups", _) => {
                return Err(Error::only(SUPPORTED));
            }
            _ => return Err(format!("supports only {SUPPORTED}").into()),
        },
        _ => return Ok(None),
    }))
}

fn limit(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    // Docker treats 0 as unset.
    let nonzero = |number: i64| (number != 0).then_some(number);
    Ok(Some(match flag {
        Flag::Memory => Setting::Memory(nonzero(size(value)?)),
        Flag::MemorySwap if value == "-1" => Setting::MemorySwap(Some(-1)),
        Flag::MemorySwap => Setting::MemorySwap(nonzero(size(value)?)),
        Flag::MemoryReservation => Setting::MemoryReservation(nonzero(size(value)?)),
        Flag::MemorySwappiness => {
            Setting::MemorySwappiness(Some(integer(value, -1..=100)?).filter(|it| *it >= 0))
        }
        Flag::CpuShares => Setting::CpuShares(nonzero(integer(value, 0..=262_144)?)),
        Flag::CpuQuota | Flag::CpuPeriod if integer(value, 1..=999).is_ok() => {
            return Err("requires at least 1000 microseconds".into());
        }
        Flag::CpuQuota => Setting::CpuQuota(nonzero(integer(value, -1..=i64::MAX)?)),
        Flag::CpuPeriod => Setting::CpuPeriod(nonzero(integer(value, 0..=1_000_000)?)),
        Flag::Cpus => {
            let cpus =
                value.parse::<f64>().ok().filter(|it| *it == 0.0 || (0.01..1e6).contains(it));
            let cpus = cpus.ok_or("requires a number of at least 0.01")?;
            Setting::CpuQuota(nonzero((cpus * 100_000.0).round() as i64))
        }
        Flag::CpusetCpus => Setting::CpusetCpus(values::cpuset(value)?),
        Flag::CpusetMems => Setting::CpusetMems(values::cpuset(value)?),
        Flag::PidsLimit => Setting::PidsLimit(nonzero(integer(value, -1..=4_194_304)?.max(0))),
        _ => return Ok(None),
    }))
}
