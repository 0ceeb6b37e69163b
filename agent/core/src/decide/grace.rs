//! How long a task may take to exit.

use std::time::Duration;

/// Kill grace period of a task without a kill policy.
pub(super) const DEFAULT_KILL_GRACE: Duration = Duration::from_secs(3);
/// Docker's default, which services and jobs with an image get instead.
pub(super) const IMAGE_KILL_GRACE: Duration = Duration::from_secs(10);
