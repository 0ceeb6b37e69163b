//! Keeps the masters and the CA of a context current.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use contexts::Context;
use pki::api::Cluster;

use super::address::Address;
use super::context::{self, REFRESH_TIMEOUT};
use super::leader::Leader;
use super::trust::OtherCluster;

/// Adds the cluster's current masters and CA to a context, which thereby outlives a lost master and a rotation.
pub(crate) async fn discover(context: &Context, leader: &Leader) -> anyhow::Result<Context> {
    let anonymous = |it: &Context| OtherCluster::of(&Context { token: None, ..it.clone() }, None);
    let Cluster { trusted, mut masters, .. } =
        anonymous(context)?.scope(leader.call(routes::AUTHORITY)).await?;
    masters.sort();
    let rotated = Context { ca: Some(trusted), ..context.clone() };
    // A proxy in front of the masters can have another CA.
    let is_usable = rotated == *context
        || anonymous(&rotated)?.scope(leader.call(routes::AUTHORITY)).await.is_ok();
    let mut next = if is_usable { rotated } else { context.clone() };
    // An address that the cluster has reported before, and no longer does, is that of a removed master.
    next.masters.retain(|it| masters.contains(it) || !context.discovered.contains(it));
    Ok(Context { discovered: masters, ..next })
}

/// The refresh that runs beside the command, so that it adds no round trips.
static EARLY: Mutex<Option<JoinHandle<anyhow::Result<Context>>>> = Mutex::new(None);
static IS_OUTDATED: AtomicBool = AtomicBool::new(false);

fn early() -> MutexGuard<'static, Option<JoinHandle<anyhow::Result<Context>>>> {
    EARLY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the refresh at the first request of a command.
pub(super) fn start_refresh(master: &Address) {
    static HAS_STARTED: AtomicBool = AtomicBool::new(false);
    if let Some((_, context)) = context::refreshable()
        && !HAS_STARTED.swap(true, Ordering::Relaxed)
    {
        let master = master.clone();
        *early() = std::thread::Builder::new().spawn(move || read(context, master)).ok();
    }
}

/// Discards the early refresh if a change can affect the masters or the CA.
pub(super) fn note_change(path: &str) {
    if !path.starts_with(routes::WORKLOADS) {
        IS_OUTDATED.store(true, Ordering::Relaxed);
    }
}

fn read(context: &Context, master: Address) -> anyhow::Result<Context> {
    let (runtime, leader) = (
        tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        Leader::among(&[master]),
    );
    let found = runtime.block_on(async {
        tokio::time::timeout(REFRESH_TIMEOUT, discover(context, &leader)).await
    });
    runtime.shutdown_background();
    found?
}

/// Stores the refreshed context of a command that has reached a master. The next command tries again after a failure.
pub fn refresh_context() {
    let Some(((name, context), master)) = context::refreshable().zip(context::responsive()) else {
        return;
    };
    let early = early().take().filter(|_| !IS_OUTDATED.load(Ordering::Relaxed));
    let found =
        early.and_then(|thread| thread.join().ok()?.ok()).map_or_else(|| read(context, master), Ok);
    let stored = found
        .and_then(|new| if new == *context { Ok(()) } else { context::store(name, context, new) });
    if let Err(error) = stored {
        tracing::debug!(%error, "cannot refresh the context");
    }
}
