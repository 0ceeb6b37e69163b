//! Adds one parameter to the options. Each function ignores the flags of the others.

use crate::flag::Flag;
use crate::linux::{Sysctl, Ulimit, capability, signal};
use crate::logging::LogDriver;
use crate::options::{AWAITS_CLIENT, LimitOptions, Options, ProcessOptions, SecurityOptions};
use crate::values::{self, Error, Parsed, boolean, integer, size};

const NATIVE_PLATFORM: &str =
    if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" };

impl Options {
    /// Parses all parameters. Also returns the error and position of each rejected one.
    pub fn parse<'a>(
        is_privileged: bool,
        parameters: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> (Self, Vec<(usize, Error)>) {
        let (mut options, mut errors) = (Self::default(), Vec::new());
        options.security.is_privileged = is_privileged;
        for (index, (key, value)) in parameters.into_iter().enumerate() {
            let flag = Flag::parse(key).ok_or_else(|| "is not a flag of `docker run`".into());
            let added = flag.and_then(|flag| options.add(flag, value));
            errors.extend(added.err().map(|error| (index, error)));
        }
        (options, errors)
    }

    /// Parses a single parameter.
    pub fn of(flag: Flag, value: &str) -> Parsed<Self> {
        let mut options = Self::default();
        options.add(flag, value).map(|()| options)
    }

    fn add(&mut self, flag: Flag, value: &str) -> Parsed<()> {
        // These values describe what the agent does anyway.
        let only = |accepted: &[&str]| {
            accepted.contains(&value).then_some(()).ok_or_else(|| Error::only(&accepted.join(", ")))
        };
        let (name, assigned) = value.split_once('=').unwrap_or_default();
        match (flag, value) {
            (Flag::Metadata, AWAITS_CLIENT) => self.awaits_client = true,
            (Flag::Name, _) => self.name = values::container_name(value)?,
            (Flag::Domainname, _) => self.sysctls.push(Sysctl::new("kernel.domainname", value)?),
            (Flag::Sysctl, _) => self.sysctls.push(Sysctl::new(name, assigned)?),
            (Flag::Pull, "always" | "missing") => self.force_pull = Some(value == "always"),
            (Flag::Pull, "never") => return Err(Error::only("always and missing")),
            (Flag::Pull, _) => return Err("must be always or missing".into()),
            (Flag::LogDriver, _) => self.logging.driver = LogDriver::parse(value)?,
            (Flag::LogOpt, _) => drop(self.logging.options.insert(name.into(), assigned.into())),
            (Flag::Gpus, _) | (Flag::Runtime, "nvidia") => self.requires_gpus = true,
            (Flag::Runtime, _) => only(&["runc"])?,
            (Flag::Cgroupns, _) => only(&["private"])?,
            (Flag::Detach | Flag::OomKillDisable | Flag::PublishAll, _) => only(&["false"])?,
            (Flag::Isolation, _) => only(&["default"])?,
            (Flag::Platform, _) => only(&["linux", NATIVE_PLATFORM])?,
            (Flag::Restart, _) => only(&["no"])?,
            (Flag::Userns, _) => only(&["host"])?,
            (Flag::Unsupported, _) => return Err(Error::Unsupported("is not supported".into())),
            _ => {}
        }
        process(&mut self.process, flag, value)?;
        security(&mut self.security, flag, value)?;
        limits(&mut self.limits, flag, value)?;
        self.mounts.add(flag, value)?;
        self.network.add(flag, value)
    }
}

