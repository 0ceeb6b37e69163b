//! How the built-in scheduler learns that an instance can start on an agent, before it launches one.
//!
//! An agent registers with its [`Policy`]. Before an update stops an instance, the scheduler also sends the launch of
//! the replacement to an agent, as a `LaunchGroup` whose index is the version. The agent *prepares* it: it validates
//! the tasks, pulls their images, starts nothing, and responds with a [`Verdict`]. Both messages may be lost or repeated.

pub mod kept;
pub mod observation;
mod policy;
pub mod replica;
pub mod volume;
mod volume_kind;

pub use policy::{BESIDE_MASTER, Permission, Policy, SETS_OWNERS};
use serde::{Deserialize, Serialize};
pub use volume_kind::VolumeKind;

/// An agent's response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The first task of the request.
    pub task: String,
    pub version: u64,
    /// Why the tasks cannot start.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Masters and agents are upgraded separately.
    #[test]
    fn policies_keep_their_encoding() {
        let denied = [Permission::Images, Permission::SecretResolver, Permission::Capability(40)];
        let policy = Policy::denying(denied.into_iter().chain([Permission::Capability(41)]));
        assert_eq!(policy.numbers().collect::<Vec<_>>(), [1010, 1011, 1017, 1018, 1060]);
        assert!(denied.iter().all(|denied| !policy.allows(*denied)));
        assert!(policy.allows(Permission::Privileged) && policy.allows(Permission::Capability(41)));
        assert_eq!([8, 1011, 1061, i32::MIN].map(Policy::bit_of), [8, 11, 1061, i32::MIN]);
    }
}
