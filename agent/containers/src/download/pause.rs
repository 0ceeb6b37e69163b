//! Remembers a server's `Retry-After` beyond the transfer that received it, so that restarting tasks respect it too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use http::StatusCode;

use super::DownloadError;

/// The longest pause. It is the window of Docker Hub's limit.
const PAUSE_MAX: Duration = Duration::from_hours(6);

/// The end of a pause, and the status that requested it.
#[derive(Debug, Default)]
pub(crate) struct Pause(Mutex<Option<(Instant, StatusCode)>>);

impl Pause {
    pub(super) fn record(&self, status: StatusCode, retry_after: Duration) {
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            let mut end = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            *end = (*end).max(Some((Instant::now() + retry_after.min(PAUSE_MAX), status)));
        }
    }

    /// Fails during the pause, as the server would.
    pub(crate) fn check(&self) -> Result<(), DownloadError> {
        let end = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((end, status)) = end.filter(|(end, _)| *end > Instant::now()) else {
            return Ok(());
        };
        let remaining = end.saturating_duration_since(Instant::now());
        let until = humantime::format_rfc3339_seconds(SystemTime::now() + remaining);
        let explanation = format!(", and asked for no requests until {until}");
        Err(DownloadError::Status { status, explanation, retry_after: Some(remaining) })
    }
}

/// The pauses that are in effect or in use.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Mutex<BTreeMap<String, Arc<Pause>>>);

impl Pauses {
    pub(crate) fn of(&self, key: String) -> Arc<Pause> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, it| Arc::strong_count(it) > 1 || it.check().is_err());
        Arc::clone(all.entry(key).or_default())
    }
}
