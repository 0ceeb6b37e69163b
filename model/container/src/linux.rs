//! The kernel's names: capabilities, signals, resource limits and sysctls.

use std::fmt;

use crate::values::{Parsed, integer};

/// The capabilities by number, without `CAP_`.
#[rustfmt::skip]
pub const CAPABILITIES: [&str; 41] = [
    "CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP",
    "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW", "IPC_LOCK", "IPC_OWNER",
    "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT", "SYS_ADMIN", "SYS_BOOT", "SYS_NICE",
    "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP",
    "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG", "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF",
    "CHECKPOINT_RESTORE",
];
/// The signals from 1, which x86-64 and arm64 number alike.
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT/IOT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD/CLD \
    CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO/POLL PWR SYS";
/// The real-time signals, as Docker numbers them.
const RTMIN: i32 = 34;
const RTMAX: i32 = 64;
const LIMITS: &str = "as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack";
const IPC_SYSCTL_PREFIXES: [&str; 4] = ["kernel.msg", "kernel.sem", "kernel.shm", "fs.mqueue."];

pub(crate) fn capability(text: &str) -> Parsed<u64> {
    let name = text.to_ascii_uppercase();
    if name == "ALL" {
        return Ok(u64::MAX);
    }
    let number = CAPABILITIES.iter().position(|known| *known == name.trim_start_matches("CAP_"));
    Ok(1 << number.ok_or_else(|| format!("names the unknown capability '{text}'"))?)
}

/// Lists the capabilities in a bit set, without `CAP_`.
pub fn capability_names(bits: u64) -> impl Iterator<Item = &'static str> {
    let all = CAPABILITIES.into_iter().enumerate();
    all.filter_map(move |(number, name)| ((bits >> number) & 1 == 1).then_some(name))
}

/// Returns a name such as `SIGINT`, or the number of a real-time signal.
pub fn signal_name(number: i32) -> String {
    let mut names = (1..).zip(SIGNALS.split(' ')).filter(|(known, _)| *known == number);
    let name = names.next().and_then(|(_, names)| names.split('/').next());
    name.map_or_else(|| number.to_string(), |name| format!("SIG{name}"))
}

/// Parses a signal's number, or its name with or without `SIG`.
pub fn signal(text: &str) -> Option<i32> {
    let name = text.to_uppercase();
    let name = name.trim_start_matches("SIG");
    let real_time = |prefix, base: i32| {
        let offset = name.strip_prefix(prefix)?;
        let number =
            base.checked_add(if offset.is_empty() { 0 } else { offset.parse().ok()? })?;
        (RTMIN..=RTMAX).contains(&number).then_some(number)
    };
    let index = SIGNALS.split(' ').position(|names| names.split('/').any(|known| known == name));
    let number = index.map(|index| index as i32 + 1).or(name.parse().ok());
    let number = number.filter(|number| (1..=RTMAX).contains(number));
    number.or(real_time("RTMIN", RTMIN)).or(real_time("RTMAX", RTMAX))
}

/// A resource limit, written as `NAME=SOFT[:HARD]`. -1 is unlimited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ulimit {
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}

impl Ulimit {
    pub(crate) fn parse(text: &str) -> Parsed<Self> {
        let (name, values) = text.split_once('=').ok_or("requires NAME=SOFT[:HARD]")?;
        if !LIMITS.split(' ').any(|known| known.eq_ignore_ascii_case(name)) {
            return Err(format!("names the unknown limit '{name}'").into());
        }
        let (soft, hard) = values.split_once(':').unwrap_or((values, values));
        let (soft, hard) = (integer(soft, -1..=i64::MAX)?, integer(hard, -1..=i64::MAX)?);
        if soft as u64 > hard as u64 {
            return Err("has a soft limit above the hard limit".into());
        } else if name.eq_ignore_ascii_case("nofile") && !(0..1 << 31).contains(&hard) {
            return Err("exceeds the kernel's maximum of open files; use 1048576".into());
        }
        Ok(Self { name: name.into(), soft, hard })
    }
}

impl fmt::Display for Ulimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}:{}", self.name, self.soft, self.hard)
    }
}

/// A Linux namespace that has its own sysctls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Namespace {
    Network,
    Ipc,
    Uts,
}

/// A kernel setting, written as `NAME=VALUE`. The container's `namespace` must be private.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sysctl {
    pub name: String,
    pub value: String,
    pub namespace: Namespace,
}

impl Sysctl {
    /// Fails unless the name belongs to a namespace.
    pub fn new(name: &str, value: &str) -> Parsed<Self> {
        let namespace = if !crate::values::is_dotted_name(name) {
            return Err("requires NAME=VALUE, such as net.core.somaxconn=1024".into());
        } else if name.starts_with("net.") {
            Namespace::Network
        } else if IPC_SYSCTL_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            Namespace::Ipc
        } else if name == "kernel.domainname" {
            Namespace::Uts
        } else {
            let cause = "which is not in a private namespace; set it on the hosts";
            return Err(format!("cannot set {name}, {cause}").into());
        };
        Ok(Self { name: name.into(), value: value.into(), namespace })
    }
}

impl fmt::Display for Sysctl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value)
    }
}
