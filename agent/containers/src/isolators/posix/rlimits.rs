//! Isolator `posix/rlimits`: applies a container's resource limits.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::rlimit::{Limit, number};
use caps::{CapSet, Capability};
use container_model::Ulimit;
use nix::sys::resource::{Resource, getrlimit};
use protocol::v1::r_limit_info::r_limit::Type;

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
        for limit in &container.settings.process.ulimits {
            spec.limits.push(resolve(limit)?);
        }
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

fn resolve(Ulimit { name, soft, hard }: &Ulimit) -> Result<Limit, IsolateError> {
    let kind = Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()));
    let resource = kind
        .and_then(number)
        .ok_or_else(|| IsolateError::Refused("unknown rlimit type".to_owned()))?;
    let value = |number: i64| u64::try_from(number).unwrap_or(libc::RLIM_INFINITY);
    Ok(Limit { resource, soft: value(*soft), hard: value(*hard) })
}
