//! Long polling: a read with `Mesolith-Wait` gets an `ETag`, and with `If-None-Match` it waits until its response differs.
//!
//! The server drops the request's future when the client disconnects, which ends the wait.

use std::time::Duration;

use http::header::{ETAG, IF_NONE_MATCH};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use identity::token::Bearer;
use scheduler_api::Response;
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::body::{self, ApiError, Body};
use super::{outcome, token};
use crate::service::master::Master;

/// It must be below the timeout of a follower that proxies the request.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// The pause between two renderings of one request is this long at least, and [`PAUSE_FACTOR`] times as long as the last.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_FACTOR: u32 = 20;
/// The progress that agents report is not in the journal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The last rendering of a read.
struct Rendered<T> {
    value: T,
    /// Its entity tag, if the client waits.
    tag: Option<String>,
    /// Whether the client has that tag already.
    is_known: bool,
}

/// Serves a read, or returns 304 if it has not changed in time. `render` must authorize the client and confirm the leadership.
/// `shows_progress` says that the response also depends on the progress that agents report.
pub(crate) async fn serve<F: Future<Output = Result<Response, ApiError>>>(
    master: &Master,
    parts: &Parts,
    shows_progress: bool,
    render: impl Fn() -> F,
) -> Result<Response, ApiError> {
    let hash = |response: &Response| (response.status == 200).then(|| blake3::hash(&response.body));
    let Rendered { value: mut response, tag, is_known } =
        hold(master, parts, shows_progress, render, hash).await?;
    response.headers.extend(tag.map(|tag| ("etag", tag)));
    Ok(if is_known { Response { status: 304, body: Vec::new(), ..response } } else { response })
}

/// Like [`serve`], for a JSON document that depends on the agents' reports. `compared` copies it without the leader's clock.
pub(crate) async fn serve_json<R: Serialize, F: Future<Output = Result<R, ApiError>>>(
    master: &Master,
    parts: &Parts,
    render: impl Fn() -> F,
    compared: fn(&R) -> R,
) -> Result<http::Response<Body>, ApiError> {
    let encode = |value: &R| serde_json::to_vec(value).unwrap_or_default();
    let hash = |value: &R| Some(blake3::hash(&encode(&compared(value))));
    let Rendered { value, tag, is_known } = hold(master, parts, true, render, hash).await?;
    let mut response =
        if is_known { body::status(StatusCode::NOT_MODIFIED) } else { body::json(encode(&value)) };
    response
        .headers_mut()
        .extend(tag.and_then(|tag| Some((ETAG, HeaderValue::try_from(tag).ok()?))));
    Ok(response)
}

/// Renders a read until its hash differs from the client's tag, or the wait is over. One without a hash is returned at once.
async fn hold<T, F: Future<Output = Result<T, ApiError>>>(
    master: &Master,
    parts: &Parts,
    shows_progress: bool,
    render: impl Fn() -> F,
    hash: impl Fn(&T) -> Option<blake3::Hash>,
) -> Result<Rendered<T>, ApiError> {
    let Some(wait) = outcome::wait_time(&parts.headers)? else {
        return Ok(Rendered { value: render().await?, tag: None, is_known: false });
    };
    let deadline = Instant::now() + wait.min(WAIT_MAX);
    let (mut applied, mut leadership) =
        (master.journal.watch_applied(), master.leadership.subscribe());
    applied.mark_unchanged();
    leadership.mark_unchanged();
    loop {
        let began = Instant::now();
        let value = render().await?;
        let tag = hash(&value).map(|hash| format!("\"{:.32}\"", hash.to_hex().as_str()));
        let known = parts.headers.get(IF_NONE_MATCH);
        let is_known = known.zip(tag.as_ref()).is_some_and(|(known, tag)| known == tag);
        let rendered = Rendered { value, tag, is_known };
        if !is_known {
            return Ok(rendered);
        }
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
            return Ok(rendered);
        }
        if parts.extensions.get::<Bearer>().is_some() {
            token::check(master, parts).await?;
        }
    }
}
