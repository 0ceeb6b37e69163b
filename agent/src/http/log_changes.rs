//! `POST /logs/changes`: [signals](task_logs::changes) that the selected logs have grown.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_config::Flags;
use agent_model::layout::WORKLOAD_LOGS;
use agent_sys::directory_watch::DirectoryWatch;
use agent_sys::file::optional;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::unfold;
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Frame, Incoming};
use task_logs::changes::{DURATION, POLL_INTERVAL, SIGNAL};
use task_logs::layout::Log;
use task_logs::read::Request;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::logs::parse;
use super::reply::{self, Reply};

/// The minimum time between two signals.
const PAUSE: Duration = Duration::from_millis(20);

/// Serves a client that may read all sandboxes. The watches end with the response's body.
pub(super) async fn handle(config: &Flags, request: http::Request<Incoming>) -> Reply {
    let selected = match parse(request).await {
        Ok(request) => Arc::new((config.work_dir.join(WORKLOAD_LOGS), request)),
        Err(rejection) => return *rejection,
    };
    let signals = unfold(None, move |previous: Option<io::Result<DirectoryWatch>>| {
        let selected = Arc::clone(&selected);
        async move {
            match &previous {
                Some(Ok(watch)) => tokio::join!(watch.changed(), sleep(PAUSE)).0,
                Some(Err(_)) => sleep(POLL_INTERVAL).await,
                None => {}
            }
            // The signal follows the start of the next watch, so it covers the writes between the two.
            let next = spawn_blocking(move || watch(&selected.0, &selected.1)).await.ok()?;
            Some((Ok(Frame::data(Bytes::from_static(SIGNAL))), Some(next)))
        }
    });
    let body = StreamBody::new(signals.take_until(sleep(DURATION)));
    reply::stream("application/octet-stream", UnsyncBoxBody::new(body))
}

/// Watches the selected logs, and the directories in which more can appear.
fn watch(root: &Path, request: &Request) -> io::Result<DirectoryWatch> {
    let watch = DirectoryWatch::default();
    watch.add(root)?;
    for parent in
        Log::parents(root, &request.framework).iter().filter(|it| it.parent() == Some(root))
    {
        optional(watch.add(parent))?;
    }
    for (log, _) in request.logs(root)? {
        optional(watch.add(&log.directory))?;
    }
    Ok(watch)
}
