//! Computes the capability bounding set of a DOCKER container.

use agent_model::launch::IsolateError;
use agent_sys::capabilities::bits;
use caps::Capability as C;
use container_model::SecurityOptions;

use super::reject;
use crate::isolators::linux::capabilities::check;

const DEFAULT: [C; 14] = [
    C::CAP_AUDIT_WRITE,
    C::CAP_CHOWN,
    C::CAP_DAC_OVERRIDE,
    C::CAP_FOWNER,
    C::CAP_FSETID,
    C::CAP_KILL,
    C::CAP_MKNOD,
    C::CAP_NET_BIND_SERVICE,
    C::CAP_NET_RAW,
    C::CAP_SETFCAP,
    C::CAP_SETGID,
    C::CAP_SETPCAP,
    C::CAP_SETUID,
    C::CAP_SYS_CHROOT,
];

/// Capabilities that amount to `privileged`.
const UNCONFINING: [C; 8] = [
    C::CAP_BPF,
    C::CAP_DAC_READ_SEARCH,
    C::CAP_MAC_ADMIN,
    C::CAP_MAC_OVERRIDE,
    C::CAP_SYS_ADMIN,
    C::CAP_SYS_BOOT,
    C::CAP_SYS_MODULE,
    C::CAP_SYS_RAWIO,
];

/// Bit sets that limit the capabilities of DOCKER containers.
#[derive(Debug)]
pub(super) struct CapabilityPolicy {
    held: u64,
    allowed: u64,
}

impl CapabilityPolicy {
    /// Creates the policy of an agent that holds `held` and has `bounding` as `--bounding-capabilities`.
    pub(super) fn new(held: u64, bounding: Option<u64>, allows_privileged: bool) -> Self {
        let allowed = if allows_privileged { u64::MAX } else { !bits(&UNCONFINING) };
        Self { held, allowed: bounding.unwrap_or(allowed) }
    }

    /// Returns the capabilities that a container can add.
    pub(super) fn available(&self) -> u64 {
        self.held & self.allowed
    }

    /// Applies `cap-add` and `cap-drop` to those of Docker's defaults that are in `default_mask`.
    pub(super) fn bounding_set(
        &self,
        options: &SecurityOptions,
        default_mask: u64,
    ) -> Result<u64, IsolateError> {
        let available = self.available();
        if options.is_privileged {
            return Ok(available);
        }
        let added = if options.cap_add == u64::MAX {
            self.held & !options.cap_drop
        } else {
            options.cap_add
        };
        check(
            added,
            self.allowed,
            "not allowed (see --docker-allow-privileged and --bounding-capabilities)",
        )
        .and_then(|()| check(added, self.held, "not held by the agent"))
        .map_err(|why| reject("cap-add", format!("is rejected: {why}")))?;
        Ok(bits(&DEFAULT) & default_mask & available & !options.cap_drop | added)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operator_bounds_defaults_and_additions() {
        let admin = C::CAP_SYS_ADMIN.bitmask();
        for (bounding, allows_privileged, cap_add, expected) in [
            (None, false, 0, Some(0xa804_25fb)),
            (None, false, admin, None),
            (None, true, admin, Some(0xa824_25fb)),
            (Some(admin | 1), false, admin, Some(admin | 1)),
            (Some(1), true, admin, None),
        ] {
            let policy = CapabilityPolicy::new(u64::MAX, bounding, allows_privileged);
            let options = SecurityOptions { cap_add, ..SecurityOptions::default() };
            assert_eq!(policy.bounding_set(&options, u64::MAX).ok(), expected);
        }
    }
}
