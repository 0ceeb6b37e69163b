//! The retry schedule of downloads and image pulls.

use std::time::Duration;

use agent_model::error_text::error_chain;

use super::DownloadError;

const RETRIES: u32 = 5;
/// A failed connection usually means a wrong address, which should be reported quickly.
const CONNECT_RETRIES: u32 = 2;
const FIRST_DELAY: Duration = Duration::from_millis(400);
/// A longer `Retry-After` fails the request immediately.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Counts the retries of one transfer.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    retries: u32,
}

impl Backoff {
    /// Waits for the next attempt, or returns the error if it is permanent or the retries are used up.
    pub(crate) async fn wait(&mut self, error: DownloadError) -> Result<(), DownloadError> {
        let (limit, requested) = match &error {
            DownloadError::Connect(_) => (CONNECT_RETRIES, None),
            DownloadError::Read(_) | DownloadError::Cut(_) => (RETRIES, None),
            DownloadError::Status { status, retry_after, .. } if matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..=524) => {
                (RETRIES, *retry_after)
            }
            _ => (0, None),
        };
        if self.retries >= limit || requested > Some(DELAY_MAX) {
            return Err(error);
        }
        tracing::info!(error = error_chain(&error), "retrying a download");
        self.sleep(requested).await;
        Ok(())
    }

    /// Waits like [`Self::wait`], but grants the first retries to any error.
    pub(crate) async fn insist(&mut self, error: DownloadError) -> Result<(), DownloadError> {
        if self.retries >= CONNECT_RETRIES
            || matches!(error, DownloadError::Status { retry_after: Some(_), .. })
        {
            return self.wait(error).await;
        }
        self.sleep(None).await;
        Ok(())
    }

    async fn sleep(&mut self, requested: Option<Duration>) {
        // Jitter keeps the agents of one deployment from retrying together.
        let jitter = 1.0 + f64::from(uuid::Uuid::new_v4().as_bytes()[0]) / 1024.0;
        let delay = (FIRST_DELAY * 2_u32.pow(self.retries)).max(requested.unwrap_or_default());
        self.retries += 1;
        tokio::time::sleep(delay.mul_f64(jitter)).await;
    }
}
