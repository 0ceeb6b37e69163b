//! `GET /events`: streams past and newly committed journal events as JSON lines, in the format of
//! `mesolith replay log --json`.
//!
//! ```text
//!  journal's files ──from=N──▶ lines up to what is applied ─┐
//!                                                           ├─▶ a few lines in memory ─▶ client
//!  applied entries ──────────▶ lines from there on ─────────┘
//! ```
//!
//! A subscriber that falls behind reads from the journal files. After a disconnect it can resume
//! from its last index at any master.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use history::states::States;
use history::tenancy::Tenancy;
use history::{Field, Filter, Journal, JournalError, Line, LineRenderer, Place, log, resolve};
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http_body_util::StreamBody;
use hyper::body::Frame;
use journal::Committed;
use scheduler::stored;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::frontends::http::body::{ApiError, Body, boxed};
use crate::frontends::http::caller;
use crate::frontends::http::route::{parameter, parameters};
use crate::quorum::replica::Applied;
use crate::service::effects::HEARTBEAT_SECONDS;
use crate::service::master::Master;

/// Maximum number of lines buffered for one client.
const LINES_MAX: usize = 256;

/// The parameters of a subscription.
#[derive(Debug)]
struct Subscription {
    /// The first entry to send. Default: the next entry that is applied.
    from: Option<u64>,
    /// Selects the lines to send.
    filter: Filter,
}

/// The client has disconnected, or the requested entries are unavailable.
struct Ended;

/// Opens the stream. A client needs permission to view everything, or receives only the events of its namespaces.
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let permissions = caller::permissions(master, parts);
    let tenancy = match permissions.check_all() {
        Ok(()) => None,
        Err(denial) if permissions.namespaces().next().is_none() => {
            return Err(ApiError::Forbidden(denial));
        }
        Err(_) => {
            let newest = master.committed.machines();
            let states = States::new(
                newest.cluster.index,
                newest.cluster.state.clone(),
                newest.scheduler.clone(),
            );
            Some(Tenancy::of(&permissions, &states))
        }
    };
    // Members must not take the slots that the cluster's own tools need.
    if tenancy.is_some()
        && master.listeners.available_permits()
            <= master.config.max_operator_event_stream_subscribers as usize / 2
    {
        return Err(ApiError::TooMany(
            Duration::from_secs(5),
            "too many event subscribers; retry later".into(),
        ));
    }
    let mut subscription =
        read(parts.uri.query().unwrap_or_default()).map_err(ApiError::BadRequest)?;
    subscription.filter = resolve_names(master, &subscription.filter);
    let permit = permit(master)?;
    if let Some(from) = subscription.from {
        check_start_index(master, from).await?;
    }
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    let listener =
        Listener { master: master.clone(), sender, subscription, tenancy, _permit: permit };
    tokio::spawn(listener.run());
    Ok(response(receiver, "application/x-ndjson"))
}

/// Replaces hostnames and framework names with the ids that have them now. Resolving a task name would decode every
/// task, which is too slow for this thread.
fn resolve_names(master: &Master, filter: &Filter) -> Filter {
    let committed = master.committed.load();
    resolve::replace_names(filter, |field, name| match field {
        Field::Agent | Field::Framework => resolve::ids_named(&committed.state, field, name),
        _ => BTreeSet::new(),
    })
}

/// Reserves a slot for one event subscriber.
pub(crate) fn permit(master: &Master) -> Result<OwnedSemaphorePermit, ApiError> {
    master.listeners.clone().try_acquire_owned().map_err(|_| {
        ApiError::Unavailable(
            "too many event subscribers (see --max-operator-event-stream-subscribers)".to_owned(),
        )
    })
}

