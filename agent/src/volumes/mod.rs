//! Carries out the leader's [orders](backup::orders) about volumes: backups, moves and restores.
//!
//! Each order has a blocking thread. rsync, cp and restic copy the data, so it never passes through the agent's memory as a whole.

mod allocation;
mod arrivals;
mod changes;
mod copy_store;
mod fetch;
mod host;
mod kept;
mod manifest;
pub(crate) mod overwritten;
mod pause;
mod rsync;
mod shifts;
mod skeleton;
mod snapshot;
pub(crate) mod source;
mod staging;
mod sweeper;
pub(crate) mod users;
mod work;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_channel::Feed;
use agent_containers::storage::kept_copies::REPLACED;
use backup::orders::{Order, Orders, Report, Status};
use backup::restic::Snapshot;
use tokio::task::{JoinHandle, spawn_blocking};

pub(crate) use self::copy_store::CopyStore;
pub(crate) use self::host::Host;
use self::work::Work;

/// How often the kept copies are checked for their expiry, and listed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// How often each disk is checked for a shortage, and a PATH or MOUNT disk for its copies.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_millis(20);

struct Job {
    order: Order,
    work: Arc<Work>,
    thread: JoinHandle<()>,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.work.cancel();
    }
}

/// Follows the orders in the feed. Never completes.
pub(crate) fn run(host: Arc<Host>, feed: Feed) -> impl Future<Output = ()> + use<> {
    let mut received = feed.volume_orders();
    async move {
        let (mut orders, mut jobs) = (None::<Orders>, BTreeMap::<String, Job>::new());
        let cleaned = host.clone();
        let _ = spawn_blocking(move || snapshot::clean_up(&cleaned)).await;
        let mut expiry = tokio::time::interval(EXPIRY_INTERVAL);
        let (mut inventory, mut reported) = (kept::Inventory::default(), Report::new());
        let (sweeper, mut sweep) =
            (sweeper::Sweeper::default(), tokio::time::interval(SWEEP_INTERVAL));
        loop {
            let mut is_busy = jobs.values().any(|it| !it.thread.is_finished());
            if let Some(orders) = &orders {
                follow(&host, orders, &mut jobs);
                // A new job may finish just after this report, and then needs another.
                is_busy |= jobs.values().any(|it| !it.thread.is_finished());
                let ordered = jobs.iter().filter(|(name, _)| orders.contains_key(*name));
                let report: Report =
                    ordered.map(|(name, job)| (name.clone(), job.work.status())).collect();
                // The leader knows the copies that an order has left by the time that it is done.
                if report != reported {
                    feed.report(|all| &mut all.kept, &inventory.list(&host));
                }
                feed.report(|all| &mut all.volumes, &report);
                reported = report;
            }
            if inventory.has_measured() {
                feed.report(|all| &mut all.kept, &inventory.list(&host));
            }
            is_busy |= inventory.is_measuring();
            tokio::select! {
                Ok(()) = received.changed() => orders.clone_from(&received.borrow_and_update()),
                () = tokio::time::sleep(REPORT_INTERVAL), if is_busy => {}
                () = host.directories.new_copies().notified() => {
                    sweeper.start(&host);
                    feed.report(|all| &mut all.kept, &inventory.list(&host));
                }
                () = host.kept.changed.notified() => {
                    feed.report(|all| &mut all.kept, &inventory.list(&host));
                }
                _ = sweep.tick() => sweeper.start(&host),
                _ = expiry.tick() => {
                    host.kept.expire(&host.path(REPLACED));
                    feed.report(|all| &mut all.kept, &inventory.list(&host));
                }
            }
        }
    }
}

/// Cancels the withdrawn orders, and starts the new ones. No two threads work on one arrival.
fn follow(host: &Arc<Host>, orders: &Orders, jobs: &mut BTreeMap<String, Job>) {
    jobs.retain(|name, job| {
        if !orders.contains_key(name) {
            job.work.cancel();
        }
        !job.work.is_cancelled() || !job.thread.is_finished()
    });
    for (name, order) in orders {
        let is_rival =
            |it: &Job| order.arrival().is_some() && it.order.arrival() == order.arrival();
        if jobs.contains_key(name) || jobs.values().any(is_rival) {
            continue;
        }
        let work = Arc::new(Work::default());
        let (host, own, shared, logged) = (host.clone(), order.clone(), work.clone(), name.clone());
        let thread = spawn_blocking(move || {
            let result = execute(&host, &own, &shared);
            if let (Err(error), false) = (&result, shared.is_cancelled()) {
                tracing::warn!(order = logged, %error, "cannot copy volumes");
            }
            shared.finish(
                result.map_or_else(|error| Status::Failed(error.to_string()), Status::Done),
            );
        });
        jobs.insert(name.clone(), Job { order: order.clone(), work, thread });
    }
    let current = || orders.values().chain(jobs.values().map(|it| &it.order));
    host.serve(orders.values());
    arrivals::keep_only(host, &current().filter_map(Order::arrival).collect());
}

fn execute(host: &Host, order: &Order, work: &Arc<Work>) -> io::Result<Option<Snapshot>> {
    match order {
        Order::Backup { volumes, dumps, repository } => {
            return snapshot::back_up(host, (volumes, dumps), repository, work).map(Some);
        }
        Order::Probe { snapshot, repository } => {
            host.open(repository)?.probe(snapshot, &mut || work.check())?;
        }
        Order::Serve { volumes, .. } => {
            rsync::check()?;
            work.say("measuring the volumes");
            // The target reports why a volume cannot be read.
            let sizes = volumes.iter().map(|it| changes::bytes(&host.find_complete(it)?.1));
            let bytes = sizes.sum::<io::Result<u64>>().ok();
            return Ok(bytes.map(|bytes| Snapshot { bytes, ..Snapshot::default() }));
        }
        Order::Fetch { arrival, volumes, source, is_final } => {
            fetch::fetch(host, (arrival, volumes), (source, *is_final), work)?;
        }
        Order::Restore { arrival, volumes, snapshot, repository } => {
            arrivals::restore(host, (arrival, volumes), (repository, snapshot), work)?;
        }
        Order::Reinstate { arrival, volumes } => arrivals::reinstate(host, arrival, volumes, work)?,
        Order::Discard { copy } => work.insist(|| host.kept.delete(copy))?,
        Order::Install { arrival, volumes } => {
            work.insist(|| arrivals::install(host, arrival, volumes, work))?;
        }
        Order::Retire { volumes, may_be_newer } => {
            work.insist(|| arrivals::retire(host, volumes, *may_be_newer, work))?;
        }
    }
    Ok(None)
}
