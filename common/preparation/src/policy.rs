//! What an agent allows, as bits among its capabilities.

use std::ops::RangeInclusive;

/// The bit of an agent that reports its policy and prepares launches.
const PREPARES: i32 = 10;
/// The bit of an agent that supports idle priority, leases and inspections.
const EXTENDS_MESOS: i32 = 18;
/// The bit of an agent that reads the typed launch message.
const LAUNCH_MESSAGE: i32 = 19;
/// The capability of an agent that sets the owners of secrets and files, and responds to [inquiries](crate::observation).
/// For a Mesos agent, its bit has another meaning.
pub const SETS_OWNERS: i32 = 61;
/// The bit that the leader gives an agent on the host of a master. For a Mesos agent, it has another meaning.
pub const BESIDE_MASTER: i32 = 62;
/// Added to a bit's number in `Hello.capabilities`.
const WIRE_OFFSET: i32 = 1000;

/// Something that an agent's flags or host may deny to containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Images,
    /// The isolation of a namespace's containers.
    Confinement,
    Privileged,
    HostPid,
    HostIpc,
    /// The Docker parameters that act as root, such as `sysctl`, for a task of another user.
    RootParameters,
    /// Secrets that the masters do not store.
    SecretResolver,
    /// Adding the Linux capability with this number.
    Capability(u8),
}

impl Permission {
    /// Returns the bit that records its denial. The journal stores these bits.
    fn mask(self) -> u64 {
        1 << match self {
            Self::Images => 11,
            Self::Confinement => 12,
            Self::Privileged => 13,
            Self::HostPid => 14,
            Self::HostIpc => 15,
            Self::RootParameters => 16,
            Self::SecretResolver => 17,
            Self::Capability(number @ 0..=40) => 20 + number,
            Self::Capability(_) => return 0,
        }
    }
}

/// An agent's capability bits. The default, that of a Mesos agent, denies and prepares nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy(pub u64);

impl Policy {
    /// The bits that it may use, except for [`LAUNCH_MESSAGE`]. Mesos assigns lower ones.
    const BITS: RangeInclusive<i32> = PREPARES..=60;

    /// Creates the policy of an agent that prepares launches.
    pub fn denying(denied: impl IntoIterator<Item = Permission>) -> Self {
        Self(
            denied
                .into_iter()
                .fold((1 << PREPARES) | (1 << EXTENDS_MESOS), |bits, denied| bits | denied.mask()),
        )
    }

    /// Returns whether the agent responds to requests for a preparation.
    pub fn prepares(self) -> bool {
        self.0 & (1 << PREPARES) != 0
    }

    /// Returns whether the agent reads the typed launch message.
    pub fn reads_launch_message(self) -> bool {
        self.0 & (1 << LAUNCH_MESSAGE) != 0
    }

    /// Returns whether the agent sets the owners that a launch message names.
    pub fn sets_owners(self) -> bool {
        self.reads_launch_message() && self.0 & (1 << SETS_OWNERS) != 0
    }

    /// Returns whether the agent responds to [inquiries](crate::observation).
    pub fn observes(self) -> bool {
        self.sets_owners()
    }

    /// Returns whether the agent [keeps a copy](crate::kept) of the data that it destroys or overwrites, and can duplicate one.
    pub fn keeps_copies(self) -> bool {
        self.sets_owners()
    }

    /// Returns whether the agent runs on the host of a master.
    pub fn is_beside_master(self) -> bool {
        self.reads_launch_message() && self.0 & (1 << BESIDE_MASTER) != 0
    }

    /// Returns whether the agent supports idle priority, leases and inspections, which Mesos agents lack.
    pub fn extends_mesos(self) -> bool {
        self.0 & (1 << EXTENDS_MESOS) != 0
    }

    /// Returns whether the agent has not denied a permission.
    pub fn allows(self, permission: Permission) -> bool {
        self.0 & permission.mask() == 0
    }

    /// Iterates over its numbers for `Hello.capabilities`.
    pub fn numbers(self) -> impl Iterator<Item = i32> {
        Self::BITS.filter(move |bit| self.0 & (1 << bit) != 0).map(|bit| bit + WIRE_OFFSET)
    }

    /// Returns the bit that stores any number of `Hello.capabilities`.
    pub fn bit_of(number: i32) -> i32 {
        number.checked_sub(WIRE_OFFSET).filter(|bit| Self::BITS.contains(bit)).unwrap_or(number)
    }
}
