//! Isolator `posix/rlimits`: applies `ContainerInfo.rlimit_info`.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::rlimit::{Limit, number};
use caps::{CapSet, Capability};
use nix::sys::resource::{Resource, getrlimit};
use protocol::v1;
use protocol::v1::r_limit_info::RLimit;

use crate::container::Container;
use crate::isolators::Isolator;

/// The open file limit that containers inherit from a Docker daemon.
const DOCKER_OPEN_FILES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct ResourceLimits {
    /// The default limit, unless the container requests another.
    default_limit: Option<Limit>,
}

impl ResourceLimits {
    pub(crate) fn new(default_limit: Option<Limit>) -> Self {
        Self { default_limit }
    }
}

impl Isolator for ResourceLimits {
    fn name(&self) -> &'static str {
        "posix/rlimits"
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.prepare(container, spec)?;
        let max = std::fs::read_to_string("/proc/sys/fs/nr_open").ok();
        let max = max.and_then(|text| text.trim().parse().ok()).unwrap_or(u64::MAX);
        if spec.limits.iter().any(|limit| limit.resource == libc::RLIMIT_NOFILE && limit.hard > max)
        {
            return Err(IsolateError::Refused(format!(
                "the limit of open files exceeds fs.nr_open, {max}"
            )));
        }
        Ok(())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let info = container.info.as_ref().and_then(|info| info.rlimit_info.as_ref());
        // The container's own limits come later and override it.
        spec.limits = self.default_limit.into_iter().collect();
        if spec.docker.is_some()
            && let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        {
            spec.limits = vec![Limit {
                resource: libc::RLIMIT_NOFILE,
                soft: hard.min(DOCKER_OPEN_FILES),
                hard,
            }];
        }
        spec.limits.extend(info.map(resolve).transpose()?.into_iter().flatten());
        if container.is_confined() {
            spec.limits.iter_mut().for_each(fit_locked_memory);
        }
        if !spec.has_root_authority() {
            spec.limits.iter().try_for_each(check_priority)?;
        }
        Ok(())
    }
}

/// Lowers a limit of locked memory to the agent's own if the agent cannot raise that, as in a system container.
fn fit_locked_memory(limit: &mut Limit) {
    if limit.resource == libc::RLIMIT_MEMLOCK
        && !caps::has_cap(None, CapSet::Effective, Capability::CAP_SYS_RESOURCE).unwrap_or(true)
        && let Ok((_, max)) = getrlimit(Resource::RLIMIT_MEMLOCK)
    {
        (limit.soft, limit.hard) = (limit.soft.min(max), limit.hard.min(max));
    }
}

/// Rejects priority limits above the agent's for non-root users. They would take CPU time from others regardless of
/// cgroups.
fn check_priority(limit: &Limit) -> Result<(), IsolateError> {
    let (resource, name) = match limit.resource {
        libc::RLIMIT_NICE => (Resource::RLIMIT_NICE, "RLMT_NICE"),
        libc::RLIMIT_RTPRIO => (Resource::RLIMIT_RTPRIO, "RLMT_RTPRIO"),
        _ => return Ok(()),
    };
    match getrlimit(resource) {
        Ok((_, max)) if limit.hard <= max => Ok(()),
        Ok((_, max)) => {
            Err(IsolateError::Refused(format!("{name}: the maximum for non-root users is {max}")))
        }
        Err(error) => {
            Err(IsolateError::Io { doing: format!("cannot read {name}"), source: error.into() })
        }
    }
}

fn resolve(info: &v1::RLimitInfo) -> Result<Vec<Limit>, IsolateError> {
    info.rlimits.iter().map(resolve_one).collect()
}

/// Resolves one limit. It needs both values, or neither for unlimited.
fn resolve_one(limit: &RLimit) -> Result<Limit, IsolateError> {
    let resource = number(limit.r#type())
        .ok_or_else(|| IsolateError::Refused("unknown rlimit type".to_owned()))?;
    let name = limit.r#type().as_str_name();
    let (soft, hard) = match (limit.soft, limit.hard) {
        (Some(soft), Some(hard)) if soft <= hard => (soft, hard),
        (Some(_), Some(_)) => {
            return Err(IsolateError::Refused(format!(
                "{name}: the soft limit exceeds the hard limit"
            )));
        }
        (None, None) => (libc::RLIM_INFINITY, libc::RLIM_INFINITY),
        _ => {
            return Err(IsolateError::Refused(format!(
                "{name}: set both the soft and the hard limit, or neither"
            )));
        }
    };
    Ok(Limit { resource, soft, hard })
}

#[cfg(test)]
mod tests {
    use protocol::v1::r_limit_info::r_limit::Type;

    use super::*;

    fn check(soft: Option<u64>, hard: Option<u64>, expected: Option<(u64, u64)>) {
        let limit = RLimit { r#type: Some(Type::RlmtNofile.into()), soft, hard };
        let resolved = resolve_one(&limit).ok().map(|limit| (limit.soft, limit.hard));
        assert_eq!(resolved, expected);
    }

    #[test]
    fn limits_need_both_values_or_neither() {
        check(Some(1), Some(2), Some((1, 2)));
        check(None, None, Some((libc::RLIM_INFINITY, libc::RLIM_INFINITY)));
        check(Some(3), Some(2), None);
        check(Some(1), None, None);
        check(None, Some(1), None);
    }

    #[test]
    fn an_unknown_limit_type_is_rejected() {
        assert!(resolve_one(&RLimit::default()).is_err());
    }
}
