//! Repeats the removal of a host while the leader copies its pushed images to other hosts.

use std::time::Duration;

use protocol::v1::master::call::Type;
use tokio::time::Instant;

use crate::client::{Leader, is_unavailable};
use crate::say::say;

/// How long a removal waits for the copies.
const COPY_TIMEOUT: Duration = Duration::from_mins(30);

/// Sends the request that `remove` makes, until the leader has decided it.
pub(super) async fn await_copies<T>(
    leader: &Leader,
    remove: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + COPY_TIMEOUT;
    loop {
        match remove().await {
            // A leader that serves other requests is waiting for the copies.
            Err(error)
                if Instant::now() < deadline
                    && is_unavailable(&error)
                    && leader.operate(Type::GetRoles).await.is_ok() =>
            {
                say("waiting until other hosts have its pushed images");
            }
            result => return result,
        }
    }
}
