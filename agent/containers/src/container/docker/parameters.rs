//! Applies one `docker run` parameter. Each group function returns whether it recognized the key.

use agent_model::allocation::Allocation;
use agent_model::allocation::scalar;
use agent_model::stop_timeout;
use protocol::v1::linux_info::IpcMode;
use protocol::v1::{CommandInfo, ContainerInfo, TtyInfo, environment};

use super::values::{self, Parsed, boolean, integer, size};
use super::{DockerOptions, LimitOptions, ProcessOptions, SecurityOptions, mounts, network};
use crate::container::docker_dns::DockerDns;
use crate::images::Runtime;

/// Metadata, settings of the Docker client, and settings that Mesos overrides or current kernels discard.
const HARMLESS: [&str; 17] = [
    "annotation",
    "attach",
    "blkio-weight",
    "detach-keys",
    "disable-content-trust",
    "expose",
    "health-cmd",
    "health-interval",
    "health-retries",
    "health-start-interval",
    "health-start-period",
    "health-timeout",
    "kernel-memory",
    "label",
    "no-healthcheck",
    "rm",
    "sig-proxy",
];

const NATIVE_PLATFORM: &str =
    if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" };

/// Parameters that are accepted only with values that describe the agent's behaviour.
const FIXED: [(&str, &[&str]); 10] = [
    ("cgroupns", &["private"]),
    ("detach", &["false"]),
    ("isolation", &["default"]),
    ("log-driver", &["json-file", "local", "none", "journald", "syslog"]),
    ("oom-kill-disable", &["false"]),
    ("platform", &["linux", NATIVE_PLATFORM]),
    ("publish-all", &["false"]),
    ("restart", &["no"]),
    ("runtime", &["runc"]),
    ("userns", &["host"]),
];

pub(super) fn apply(
    options: &mut DockerOptions,
    info: &mut ContainerInfo,
    command: &mut CommandInfo,
    share: &Allocation,
    key: &str,
    value: &str,
) -> Parsed<()> {
    const REMEDY: &str = "remove it, or add it to the agent's --docker-ignore-parameters";
    if key == "gpus" || (key, value) == ("runtime", "nvidia") {
        const REQUIRES_GPUS: &str =
            "requires the 'gpus' resource, from an agent with the isolator gpu/nvidia";
        return if scalar(&share.resources, "gpus") > 0.0 {
            Ok(())
        } else {
            Err(REQUIRES_GPUS.into())
        };
    }
    let is_applied = HARMLESS.contains(&key)
        || options.logging.add(key, value)
        || process(&mut options.process, command, key, value)?
        || security(&mut options.security, info, key, value)?
        || limits(&mut options.limits, key, value)?
        || container(options, info, key, value)?
        || mounts::apply(options, info, key, value)?
        || network::apply(options, info, share, key, value)?
        || DockerDns::default().add(key, value)?;
    match FIXED.iter().find(|(name, _)| *name == key) {
        None if is_applied => Ok(()),
        None => Err(format!("is not supported; {REMEDY}")),
        Some((_, accepted)) if accepted.contains(&value) => Ok(()),
        Some((_, accepted)) => Err(format!("supports only {}; {REMEDY}", accepted.join(", "))),
    }
}

fn process(
    options: &mut ProcessOptions,
    command: &mut CommandInfo,
    key: &str,
    value: &str,
) -> Parsed<bool> {
    match key {
        "user" => options.user = (!value.is_empty()).then(|| value.into()),
        "group-add" => options.groups.push(value.into()),
        "entrypoint" => options.entrypoint = Some(value.into()),
        "workdir" if value.starts_with('/') => options.working_directory = Some(value.into()),
        "workdir" => return Err("requires an absolute path".into()),
        "init" => options.has_init = boolean(value)?,
        "interactive" => options.is_interactive = boolean(value)?,
        "oom-score-adj" => options.oom_score = Some(integer(value, -1000..=1000)? as i32),
        "stop-signal" => {
            let runtime = Runtime { stop_signal: value.into(), ..Runtime::default() };
            runtime.stop_signal().ok_or("requires a signal, such as SIGQUIT or SIGRTMIN+3")?;
            options.stop_signal = Some(runtime.stop_signal);
        }
        // The core applies it when it kills the task.
        stop_timeout::KEY => {
            stop_timeout::parse(value).ok_or("requires a whole number of seconds, or -1")?;
        }
        "env-file" => options.env_files.push(value.into()),
        "env" => match value.split_once('=') {
            Some(("", _)) => return Err("requires NAME=VALUE".into()),
            Some((name, value)) => {
                let (name, value) = (name.into(), Some(value.into()));
                let variable = environment::Variable { name, value, ..Default::default() };
                command.environment.get_or_insert_default().variables.push(variable);
            }
            // A bare name passes on the executor's variable, which the container has already.
            None => {}
        },
        _ => return Ok(false),
    }
    Ok(true)
}

