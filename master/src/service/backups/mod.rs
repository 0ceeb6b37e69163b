//! The leader's part of backups, moves and restores: it decides what is due, gives agents their orders, and commits the results.

mod cluster;
mod images;
pub(crate) mod overview;
pub(crate) mod recovery;
mod round;
pub(crate) mod settings;
mod transfers;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use platform_state::backups::Command;
use scheduler_core::volumes::driver;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use self::round::Round;
use super::builtin::{Snapshot, decide_platform};
use super::feed::Assignments;
use super::master::Master;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;

const BUSY_INTERVAL: Duration = Duration::from_millis(40);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Works whenever this master leads. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let term = master.leadership.leading().await;
            match Box::pin(recovery::complete(&master, term)).await {
                Ok(()) => tokio::select! {
                    _ = Box::pin(lead(&master, term)) => {}
                    () = Box::pin(images::restore_lost(&master)) => {}
                },
                Err(error) => {
                    tracing::warn!(%error, "cannot complete the restore of the cluster; retrying");
                }
            }
            master.feed.assignments.send_replace(Arc::default());
            sleep(IDLE_INTERVAL).await;
        }
    }))
}

/// What one leadership remembers between rounds.
#[derive(Default)]
struct Driver {
    volumes: volumes::Attempts,
    transfers: driver::Driver,
    cluster: cluster::Task,
}

async fn lead(master: &Arc<Master>, term: u64) -> Option<()> {
    let mut driver = Driver::default();
    while master.leadership.now() == LeaderStatus::Leading(term) {
        let (own, snapshot) = (master.clone(), Snapshot::latest(master));
        let state = &snapshot.machines.scheduler.platform.backups;
        if state.policy.is_none() && state.transfers.is_empty() {
            drop(snapshot);
            sleep(IDLE_INTERVAL).await;
            continue;
        }
        let deciding = tokio::task::spawn_blocking(move || {
            let mut round = Round::new(&own, &snapshot);
            transfers::advance(&mut round, &mut driver.transfers);
            driver.volumes.advance(&mut round, !driver.cluster.is_maintaining());
            driver.cluster.advance(&mut round, term, driver.volumes.is_idle());
            let Round { orders, progress, commands, .. } = round;
            (driver, Assignments { term, orders, progress }, commands)
        });
        let (assignments, commands);
        (driver, assignments, commands) = deciding.await.ok()?;
        let is_busy = !commands.is_empty() || !assignments.orders.is_empty();
        master
            .feed
            .assignments
            .send_if_modified(|it| *std::mem::replace(it, Arc::new(assignments)) != **it);
        for command in commands {
            commit(master, term, command).await?;
        }
        tokio::select! {
            () = sleep(if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL }) => {}
            () = master.feed.assignments_due.notified() => {}
        }
    }
    None
}

/// Commits a command. Returns `None` if the leadership has ended.
async fn commit(master: &Master, term: u64, command: Command) -> Option<()> {
    let decide = |it: Command| decide_platform(master, term, Caller::default(), it.into());
    if let Err(rejection) = decide(command.clone()).await.ok()?
        && let Some(next) = driver::after_rejection(&command, &rejection.to_string())
    {
        return decide(next).await.ok().map(drop);
    }
    Some(())
}
