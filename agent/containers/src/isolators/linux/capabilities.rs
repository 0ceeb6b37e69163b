//! Isolator `linux/capabilities`: grants requested capabilities within the operator's bounding set.

use agent_config::linux::LinuxFlags;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::capabilities::{Capabilities, bits, members};
use caps::{CapSet, Capability};
use protocol::v1::CapabilityInfo;

use crate::container::Container;
use crate::container::adapter::linux::capability_bits;
use crate::container::settings::RequestedCapabilities;
use crate::isolators::Isolator;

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
        let read = |info: &Option<CapabilityInfo>| info.as_ref().map(capability_bits).transpose();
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
    fn decide(&self, container: &Container, is_root: bool) -> Result<Option<Capabilities>, String> {
        let RequestedCapabilities { effective, bounding } = container.settings.capabilities;
        let effective = effective.or(self.effective);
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

/// Fails with the names of the capabilities in `some` that are not in `all`.
pub(crate) fn check(some: u64, all: u64, why: &str) -> Result<(), String> {
    let mut names: Vec<String> = members(some & !all).iter().map(ToString::to_string).collect();
    names.sort_unstable();
    if names.is_empty() { Ok(()) } else { Err(format!("{} are {why}", names.join(", "))) }
}

#[cfg(test)]
mod tests {
    use protocol::v1::{ContainerInfo, LinuxInfo};

    use super::*;
    use crate::container::adapter::linux::FIRST_CAPABILITY;

    const CHOWN: u64 = 1;
    const KILL: u64 = 1 << 5;
    const NET_RAW: u64 = 1 << 13;

    fn info(bits: u64) -> CapabilityInfo {
        let numbers =
            (0..41).filter(|bit| bits & (1 << bit) != 0).map(|bit| FIRST_CAPABILITY + bit);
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
        let container = Container::default().with_info(info);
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