fn security(
    options: &mut SecurityOptions,
    info: &mut ContainerInfo,
    key: &str,
    value: &str,
) -> Parsed<bool> {
    let linux = &mut info.linux_info;
    match (key, value) {
        ("privileged", _) => options.is_privileged = boolean(value)?,
        ("cap-add", _) => options.cap_add |= values::capability(value)?,
        ("cap-drop", _) => options.cap_drop |= values::capability(value)?,
        ("device", _) => options.devices.push(values::device(value)?),
        ("pid", "host") => linux.get_or_insert_default().share_pid_namespace = Some(true),
        ("ipc", "host") => linux.get_or_insert_default().set_ipc_mode(IpcMode::ShareParent),
        ("uts", "host") => options.shares_uts = true,
        ("pid" | "ipc" | "uts", "" | "private" | "shareable") => {}
        ("pid" | "ipc" | "uts", _) => return Err("supports only host and private".into()),
        ("security-opt", _) => match value.split_once(['=', ':']).unwrap_or((value, "")) {
            ("no-new-privileges", value) => options.no_new_privileges = boolean(value)?,
            ("seccomp", profile) => {
                let seccomp = linux.get_or_insert_default().seccomp.get_or_insert_default();
                seccomp.unconfined = Some(profile == "unconfined");
                seccomp.profile_name = (profile != "unconfined").then(|| profile.into());
            }
            ("apparmor", "unconfined" | "docker-default") | ("label", "disable") => {}
            _ => return Err(
                "supports only no-new-privileges, seccomp, label=disable, and apparmor=unconfined or docker-default"
                    .into(),
            ),
        },
        _ => return Ok(false),
    }
    Ok(true)
}

fn limits(options: &mut LimitOptions, key: &str, value: &str) -> Parsed<bool> {
    // Docker treats 0 as unset.
    let nonzero = |number: i64| (number != 0).then_some(number);
    match key {
        "memory" => options.memory = nonzero(size(value)?),
        "memory-swap" if value == "-1" => options.memory_swap = Some(-1),
        "memory-swap" => options.memory_swap = nonzero(size(value)?),
        "memory-reservation" => options.memory_reservation = nonzero(size(value)?),
        "memory-swappiness" => {
            options.memory_swappiness = Some(integer(value, -1..=100)?).filter(|it| *it >= 0);
        }
        "cpu-shares" => options.cpu_shares = nonzero(integer(value, 0..=262_144)?),
        "cpu-quota" => options.cpu_quota = nonzero(integer(value, -1..=i64::MAX)?),
        "cpu-period" => options.cpu_period = nonzero(integer(value, 0..=1_000_000)?),
        "cpus" => {
            let cpus =
                value.parse::<f64>().ok().filter(|it| *it == 0.0 || (0.01..1e6).contains(it));
            let cpus = cpus.ok_or("requires a number of at least 0.01")?;
            options.cpu_quota = nonzero((cpus * 100_000.0).round() as i64);
        }
        "cpuset-cpus" => options.cpuset_cpus = (!value.is_empty()).then(|| value.into()),
        "cpuset-mems" => options.cpuset_mems = (!value.is_empty()).then(|| value.into()),
        "pids-limit" => options.pids = nonzero(integer(value, -1..=4_194_304)?.max(0)),
        _ => return Ok(false),
    }
    Ok(true)
}

fn container(
    options: &mut DockerOptions,
    info: &mut ContainerInfo,
    key: &str,
    value: &str,
) -> Parsed<bool> {
    match key {
        "name" => options.name = values::container_name(value)?,
        "hostname" => info.hostname = Some(value.into()),
        "domainname" => options.sysctls.push(("kernel.domainname".into(), value.into())),
        "sysctl" => options.sysctls.push(values::sysctl(value)?),
        "ulimit" => info.rlimit_info.get_or_insert_default().rlimits.push(values::ulimit(value)?),
        "tty" => info.tty_info = boolean(value)?.then(TtyInfo::default),
        "pull" if ["always", "missing"].contains(&value) => {
            info.docker.get_or_insert_default().force_pull_image = Some(value == "always");
        }
        "pull" => return Err("supports only always and missing".into()),
        _ => return Ok(false),
    }
    Ok(true)
}
