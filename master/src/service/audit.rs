//! Records access and refusals in the journal, from any master.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use http::HeaderMap;
use platform_state::Sealed;
use platform_state::audit::{
    Access, COMMAND_CONTEXT, Command, Event, REASON_HEADER, TEXT_CHARS_MAX,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::audit_backlog::Occurrence;
use super::builtin::decide_platform;
use super::master::Master;
use super::{keys, secrets};
use crate::leader::Caller;
use crate::quorum::audit::{Delivery, Report, send};
use crate::quorum::leadership::LeaderStatus;

/// The repetitions of an event are recorded together at this interval.
const PERIOD: Duration = Duration::from_secs(60);
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// An access waits this long for its event.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The number of followers' events that are committed at a time.
const CONCURRENT_DELIVERIES: usize = 64;
/// The action that occurs once per TCP connection, and is therefore aggregated.
pub(crate) const PORT_FORWARD: &str = "port-forward";
/// The action that a viewer can repeat, and is therefore aggregated.
pub(crate) const DOWNLOAD: &str = "download";
/// The action that proceeds without its event, because a cluster that cannot commit needs it most.
pub(crate) const BACKUP: &str = "backup";

/// An access must not begin, because its event is not known to be committed.
#[derive(Debug)]
pub(crate) struct CommitFailure;

/// Records an authorized access before it begins.
pub(crate) async fn granted(
    master: &Master,
    caller: Caller,
    access: Access,
) -> Result<(), CommitFailure> {
    let reason = caller.reason.as_deref().map(String::from);
    let new = Occurrence { reason, ..occurrence(caller, access) };
    let Access { action, workload, task, .. } = &new.access;
    tracing::info!(
        principal = new.principal.as_deref(),
        origin = new.origin.as_deref(),
        action,
        workload,
        task,
        "granting access"
    );
    let is_aggregated = action == PORT_FORWARD || action == DOWNLOAD;
    let first =
        if is_aggregated { master.audit.backlog().count_repetition(new) } else { Some(new) };
    let Some(first) = first else { return Ok(()) };
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    while !deliver(master, &first, 1).await {
        if first.access.action == BACKUP {
            master.audit.backlog().push(first, 1);
            return Ok(());
        } else if Instant::now() >= deadline {
            return Err(CommitFailure);
        }
        sleep(RETRY_DELAY).await;
    }
    if is_aggregated {
        master.audit.backlog().begin(first);
    }
    Ok(())
}

/// Queues a refusal.
pub(crate) fn refused(master: &Master, caller: Caller, access: Access) {
    let mut backlog = master.audit.backlog();
    if let Some(first) =
        backlog.count(Occurrence { is_refused: true, ..occurrence(caller, access) })
    {
        backlog.push(first, 1);
    }
}

fn occurrence(Caller { principal, origin, .. }: Caller, mut access: Access) -> Occurrence {
    for text in [&mut access.action, &mut access.workload, &mut access.task, &mut access.detail] {
        if text.chars().nth(TEXT_CHARS_MAX).is_some() {
            *text = text.chars().take(TEXT_CHARS_MAX - 1).chain(['…']).collect();
        }
    }
    Occurrence { principal, origin, access, ..Occurrence::default() }
}

/// Returns whether the event is known to be committed.
async fn deliver(master: &Master, occurrence: &Occurrence, count: u64) -> bool {
    let delivery = async {
        if let LeaderStatus::Following(leader) = master.leadership.now() {
            let body = serde_json::to_vec(&(occurrence, count)).unwrap_or_default();
            send(&leader, &master.audit.options, body.into()).await
        } else {
            commit(master, occurrence.clone(), count).await
        }
    };
    timeout(COMMIT_TIMEOUT, Box::pin(delivery)).await.unwrap_or(false)
}

async fn commit(master: &Master, occurrence: Occurrence, count: u64) -> bool {
    let LeaderStatus::Leading(term) = master.leadership.now() else { return false };
    let Occurrence { is_refused, principal, origin, access, reason } = occurrence;
    let event = if is_refused {
        Event::RequestsRefused { access, count }
    } else {
        let command = Box::pin(seal_command(master, term, &access)).await;
        Event::AccessGranted { access, count, command }
    };
    let caller = Caller { principal, origin, is_proven: false, reason: reason.map(Into::into) };
    decide_platform(master, term, caller, Command::Audit { event }.into()).await.is_ok()
}

/// Encrypts a command line that has arguments. Without a key, the event has only the program.
async fn seal_command(master: &Master, term: u64, access: &Access) -> Option<Sealed> {
    if access.public_detail() == access.detail {
        return None;
    }
    let sealed = keys::seal(master, term, COMMAND_CONTEXT, access.detail.as_bytes()).await;
    sealed.inspect_err(|error| tracing::warn!(%error, "cannot seal an audited command")).ok()
}

async fn flush(master: &Master) {
    loop {
        let Some((occurrence, count)) = master.audit.backlog().pop() else { return };
        if !deliver(master, &occurrence, count).await {
            master.audit.backlog().push(occurrence, count);
            return;
        }
    }
}

/// Describes a request to change the quorum, which the quorum service has authorized.
fn quorum_change(master: &Master, headers: &HeaderMap, detail: String) -> Occurrence {
    let principal = master.access.principal_of(headers);
    let reason = headers.get(REASON_HEADER).map(|header| {
        let text = percent_encoding::percent_decode(header.as_bytes()).decode_utf8_lossy();
        let masked = secrets::masked(master, &master.access.permissions(principal.as_ref()), &text);
        masked.chars().take(TEXT_CHARS_MAX).collect()
    });
    let access = Access { action: "quorum change".into(), detail, ..Access::default() };
    Occurrence { reason, ..occurrence(Caller { principal, ..Caller::default() }, access) }
}

async fn accept(master: &Master, (report, confirm): Delivery) {
    let decoded = match report {
        Report::Event(body) => serde_json::from_slice(&body).ok(),
        Report::QuorumChange(headers, change) => Some((quorum_change(master, &headers, change), 1)),
    };
    if let Some((occurrence, count)) = decoded
        && commit(master, occurrence, count).await
    {
        let _ = confirm.send(());
    }
}

/// Records this master's backlog and the events of followers. Dropping the handle stops it.
pub(crate) fn spawn(
    master: Arc<Master>,
    mut received: mpsc::Receiver<Delivery>,
) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let flushing = async {
            let mut began = Instant::now();
            loop {
                sleep(FLUSH_INTERVAL).await;
                if began.elapsed() >= PERIOD {
                    began = Instant::now();
                    master.audit.backlog().end_period();
                }
                flush(&master).await;
            }
        };
        let deliveries = futures::stream::poll_fn(|context| received.poll_recv(context));
        tokio::select! {
            () = flushing => {}
            () = deliveries.for_each_concurrent(CONCURRENT_DELIVERIES, |it| accept(&master, it)) => {}
        }
    }))
}
