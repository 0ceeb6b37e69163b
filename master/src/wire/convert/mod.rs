//! Converts between v1 messages and state machine types.

pub(crate) mod agent;
pub(crate) mod constraints;
pub(crate) mod framework;
mod inventory;
pub(crate) mod kill;
pub(crate) mod launch;
pub(crate) mod maintenance;
pub(crate) mod offer;
pub(crate) mod operation;
pub(crate) mod resources;
pub(crate) mod status;
pub(crate) mod task;

use prost::Message;
use statemachine::Time;

/// Converts a time to seconds since the epoch, the unit of v1 statuses and the classic endpoints.
pub(crate) fn seconds(time: Time) -> f64 {
    time.0 as f64 / 1000.0
}

/// Converts seconds since the epoch to a time. Negative values become the epoch.
pub(crate) fn from_seconds(seconds: f64) -> Time {
    Time((seconds * 1000.0).round() as u64)
}

/// Converts a time to a `TimeInfo`.
pub(crate) fn time_info(time: Time) -> protocol::v1::TimeInfo {
    let nanoseconds = i64::try_from(time.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
    protocol::v1::TimeInfo { nanoseconds }
}

/// Decodes a payload that the master or an agent encoded. An invalid one yields an empty message, because a committed
/// payload can no longer be rejected.
pub(crate) fn decode_own<M: Message + Default>(payload: &[u8]) -> M {
    M::decode(payload).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot decode a payload in the journal");
        M::default()
    })
}
