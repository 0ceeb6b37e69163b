//! POSIX resource limits, by Linux number and by Mesos name.

use std::io;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use protocol::v1::r_limit_info::r_limit::Type;
use serde::{Deserialize, Serialize};

/// One resource limit by its Linux number (`RLIMIT_*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    pub resource: u32,
    pub soft: u64,
    pub hard: u64,
}

impl Limit {
    /// Sets the limit for this process and its future children.
    pub fn apply(&self) -> io::Result<()> {
        Ok(setrlimit(by_number(self.resource)?, self.soft, self.hard)?)
    }
}

/// Returns this process's soft and hard value of a limit, by its Linux number.
pub fn current(resource: u32) -> io::Result<(u64, u64)> {
    Ok(getrlimit(by_number(resource)?)?)
}

/// Returns the Mesos name of a limit's Linux number.
pub fn name(resource: u32) -> &'static str {
    kind_of(resource).unwrap_or_default().as_str_name()
}

pub fn number(kind: Type) -> Option<u32> {
    resource_of(kind).map(|resource| resource as u32)
}

fn kind_of(resource: u32) -> Option<Type> {
    let mut kinds = (0..).map_while(|kind| Type::try_from(kind).ok());
    kinds.find(|kind| number(*kind) == Some(resource))
}

fn by_number(resource: u32) -> Result<Resource, Errno> {
    kind_of(resource).and_then(resource_of).ok_or(Errno::EINVAL)
}

fn resource_of(kind: Type) -> Option<Resource> {
    Some(match kind {
        Type::Unknown => return None,
        Type::RlmtAs => Resource::RLIMIT_AS,
        Type::RlmtCore => Resource::RLIMIT_CORE,
        Type::RlmtCpu => Resource::RLIMIT_CPU,
        Type::RlmtData => Resource::RLIMIT_DATA,
        Type::RlmtFsize => Resource::RLIMIT_FSIZE,
        Type::RlmtLocks => Resource::RLIMIT_LOCKS,
        Type::RlmtMemlock => Resource::RLIMIT_MEMLOCK,
        Type::RlmtMsgqueue => Resource::RLIMIT_MSGQUEUE,
        Type::RlmtNice => Resource::RLIMIT_NICE,
        Type::RlmtNofile => Resource::RLIMIT_NOFILE,
        Type::RlmtNproc => Resource::RLIMIT_NPROC,
        Type::RlmtRss => Resource::RLIMIT_RSS,
        Type::RlmtRtprio => Resource::RLIMIT_RTPRIO,
        Type::RlmtRttime => Resource::RLIMIT_RTTIME,
        Type::RlmtSigpending => Resource::RLIMIT_SIGPENDING,
        Type::RlmtStack => Resource::RLIMIT_STACK,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_limits_match_the_table_in_proc() {
        let table = std::fs::read_to_string("/proc/self/limits").expect("read");
        for (resource, row) in (0..).zip(table.lines().skip(1)) {
            let hard = row[26..].split_whitespace().nth(1).expect("a column");
            assert_eq!(current(resource).expect(row).1, hard.parse().unwrap_or(u64::MAX), "{row}");
        }
        assert!(Limit { resource: 99, soft: 0, hard: 0 }.apply().is_err());
    }
}