/// Returns a response that streams from `receiver` until the sender is dropped.
pub(crate) fn response(
    mut receiver: mpsc::Receiver<Bytes>,
    media_type: &'static str,
) -> Response<Body> {
    let frames = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
    let frames = futures::StreamExt::map(frames, |line: Bytes| {
        Ok::<_, std::convert::Infallible>(Frame::data(line))
    });
    let mut response = Response::new(boxed(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

fn read(query: &str) -> Result<Subscription, String> {
    let from = parameter(query, "from")
        .map(|text| text.parse().map_err(|_| format!("invalid start index '{text}'")));
    let names = parameters(query, Field::Event.name());
    let names: Vec<_> = names
        .flat_map(|names| names.split(',').map(str::to_owned).collect::<Vec<_>>())
        .filter(|name| !name.is_empty())
        .collect();
    let is_known = |name: &str| history::decision_names().any(|known| known == name);
    if let Some(unknown) = names.iter().find(|name| !is_known(name)) {
        return Err(format!("unknown event '{unknown}'"));
    }
    let filter = Filter::default().with(Field::Event, names);
    let others = Field::ALL.into_iter().filter(|field| *field != Field::Event);
    let filter =
        others.fold(filter, |filter, field| filter.with(field, parameters(query, field.name())));
    Ok(Subscription { from: from.transpose()?, filter })
}

/// Rejects a start index that retention has pruned, or that precedes the oldest snapshot: without a state, the
/// frameworks of earlier offers are unknown.
async fn check_start_index(master: &Master, from: u64) -> Result<(), ApiError> {
    // Index 0 means the oldest available entry, and most masters prune nothing.
    let first_retained = master.journal.status().first_index;
    if from == 0 || first_retained <= 1 {
        return Ok(());
    }
    let journal = master.journal.clone();
    let oldest = tokio::task::spawn_blocking(move || journal.oldest_snapshot()).await;
    let Ok(Ok(oldest)) = oldest else {
        return Err(ApiError::Unavailable("cannot read the journal".to_owned()));
    };
    let first = oldest.map_or(first_retained, |index| index + 1);
    if from >= first {
        return Ok(());
    }
    Err(ApiError::Unknown(format!("index {from} has been pruned: the journal begins at {first}")))
}

/// Streams events to one client.
struct Listener {
    master: Arc<Master>,
    sender: mpsc::Sender<Bytes>,
    subscription: Subscription,
    tenancy: Option<Tenancy>,
    _permit: OwnedSemaphorePermit,
}

impl Listener {
    async fn run(mut self) {
        let mut next = self.subscription.from;
        // Restarts whenever the client falls behind, and ends when it disconnects.
        while let Ok(last) = self.listen(next).await {
            next = Some(last + 1);
        }
    }

    /// Sends all events from `from` until the client falls behind, and returns the last index sent.
    async fn listen(&mut self, from: Option<u64>) -> Result<u64, Ended> {
        // Subscribe before reading the applied index, so that no entry is missed.
        let mut applied = self.master.committed.listen();
        let committed = self.master.committed.load();
        let mut last = committed.index;
        let mut renderer = LineRenderer::after(&committed.state);
        drop(committed);
        if let Some(from) = from.filter(|from| *from <= last) {
            self.send_history(from, last).await?;
        }
        let from = from.unwrap_or(0);
        let mut heartbeat = tokio::time::interval(Duration::from_secs_f64(HEARTBEAT_SECONDS));
        loop {
            tokio::select! {
                entry = applied.recv() => match entry {
                    Ok(Applied::Entry(entry)) if entry.index <= last => {}
                    Ok(Applied::Entry(entry)) => {
                        last = entry.index;
                        let lines = lines(&mut renderer, &entry)?;
                        self.send_lines(lines.into_iter().filter(|line| line.index >= from)).await?;
                    }
                    Err(RecvError::Lagged(_)) => return Ok(last),
                    // A snapshot has skipped entries here, so the client must resume at another master.
                    Ok(Applied::Snapshot) | Err(RecvError::Closed) => return Err(Ended),
                },
                _ = heartbeat.tick() => {
                    let beat = serde_json::json!({"index": last, "event": "Heartbeat"});
                    self.send(format!("{beat}\n")).await?;
                }
            }
        }
    }

    /// Sends the events in this index range from the journal files.
    async fn send_history(&mut self, mut from: u64, to: u64) -> Result<(), Ended> {
        let (mut since, mut repaired) = (from, BTreeSet::new());
        loop {
            let (sender, mut receiver) = mpsc::channel(LINES_MAX);
            let master = self.master.clone();
            let read = move || read_past(&master.past(since, to)?, (from, to), &sender);
            let reading = tokio::task::spawn_blocking(read);
            while let Some(line) = receiver.recv().await {
                // An entry is read completely or not at all.
                from = line.index + 1;
                since = from;
                self.send_lines(std::iter::once(line)).await?;
            }
            let Err(error) = reading.await.map_err(|_| Ended)? else { return Ok(()) };
            if self.master.repair(&error, &mut repaired).await {
                continue;
            }
            // Index 0 means the oldest available entry.
            if std::mem::replace(&mut since, to) > 0 {
                tracing::warn!(%error, from, to, "cannot read journal history for an event subscriber");
                return Err(Ended);
            }
        }
    }

    async fn send_lines(&mut self, lines: impl Iterator<Item = Line>) -> Result<(), Ended> {
        for line in lines {
            if !self.tenancy.as_mut().is_none_or(|it| it.takes(&line))
                || !self.subscription.filter.takes(&line)
            {
                continue;
            }
            let text = serde_json::to_string(&line).map_err(|_| Ended)?;
            self.send(format!("{text}\n")).await?;
        }
        Ok(())
    }

    async fn send(&self, text: String) -> Result<(), Ended> {
        self.sender.send(text.into()).await.map_err(|_| Ended)
    }
}

fn lines(renderer: &mut LineRenderer, entry: &Committed) -> Result<Vec<Line>, Ended> {
    // Cannot fail: the entry was decoded when it was applied.
    let decoded = stored::entry(&entry.payload).map_err(|_| Ended)?;
    let place = Place { index: entry.index, term: entry.term, committed: true };
    Ok(renderer.render_entry(place, &decoded))
}

/// Reads applied entries. Skips the journal's internal entries, which contain no events.
fn read_past(
    journal: &Journal,
    (from, to): (u64, u64),
    sender: &mpsc::Sender<Line>,
) -> Result<(), JournalError> {
    for line in log(journal, from..=to)? {
        let line = Line { committed: true, ..line? };
        if line.cause.is_some() && sender.blocking_send(line).is_err() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    type Fields<'a> = &'a [(Field, &'a str)];

    fn check(query: &str, expected: Result<(Option<u64>, Fields<'_>), &str>) {
        let fields = |(from, fields): (_, Fields<'_>)| {
            let with = |filter: Filter, (field, name): &(Field, &str)| {
                filter.with(*field, [(*name).to_owned()])
            };
            (from, fields.iter().fold(Filter::default(), with))
        };
        let read = read(query).map(|subscription| (subscription.from, subscription.filter));
        assert_eq!(read, expected.map(fields).map_err(str::to_owned), "{query}");
    }

    #[test]
    fn queries_select_a_start_index_and_filters() {
        check("", Ok((None, &[])));
        let events = [(Field::Event, "AgentGone"), (Field::Event, "OffersMade")];
        check("from=7&event=OffersMade,AgentGone", Ok((Some(7), &events)));
        check("task=a,%2F&agent=S0", Ok((None, &[(Field::Task, "a,/"), (Field::Agent, "S0")])));
        check("event=&from=0", Ok((Some(0), &[])));
        check("from=x", Err("invalid start index 'x'"));
        check("from=-1", Err("invalid start index '-1'"));
        check("event=TASK_ADDED", Err("unknown event 'TASK_ADDED'"));
    }
}
