//! Delivers the queued notifications. One leaves its queue only after the receiver has accepted it, so the next leader
//! sends whatever this one has not confirmed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use platform_state::webhooks::{Command, State};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use webhook::{Sender, payload};

use super::builtin::decide_platform;
use super::master::Master;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;

/// How often the queues and the leadership are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of requests at a time. Each webhook has at most one.
const REQUESTS_MAX: usize = 64;

/// What the deliveries of one term share.
struct Courier {
    master: Arc<Master>,
    term: u64,
    sender: Sender,
    requests: Semaphore,
}

/// Works whenever this master leads and a webhook exists. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            if let LeaderStatus::Leading(term) = master.leadership.now()
                && !state(&master).webhooks.is_empty()
                && !super::backups::recovery::is_rehearsal(&master)
            {
                let Ok(sender) = tokio::task::spawn_blocking(Sender::load).await else { return };
                let (master, requests) = (master.clone(), Semaphore::new(REQUESTS_MAX));
                lead(Arc::new(Courier { master, term, sender, requests })).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }))
}

fn state(master: &Master) -> State {
    master.committed.machines().scheduler.platform.webhooks.clone()
}

async fn lead(courier: Arc<Courier>) {
    let mut workers: BTreeMap<Arc<str>, AbortOnDropHandle<Option<()>>> = BTreeMap::new();
    while courier.master.leadership.now() == LeaderStatus::Leading(courier.term) {
        workers.retain(|_, it| !it.is_finished());
        for (name, webhook) in &state(&courier.master).webhooks {
            if !webhook.pending.is_empty() && !workers.contains_key(name) {
                let worker = tokio::spawn(drain(courier.clone(), name.clone()));
                workers.insert(name.clone(), AbortOnDropHandle::new(worker));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Sends a webhook's notifications until none is left. After a failure it tries the next one, so that one which the
/// receiver always rejects does not block the others.
async fn drain(courier: Arc<Courier>, name: Arc<str>) -> Option<()> {
    let (master, mut failed, mut pause) = (&*courier.master, 0, POLL_INTERVAL);
    loop {
        let permit = courier.requests.acquire().await.ok()?;
        let State { hosts, webhooks, .. } = state(master);
        let own = webhooks.get(&name)?.clone();
        let (_, next) = own.pending.range(failed + 1..).chain(own.pending.iter()).next()?;
        let (number, body) = (next.number, payload(&name, next));
        let result = courier.sender.send(&hosts, &own.subscription.url, &body).await;
        drop(permit);
        let webhook = name.clone();
        let Err(cause) = result else {
            courier.commit(Command::ConfirmDelivery { webhook, numbers: vec![number] }).await?;
            (failed, pause) = (0, POLL_INTERVAL);
            continue;
        };
        if own.failure.as_deref() != Some(cause.as_str()) {
            tracing::warn!(%webhook, cause, "cannot deliver a notification");
            courier.commit(Command::FailDelivery { webhook, cause }).await?;
        }
        let is_unchanged = |now: State| {
            now.hosts == hosts
                && now.webhooks.get(&name).is_some_and(|it| it.subscription == own.subscription)
        };
        let until = Instant::now() + pause;
        while Instant::now() < until && is_unchanged(state(master)) {
            sleep(POLL_INTERVAL).await;
        }
        (failed, pause) = (number, (pause * 2).min(PAUSE_MAX));
    }
}

impl Courier {
    async fn commit(&self, command: Command) -> Option<()> {
        decide_platform(&self.master, self.term, Caller::default(), command.into()).await.ok()?.ok()
    }
}