fn process(options: &mut ProcessOptions, flag: Flag, value: &str) -> Parsed<()> {
    match flag {
        Flag::User => options.user = (!value.is_empty()).then(|| value.into()),
        Flag::GroupAdd => options.groups.push(value.into()),
        Flag::Entrypoint => options.entrypoint = Some(value.into()),
        Flag::Workdir if value.starts_with('/') => options.working_directory = Some(value.into()),
        Flag::Workdir => return Err("requires an absolute path".into()),
        Flag::Init => options.has_init = boolean(value)?,
        Flag::Tty => options.has_tty = Some(boolean(value)?),
        Flag::Interactive => options.is_interactive = boolean(value)?,
        Flag::OomScoreAdj => options.oom_score = Some(integer(value, -1000..=1000)? as i32),
        Flag::Ulimit => options.ulimits.push(Ulimit::parse(value)?),
        Flag::StopSignal => {
            let number = signal(value).ok_or("requires a signal, such as SIGQUIT or SIGRTMIN+3")?;
            options.stop_signal = Some(number);
        }
        // The agent's core applies it when it kills the task.
        Flag::StopTimeout if value.parse::<i64>().is_err() => {
            return Err("requires a whole number of seconds, or -1".into());
        }
        Flag::EnvFile => options.env_files.push(value.into()),
        Flag::Env => match value.split_once('=') {
            Some(("", _)) => return Err("requires NAME=VALUE".into()),
            Some((name, value)) => options.variables.push((name.into(), value.into())),
            // A bare name passes on the executor's variable, which the container has already.
            None => {}
        },
        _ => {}
    }
    Ok(())
}

fn security(options: &mut SecurityOptions, flag: Flag, value: &str) -> Parsed<()> {
    const SUPPORTED: &str =
        "no-new-privileges, seccomp, label=disable, and apparmor=unconfined or docker-default";
    let is_shared = || match value {
        "host" | "" | "private" | "shareable" => Ok(value == "host"),
        _ if value == "none" || value.starts_with("container:") => {
            Err(Error::only("host and private"))
        }
        _ => Err("must be host or private".into()),
    };
    match flag {
        Flag::Privileged => options.is_privileged = boolean(value)?,
        Flag::CapAdd => options.cap_add |= capability(value)?,
        Flag::CapDrop => options.cap_drop |= capability(value)?,
        Flag::Device => options.devices.push(values::device(value)?),
        Flag::Pid => options.shares_pids |= is_shared()?,
        Flag::Ipc => options.shares_ipc |= is_shared()?,
        Flag::Uts => options.shares_uts |= is_shared()?,
        Flag::SecurityOpt => match value.split_once(['=', ':']).unwrap_or((value, "")) {
            ("no-new-privileges", value) => options.no_new_privileges = boolean(value)?,
            ("seccomp", profile) => options.seccomp = Some(profile.into()),
            ("apparmor", "unconfined" | "docker-default") | ("label", "disable") => {}
            ("apparmor" | "label" | "systempaths" | "writable-cgroups", _) => {
                return Err(Error::only(SUPPORTED));
            }
            _ => return Err(format!("supports only {SUPPORTED}").into()),
        },
        _ => {}
    }
    Ok(())
}

fn limits(options: &mut LimitOptions, flag: Flag, value: &str) -> Parsed<()> {
    // Docker treats 0 as unset.
    let nonzero = |number: i64| (number != 0).then_some(number);
    match flag {
        Flag::Memory => options.memory = nonzero(size(value)?),
        Flag::MemorySwap if value == "-1" => options.memory_swap = Some(-1),
        Flag::MemorySwap => options.memory_swap = nonzero(size(value)?),
        Flag::MemoryReservation => options.memory_reservation = nonzero(size(value)?),
        Flag::MemorySwappiness => {
            options.memory_swappiness = Some(integer(value, -1..=100)?).filter(|it| *it >= 0);
        }
        Flag::CpuShares => options.cpu_shares = nonzero(integer(value, 0..=262_144)?),
        Flag::CpuQuota | Flag::CpuPeriod if integer(value, 1..=999).is_ok() => {
            return Err("requires at least 1000 microseconds".into());
        }
        Flag::CpuQuota => options.cpu_quota = nonzero(integer(value, -1..=i64::MAX)?),
        Flag::CpuPeriod => options.cpu_period = nonzero(integer(value, 0..=1_000_000)?),
        Flag::Cpus => {
            let cpus =
                value.parse::<f64>().ok().filter(|it| *it == 0.0 || (0.01..1e6).contains(it));
            let cpus = cpus.ok_or("requires a number of at least 0.01")?;
            options.cpu_quota = nonzero((cpus * 100_000.0).round() as i64);
        }
        Flag::CpusetCpus => options.cpuset_cpus = values::cpuset(value)?,
        Flag::CpusetMems => options.cpuset_mems = values::cpuset(value)?,
        Flag::PidsLimit => options.pids = nonzero(integer(value, -1..=4_194_304)?.max(0)),
        _ => {}
    }
    Ok(())
}
