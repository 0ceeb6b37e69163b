//! An agent's end of the feed, which outlives its sessions.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::watch;

use super::table::Json;
use super::view::View;

/// The maximum size of one report.
pub const REPORT_BYTES_MAX: usize = 1 << 20;
/// The maximum number of topics that an agent reports on.
pub const TOPICS_MAX: usize = 16;
/// Writes of the file are spaced by this multiple of the time that the last one took.
const WRITE_SPACING: u32 = 10;
const WRITE_PAUSE_MAX: Duration = Duration::from_millis(200);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The latest report on each topic. A message from an agent holds those that changed.
pub type Reports = BTreeMap<String, Json>;

/// The latest view and reports of an agent. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Feed {
    view: watch::Sender<View>,
    reports: watch::Sender<Reports>,
}

impl Feed {
    /// Starts with the view in a file, if it is readable. The future writes every later view to it, and never completes.
    pub fn open(path: PathBuf) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let loaded = View::load(&path).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, ?path, "cannot read the last view; waiting for the masters");
            }
            View::default()
        });
        let feed = Self { view: watch::Sender::new(loaded), reports: watch::Sender::default() };
        let saving = save(feed.subscribe(), path);
        (feed, saving)
    }

    /// Returns a receiver of the current and all later views.
    pub fn subscribe(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Applies a message of the leader.
    pub fn receive(&self, message: &[u8]) -> io::Result<()> {
        let mut view = self.view.borrow().clone();
        view.apply(message)?;
        self.view.send_replace(view);
        Ok(())
    }

    /// Replaces the report on a topic. Every later leader receives it too.
    pub fn report<T: Serialize>(&self, topic: &str, value: &T) {
        let Some(value) = Json::of(value) else { return };
        if value.bytes() > REPORT_BYTES_MAX {
            tracing::warn!(topic, "cannot send a report: it exceeds {REPORT_BYTES_MAX} bytes");
            return;
        }
        self.reports.send_if_modified(|all| all.insert(topic.into(), value.clone()) != Some(value));
    }

    /// Returns a receiver of the reports.
    pub fn reports(&self) -> watch::Receiver<Reports> {
        self.reports.subscribe()
    }
}

async fn save(mut views: watch::Receiver<View>, path: PathBuf) {
    while views.changed().await.is_ok() {
        let (view, own, began) = (views.borrow_and_update().clone(), path.clone(), Instant::now());
        // An agent of a cluster that uses no feature of the feed has no file.
        let write =
            move || if view.table.is_empty() && !own.exists() { Ok(()) } else { view.save(&own) };
        let mut pause = WRITE_RETRY_DELAY;
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, ?path, "cannot write the view; names and routes stay as they are");
            views.mark_changed();
        } else {
            pause = (began.elapsed() * WRITE_SPACING).min(WRITE_PAUSE_MAX);
        }
        tokio::time::sleep(pause).await;
    }
    std::future::pending::<()>().await;
}
