//! An agent's end of the feed, which outlives its sessions.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use backup::orders::Orders;
use durable_file::ChangeLog;
use network::feed::{Reporter, View};
use tokio::sync::watch;

use crate::message::Update;
use crate::reports::Reports;
use crate::stored;
use crate::view_file::StoredView;

/// Writes of the file are spaced by this multiple of the time that the last one took.
const WRITE_SPACING: u32 = 10;
const WRITE_PAUSE_MAX: Duration = Duration::from_millis(200);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The latest view, orders and reports of an agent. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Feed {
    view: watch::Sender<View>,
    /// Orders contain credentials, so they are never written to disk.
    volume_orders: watch::Sender<Option<Orders>>,
    lease_orders: watch::Sender<task_lease::Orders>,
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
        let feed = Self { view: watch::Sender::new(loaded), ..Self::default() };
        let saving = save(feed.subscribe(), path);
        // The first write also replaces the changes that a crash has left with a snapshot.
        feed.view.send_if_modified(|view| {
            stored::remove_orders(&mut view.table) || !view.table.is_empty()
        });
        (feed, saving)
    }

    /// Returns a receiver of the current and all later views.
    pub fn subscribe(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Returns a receiver of the orders about volumes. They are `None` until a leader has sent them to this process.
    pub fn volume_orders(&self) -> watch::Receiver<Option<Orders>> {
        self.volume_orders.subscribe()
    }

    /// Returns a receiver of the orders about leases.
    pub fn lease_orders(&self) -> watch::Receiver<task_lease::Orders> {
        self.lease_orders.subscribe()
    }

    /// Applies a message of the leader.
    pub fn receive(&self, update: Update) {
        if let Some(orders) = update.lease_orders {
            self.lease_orders.send_replace(orders);
            // Renewals are frequent, and must not make the agent store and apply its configuration each time.
            let mut view = self.view.borrow().clone();
            view.apply(update.change.clone());
            let is_renewal = update.volume_orders.is_none() && update.change.snapshot_for.is_none();
            if is_renewal && view == *self.view.borrow() {
                return;
            }
        }
        let mut view = self.view.borrow().clone();
        view.apply(update.change);
        self.view.send_replace(view);
        if update.volume_orders.is_some() {
            self.volume_orders.send_replace(update.volume_orders);
        }
    }

    /// Replaces the report of one kind, such as `|all| &mut all.disk`. Every later leader receives it too.
    pub fn report<T: Clone + PartialEq>(
        &self,
        kind: fn(&mut Reports) -> &mut Option<T>,
        report: &T,
    ) {
        self.reports.send_if_modified(|all| {
            let is_new = kind(all).as_ref() != Some(report);
            if is_new {
                *kind(all) = Some(report.clone());
            }
            is_new
        });
    }

    /// Returns a receiver of the reports.
    pub fn reports(&self) -> watch::Receiver<Reports> {
        self.reports.subscribe()
    }
}

impl Reporter for Feed {
    fn report_status(&self, status: &network::model::Status) {
        self.report(|all| &mut all.network, status);
    }

    fn report_findings(&self, findings: &network::model::Findings) {
        self.report(|all| &mut all.findings, findings);
    }

    fn report_links(&self, links: &network::links::Report) {
        self.report(|all| &mut all.links, links);
    }
}

async fn save(mut views: watch::Receiver<View>, path: PathBuf) {
    let mut file = ChangeLog::new(path.clone());
    while views.changed().await.is_ok() {
        let (view, own, began) = (views.borrow_and_update().clone(), path.clone(), Instant::now());
        let write = move || {
            // An agent of a cluster that uses no feature of the feed has no file.
            let is_unused = view.table.is_empty() && !own.exists();
            (if is_unused { Ok(()) } else { file.store(StoredView(view)) }, file)
        };
        // Joining fails only at shutdown.
        let Ok((result, returned)) = tokio::task::spawn_blocking(write).await else { break };
        file = returned;
        let mut pause = WRITE_RETRY_DELAY;
        if let Err(error) = result {
            tracing::warn!(%error, ?path, "cannot write the view; names and routes stay as they are");
            views.mark_changed();
        } else {
            pause = (began.elapsed() * WRITE_SPACING).min(WRITE_PAUSE_MAX);
        }
        tokio::time::sleep(pause).await;
    }
    std::future::pending::<()>().await;
}
