//! Delays the start of a container until its host has the lease on its volumes.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use agent_model::launch::IsolateError;
use agent_shim::lease::{LeaseFile, now_ms};
use tokio_util::sync::CancellationToken;

use super::Components;
use crate::container::{Container, LaunchError};

/// Exceeds the time in which the lease of a former host expires.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A lease that ends sooner could end before the shim has read it.
const REMAINING_MIN_MS: u64 = 2000;

impl Components {
    /// Returns the file of the container's lease once that is valid, if it needs one.
    pub(super) async fn await_lease(
        &self,
        container: &Container,
        cancelled: &CancellationToken,
    ) -> Result<Option<PathBuf>, LaunchError> {
        let Some(name) = &container.message.lease else { return Ok(None) };
        let (file, began) = (self.leases.get().map(|it| LeaseFile::of(it, name)), Instant::now());
        while let Some(file) = file.as_ref().filter(|_| began.elapsed() < TIMEOUT) {
            if file.deadline_ms() > now_ms().saturating_add(REMAINING_MIN_MS) {
                return Ok(Some(file.0.clone()));
            }
            let paused = cancelled.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await;
            paused.ok_or(LaunchError::Cancelled)?;
        }
        let cause = "its host has not received the lease on its volumes; see `mesolith status`";
        Err(LaunchError::Isolate { isolator: "lease", source: IsolateError::Refused(cause.into()) })
    }
}
