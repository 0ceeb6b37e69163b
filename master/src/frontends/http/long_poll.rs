//! Long polling: a read with `Mesolith-Wait` gets an `ETag`, and with `If-None-Match` it waits until its response differs.
//!
//! The server drops the request's future when the client disconnects, which ends the wait.

use std::time::Duration;

use http::header::IF_NONE_MATCH;
use http::request::Parts;
use identity::token::Bearer;
use scheduler_api::Response;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::body::ApiError;
use super::{outcome, token};
use crate::service::master::Master;

/// It must be below the timeout of a follower that proxies the request.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// The pause between two renderings of one request is this long at least, and [`PAUSE_FACTOR`] times as long as the last.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_FACTOR: u32 = 20;
/// The progress that agents report is not in the journal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Serves a read, or returns 304 if it has not changed in time. `render` must authorize the client and confirm the leadership.
/// `shows_progress` says that the response also depends on the progress that agents report.
pub(crate) async fn serve<F: Future<Output = Result<Response, ApiError>>>(
    master: &Master,
    parts: &Parts,
    shows_progress: bool,
    render: impl Fn() -> F,
) -> Result<Response, ApiError> {
    let Some(wait) = outcome::wait_time(&parts.headers)? else { return render().await };
    let deadline = Instant::now() + wait.min(WAIT_MAX);
    let (mut applied, mut leadership) =
        (master.journal.watch_applied(), master.leadership.subscribe());
    applied.mark_unchanged();
    leadership.mark_unchanged();
    loop {
        let began = Instant::now();
        let mut response = render().await?;
        if response.status != 200 {
            return Ok(response);
        }
        let tag = format!("\"{:.32}\"", blake3::hash(response.body.as_ref()).to_hex().as_str());
        let is_known = parts.headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag);
        response.headers.push(("etag", tag));
        if !is_known {
            return Ok(response);
        }
        let unchanged = Response { status: 304, body: Vec::new(), ..response };
        let resume_at = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR);
        let change = async {
            sleep_until(resume_at).await;
            tokio::select! {
                changed = applied.changed() => changed,
                changed = leadership.changed() => changed,
                () = sleep(PROGRESS_INTERVAL), if shows_progress => Ok(()),
            }
        };
        if !matches!(timeout_at(deadline, change).await, Ok(Ok(()))) {
            return Ok(unchanged);
        }
        if parts.extensions.get::<Bearer>().is_some() {
            token::check(master, parts).await?;
        }
    }
}
