//! Runs the agent's [`Keeper`] of leases: stores its duties, asks for renewals, and passes the deadlines to the shims.
//!
//! It depends on neither the checkpoint nor a leader, so it renews while the agent recovers and while the masters are down.

mod departure;
pub(crate) mod peer;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_channel::Feed;
use agent_shim::lease::{LeaseFile, now_ms};
use agent_shim::runtime_directory::RuntimeDirectory;
use durable_file::Writer;
use protocol::tls::Tls;
use task_lease::{Duties, Keeper, Orders, Relayed, Report, Status};
use tokio::sync::Notify;
use tokio::task::{JoinSet, spawn_blocking};

/// The directory of the leases' files, in the work directory.
pub(crate) const DIRECTORY: &str = "meta/leases";
const DUTIES: &str = "meta/leases.json";
const TICK: Duration = Duration::from_millis(250);
/// The time after a deadline at which the agent kills what a shim has not.
const OVERDUE_MS: u64 = 1000;

/// The leases that an agent holds or renews.
#[derive(Debug)]
pub(crate) struct Leases {
    keeper: Mutex<Keeper>,
    /// The deadline in each file.
    written: Mutex<BTreeMap<String, u64>>,
    /// Wakes the loop that writes the deadlines and the report.
    changed: Notify,
    /// Wakes the loop that stores the duties.
    announced: Notify,
    work_dir: PathBuf,
    runtime_dir: PathBuf,
    tls: Option<Tls>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Leases {
    /// Continues with the stored duties. Without them, it grants nothing and its containers stop, so both are safe.
    pub(crate) fn load(work_dir: &Path, runtime_dir: PathBuf, tls: Option<Tls>) -> Arc<Self> {
        let stored = fs::read(work_dir.join(DUTIES)).ok();
        let duties = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let duties = duties.unwrap_or_else(|| Duties::new(uuid::Uuid::new_v4().to_string()));
        let directory = work_dir.join(DIRECTORY);
        let deadline = |name: &str| LeaseFile::of(&directory, name).deadline_ms();
        let keeper = Keeper::new(duties, deadline, rand::random(), now_ms());
        // An earlier process may have exited between the release of a lease and the end of its file.
        for path in fs::read_dir(&directory).into_iter().flatten().flatten().map(|it| it.path()) {
            if !keeper.deadlines().keys().any(|name| LeaseFile::of(&directory, name).0 == path) {
                let _ = LeaseFile(path).write(0);
            }
        }
        Arc::new(Self {
            keeper: Mutex::new(keeper),
            written: Mutex::default(),
            changed: Notify::new(),
            announced: Notify::new(),
            work_dir: work_dir.to_owned(),
            runtime_dir,
            tls,
        })
    }

    /// Decides a holder's request.
    fn grant(&self, (name, epoch, ticket): (&str, u64, &str), is_leaving: bool) -> bool {
        let mut keeper = lock(&self.keeper);
        let is_granted = keeper.grant(name, epoch, ticket, now_ms());
        if is_granted && keeper.note_departure(name, epoch, is_leaving) {
            self.announced.notify_one();
        }
        is_granted
    }

    fn accept_relay(&self, lease: (&str, u64, &str), granted: Option<u64>) -> Option<Relayed> {
        lock(&self.keeper).accept_relay(lease, granted)
    }

    /// Follows the leader's orders, and renews the leases. Never completes.
    pub(crate) async fn run(self: Arc<Self>, feed: Feed) {
        tokio::join!(self.follow(&feed), self.renew(&feed));
    }

    async fn follow(&self, feed: &Feed) {
        let mut received = feed.lease_orders();
        loop {
            let orders = received.borrow_and_update().clone();
            let result = self.obey(&orders).await;
            self.changed.notify_one();
            if let Err(error) = result {
                tracing::warn!(%error, "cannot store the leases; keeping the earlier ones");
                tokio::time::sleep(Duration::from_millis(task_lease::RENEWAL_MS)).await;
                continue;
            }
            tokio::select! {
                Ok(()) = received.changed() => {}
                () = self.announced.notified() => {}
            }
        }
    }

    async fn obey(&self, orders: &Orders) -> io::Result<()> {
        let next = {
            let mut keeper = lock(&self.keeper);
            keeper.follow(orders);
            keeper.next_duties(orders)
        };
        let Some(duties) = next else { return Ok(()) };
        let (work_dir, bytes) = (self.work_dir.clone(), serde_json::to_vec(&duties)?);
        spawn_blocking(move || {
            fs::create_dir_all(work_dir.join(DIRECTORY))?;
            Writer::durable().private().replace(&work_dir.join(DUTIES), &bytes)
        })
        .await??;
        lock(&self.keeper).adopt(duties, now_ms());
        Ok(())
    }

    async fn renew(self: &Arc<Self>, feed: &Feed) {
        let (mut requests, mut sent) = (JoinSet::new(), None::<Report>);
        loop {
            let renewals = lock(&self.keeper).renew(now_ms());
            for renewal in renewals {
                let own = Arc::clone(self);
                requests.spawn(async move {
                    let granted = peer::ask(&renewal, own.tls.clone()).await;
                    granted.map(|()| lock(&own.keeper).accept(&renewal))
                });
            }
            let relays = lock(&self.keeper).relay(now_ms());
            for relay in relays {
                let own = Arc::clone(self);
                requests.spawn(async move {
                    let response = peer::relay(&relay, own.tls.clone()).await;
                    response.map(|response| lock(&own.keeper).note_relayed(&relay, response))
                });
            }
            let own = Arc::clone(self);
            match spawn_blocking(move || own.publish()).await.unwrap_or_else(|it| Err(it.into())) {
                Ok(report) if sent.as_ref().is_none_or(|sent| is_news(&report, sent)) => {
                    feed.report(|all| &mut all.leases, &report);
                    sent = Some(report);
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "cannot write the deadline of a lease"),
            }
            let is_idle = lock(&self.keeper).is_idle() && lock(&self.written).is_empty();
            tokio::select! {
                () = self.changed.notified() => {}
                () = tokio::time::sleep(TICK), if !is_idle => {}
                Some(Ok(result)) = requests.join_next() => if let Err(error) = result {
                    tracing::debug!(%error, "cannot renew a lease through another agent");
                },
            }
        }
    }

    fn file(&self, name: &str) -> LeaseFile {
        LeaseFile::of(&self.work_dir.join(DIRECTORY), name)
    }

    /// Writes the deadlines, and returns a report that the shims are bound to. Blocks.
    fn publish(&self) -> io::Result<Report> {
        let (keeper, mut written) = (lock(&self.keeper).clone(), lock(&self.written));
        let released = written.keys().filter(|name| !keeper.deadlines().contains_key(*name));
        let mut deadlines: BTreeMap<_, _> = released.map(|name| (name.clone(), 0)).collect();
        deadlines.extend(keeper.deadlines().clone());
        for (name, deadline_ms) in deadlines {
            let file = self.file(&name);
            if written.get(&name) != Some(&deadline_ms) {
                file.write(deadline_ms)?;
                written.insert(name.clone(), deadline_ms);
            } else if deadline_ms.saturating_add(OVERDUE_MS) < now_ms() {
                if file.is_used() {
                    self.kill_users(&file, deadline_ms);
                } else if !keeper.deadlines().contains_key(&name) {
                    let _ = fs::remove_file(&file.0);
                    written.remove(&name);
                }
            }
        }
        Ok(keeper.report(now_ms(), |name| self.file(name).is_used()))
    }

    /// Kills the containers of an ended lease, in case their shims are stopped or blocked. The shims of a released lease
    /// get the chance to record the cause.
    fn kill_users(&self, file: &LeaseFile, deadline_ms: u64) {
        let written = fs::metadata(&file.0).and_then(|metadata| metadata.modified());
        let age = written.ok().and_then(|time| time.elapsed().ok());
        if deadline_ms == 0 && age.is_some_and(|age| age < Duration::from_millis(OVERDUE_MS)) {
            return;
        }
        for entry in fs::read_dir(&self.runtime_dir).into_iter().flatten().flatten() {
            let spec = RuntimeDirectory(entry.path()).read_spec().ok();
            let own = spec.filter(|spec| spec.lease.as_ref() == Some(&file.0));
            if let Some(Err(error)) = own.and_then(|spec| spec.tree).map(|tree| tree.kill()) {
                tracing::debug!(%error, "cannot kill a container whose lease has ended");
            }
        }
    }
}

/// Returns whether the leader needs a report before the next request. It waits for the times in a release.
fn is_news(report: &Report, sent: &Report) -> bool {
    let is_same = |(name, status): (&String, &Status)| match (status, sent.leases.get(name)) {
        (Status::Guaranteeing { epoch, .. }, Some(Status::Guaranteeing { epoch: known, .. })) => {
            epoch == known
        }
        (status, known) => known == Some(status),
    };
    (report.request, &report.departures, &report.relayed)
        != (sent.request, &sent.departures, &sent.relayed)
        || report.leases.len() != sent.leases.len()
        || !report.leases.iter().all(is_same)
}
