//! Applies Linux capability sets to a process.

use caps::errors::CapsError;
use caps::{CapSet, Capability, CapsHashSet};
use serde::{Deserialize, Serialize};

/// Sets of Linux capabilities, each a bit by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// Those that its program starts with; all of them in `bounding`.
    pub effective: u64,
    /// Those that it can ever have.
    pub bounding: u64,
}

impl Capabilities {
    /// For as long as this process may: nothing that it will fork gets more than `bounding`. Whatever user it
    /// becomes next, it keeps what it has.
    pub fn bound(&self) -> Result<(), CapsError> {
        for capability in caps::runtime::thread_all_supported() {
            if capability.bitmask() & self.bounding == 0 {
                caps::drop(None, CapSet::Bounding, capability)?;
            }
        }
        caps::securebits::set_keepcaps(true)
    }

    /// Has the program that this process becomes start with `effective`, whoever its user is.
    pub fn take(&self) -> Result<(), CapsError> {
        let effective = members(self.effective);
        // What is effective must always be permitted, and what is ambient inheritable.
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

/// The capabilities that some bits stand for.
pub fn members(bits: u64) -> CapsHashSet {
    caps::all().into_iter().filter(|capability| capability.bitmask() & bits != 0).collect()
}

/// The bits that stand for some capabilities.
pub fn bits<'a>(capabilities: impl IntoIterator<Item = &'a Capability>) -> u64 {
    capabilities.into_iter().fold(0, |bits, capability| bits | capability.bitmask())
}
