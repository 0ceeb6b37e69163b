//! Applies Linux capability sets to a process.

use caps::errors::CapsError;
use caps::{CapSet, Capability, CapsHashSet};
use serde::{Deserialize, Serialize};

/// The mask of `CAP_NET_ADMIN`.
pub const NET_ADMIN: u64 = 1 << 12;
/// The mask of `CAP_SYS_ADMIN`.
pub const SYS_ADMIN: u64 = 1 << 21;

/// Linux capability sets, as bit masks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// The capabilities that the program starts with; a subset of `bounding`.
    pub effective: u64,
    /// The bounding set.
    pub bounding: u64,
}

impl Capabilities {
    /// Restricts the bounding set, and keeps the capabilities across the next user switch. Call it while the process is
    /// privileged.
    pub fn bound(&self) -> Result<(), CapsError> {
        for capability in caps::runtime::thread_all_supported() {
            if capability.bitmask() & self.bounding == 0 {
                caps::drop(None, CapSet::Bounding, capability)?;
            }
        }
        caps::securebits::set_keepcaps(true)
    }

    /// Makes the next `exec` start with `effective`, for any user.
    pub fn take(&self) -> Result<(), CapsError> {
        let effective = members(self.effective);
        // Effective capabilities must be permitted, and ambient ones inheritable.
        for set in [CapSet::Effective, CapSet::Permitted, CapSet::Inheritable, CapSet::Ambient] {
            caps::set(None, set, &effective)?;
        }
        Ok(())
    }

    /// Like [`Self::take`] for root, but programs that later run as other users inherit nothing.
    pub fn take_uninheritable(&self) -> Result<(), CapsError> {
        let effective = members(self.effective);
        caps::clear(None, CapSet::Inheritable)?;
        caps::set(None, CapSet::Effective, &effective)?;
        caps::set(None, CapSet::Permitted, &effective)
    }
}

/// Converts a bit mask to a set.
pub fn members(bits: u64) -> CapsHashSet {
    caps::all().into_iter().filter(|capability| capability.bitmask() & bits != 0).collect()
}

/// Converts capabilities to a bit mask.
pub fn bits<'a>(capabilities: impl IntoIterator<Item = &'a Capability>) -> u64 {
    capabilities.into_iter().fold(0, |bits, capability| bits | capability.bitmask())
}
