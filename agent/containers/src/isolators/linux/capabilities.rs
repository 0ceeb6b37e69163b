//! Isolator `linux/capabilities`: grants requested capabilities within the operator's bounding set.

use agent_config::linux::LinuxFlags;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::capabilities::{Capabilities, bits, members};
use caps::{CapSet, Capability};
use protocol::v1::capability_info::Capability as Named;
use protocol::v1::{CapabilityInfo, LinuxInfo};

use crate::container::Container;
use crate::isolators::Isolator;

/// The API's number for the capability that the kernel numbers 0.
const FIRST: i32 = Named::Chown as i32;

/// The capability policy. Each set is a bit mask of the kernel's numbers.
#[derive(Debug)]
pub(crate) struct LinuxCapabilities {
    /// The default for containers that request none.
    effective: Option<u64>,
    /// The maximum that a container may request.
    bounding: Option<u64>,
    /// The agent's permitted set.
    own: u64,
}

impl LinuxCapabilities {
    /// Fails if the flags conflict or the agent cannot change capabilities.
    pub(crate) fn new(flags: &LinuxFlags) -> Result<Self, String> {
        let own = caps::read(None, CapSet::Permitted).map_err(|error| error.to_string())?;
        if !own.contains(&Capability::CAP_SETPCAP) {
            return Err("the agent lacks the capability CAP_SETPCAP".to_owned());
        }
        let read = |info: &Option<CapabilityInfo>| info.as_ref().map(read).transpose();
        let (effective, bounding) =
            (read(&flags.effective_capabilities)?, read(&flags.bounding_capabilities)?);
        if let (Some(effective), Some(bounding)) = (effective, bounding) {
            check(effective, bounding, "outside of --bounding-capabilities")?;
        }
        if bounding.is_none() {
            tracing::warn!(
                "--bounding-capabilities is not set: any task may request all capabilities of the agent, \
                 including access to every file"
            );
        }
        Ok(Self { effective, bounding, own: bits(&own) })
    }

    /// Returns the container's capabilities, or `None` to keep its user's defaults.
    #[expect(deprecated, reason = "older frameworks send 'capability_info'")]
    fn decide(&self, container: &Container, is_root: bool) -> Result<Option<Capabilities>, String> {
        let linux = container.linux().cloned().unwrap_or_default();
        // `capability_info` is the old name of `effective_capabilities`.
        let requested = match (&linux.capability_info, &linux.effective_capabilities) {
            (Some(_), Some(_)) => {
                return Err(
                    "set only one of 'capability_info' and 'effective_capabilities'".to_owned()
                );
            }
            (old, new) => new.as_ref().or(old.as_ref()).map(read).transpose()?,
        };
        let effective = requested.or(self.effective);
        let bounding = linux.bounding_capabilities.as_ref().map(read).transpose()?;
        if let (Some(bounding), Some(allowed)) = (bounding, self.bounding) {
            check(bounding, allowed, "not allowed by this agent")?;
        }
        let Some(bounding) = bounding.or(self.bounding).or(effective) else { return Ok(None) };
        let effective = effective.unwrap_or(if is_root { bounding & self.own } else { 0 });
        check(effective, bounding, "outside the bounding set")?;
        check(effective, self.own, "not held by the agent")?;
        // A root program starts with the whole bounding set, including one that a client launches in the container
        // later.
        let bounding = if is_root { effective } else { bounding & self.own };
        Ok(Some(Capabilities { effective, bounding }))
    }
}

impl Isolator for LinuxCapabilities {
    fn name(&self) -> &'static str {
        "linux/capabilities"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.capabilities =
            self.decide(container, spec.is_root()).map_err(IsolateError::Refused)?;
        Ok(())
    }
}

/// Returns whether a container requests any capabilities.
#[expect(deprecated, reason = "older frameworks send 'capability_info'")]
pub(crate) fn are_requested(linux: &LinuxInfo) -> bool {
    let LinuxInfo { capability_info, effective_capabilities, bounding_capabilities, .. } = linux;
    [capability_info, effective_capabilities, bounding_capabilities].iter().any(|it| it.is_some())
}

pub(crate) fn read(info: &CapabilityInfo) -> Result<u64, String> {
    info.capabilities.iter().try_fold(0, |bits, number| {
        let bit = number.checked_sub(FIRST).filter(|_| Named::try_from(*number).is_ok());
        match bit.and_then(|bit| u32::try_from(bit).ok()) {
            Some(bit) => Ok(bits | 1 << bit),
            None => Err("unknown capability".to_owned()),
        }
    })
}

/// Fails with the names of the capabilities in `some` that are not in `all`.
pub(crate) fn check(some: u64, all: u64, why: &str) -> Result<(), String> {
    let mut names: Vec<String> = members(some & !all).iter().map(ToString::to_string).collect();
    names.sort_unstable();
    if names.is_empty() { Ok(()) } else { Err(format!("{} are {why}", names.join(", "))) }
}

#[cfg(test)]
mod tests {
    use protocol::v1::ContainerInfo;

    use super::*;

    const CHOWN: u64 = 1;
    const KILL: u64 = 1 << 5;
    const NET_RAW: u64 = 1 << 13;

    fn info(bits: u64) -> CapabilityInfo {
        let numbers = (0..41).filter(|bit| bits & (1 << bit) != 0).map(|bit| FIRST + bit);
        CapabilityInfo { capabilities: numbers.collect() }
    }

    /// Checks the result for a request and operator flags, each given as (effective, bounding).
    fn check(
        requested: (Option<u64>, Option<u64>),
        operator: (Option<u64>, Option<u64>),
        is_root: bool,
        expected: Result<Option<(u64, u64)>, &str>,
    ) {
        let linux = LinuxInfo {
            effective_capabilities: requested.0.map(info),
            bounding_capabilities: requested.1.map(info),
            ..Default::default()
        };
        let info = ContainerInfo { linux_info: Some(linux), ..Default::default() };
        let container = Container { info: Some(info), ..Container::default() };
        let own = CHOWN | KILL | NET_RAW;
        let isolator = LinuxCapabilities { effective: operator.0, bounding: operator.1, own };
        let decided = isolator.decide(&container, is_root);
        let decided = decided.map(|all| all.map(|all| (all.effective, all.bounding)));
        assert_eq!(decided, expected.map_err(str::to_owned));
    }

    #[test]
    fn without_settings_the_users_capabilities_are_kept() {
        check((None, None), (None, None), true, Ok(None));
    }

    #[test]
    fn requests_must_be_within_the_bounding_set() {
        let (some, more) = (Some(CHOWN), Some(CHOWN | KILL));
        check((some, None), (None, None), false, Ok(Some((CHOWN, CHOWN))));
        check((some, more), (None, more), false, Ok(Some((CHOWN, CHOWN | KILL))));
        check((None, None), (some, more), false, Ok(Some((CHOWN, CHOWN | KILL))));
        check((None, None), (None, more), false, Ok(Some((0, CHOWN | KILL))));
        check((more, None), (some, some), false, Err("CAP_KILL are outside the bounding set"));
        check((None, more), (None, some), false, Err("CAP_KILL are not allowed by this agent"));
        let lacking = Err("CAP_SETUID are not held by the agent");
        check((Some(1 << 7), None), (None, None), false, lacking);
    }

    #[test]
    fn roots_bounding_set_equals_its_effective_set() {
        check((Some(KILL), Some(KILL | CHOWN)), (None, None), true, Ok(Some((KILL, KILL))));
        check((None, None), (None, Some(KILL)), true, Ok(Some((KILL, KILL))));
    }
}
