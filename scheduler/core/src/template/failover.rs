//! The setting of a service whose volumes are restored on another host when their own is lost.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::Seconds;

/// Lets a service give up its latest writes, so that it need not wait for a lost host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Failover {
    /// The longest period of writes that a failover may lose, at least 120. With an older backup, the service waits.
    pub max_loss: Seconds,
}

impl Failover {
    /// The lowest value of [`Self::max_loss`].
    pub const LOSS_MIN_MS: u64 = 120_000;

    /// Returns the interval between backups. It leaves as much time again for a backup to complete, before a lease
    /// that ends then would exceed the maximum loss.
    pub fn backup_interval_ms(self) -> u64 {
        (self.max_loss.ms.max(Self::LOSS_MIN_MS) - task_lease::EXPIRY_MS) / 2
    }
}
