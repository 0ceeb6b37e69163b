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
use history::{Field, Filter, Journal, JournalError, Line, LineRenderer, Place, log};
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http_body_util::StreamBody;
use hyper::body::Frame;
use journal::Committed;
use statemachine::Batch;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::frontends::http::body::{ApiError, Body, boxed};
use crate::frontends::http::caller;
use crate::frontends::http::route::{parameter, parameters};
use crate::quorum::replica::Applied;
use crate::service::effects::HEARTBEAT_SECONDS;
use crate::service::master::Master;

/// Lines that wait for one client; the rest stays where it is.
const LINES_MAX: usize = 256;

/// What a listener wants to hear.
#[derive(Debug)]
struct Wish {
    /// The first entry; the next one that is applied if it is not said.
    from: Option<u64>,
    /// What has to be in a line.
    filter: Filter,
}

/// The client is not there any more, or what it asks for is not.
struct Ended;

/// Opens the stream. The journal has everything in it, so it is for those who may see all.
pub(crate) async fn answer(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    caller::rights(master, parts).check_all().map_err(ApiError::Forbidden)?;
    let wish = read(parts.uri.query().unwrap_or_default()).map_err(ApiError::BadRequest)?;
    let permit = permit(master)?;
    if let Some(from) = wish.from {
        check_begin(master, from).await?;
    }
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    let listener = Listener { master: master.clone(), sender, wish, _permit: permit };
    tokio::spawn(listener.run());
    Ok(response(receiver, "application/x-ndjson"))
}

/// Room for one more who listens.
pub(crate) fn permit(master: &Master) -> Result<OwnedSemaphorePermit, ApiError> {
    master.listeners.clone().try_acquire_owned().map_err(|_| {
        ApiError::Unavailable(
            "too many event subscribers (see --max-operator-event-stream-subscribers)".to_owned(),
        )
    })
}

/// An answer that goes on for as long as something is sent.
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

fn read(query: &str) -> Result<Wish, String> {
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
    Ok(Wish { from: from.transpose()?, filter })
}

/// What has been removed by the journal's retention cannot be told, nor all that hangs on it: whose the offers were that
/// were made before the oldest state.
async fn check_begin(master: &Master, from: u64) -> Result<(), ApiError> {
    // who names no entry takes what there is, and most masters keep all
    let kept = master.journal.status().first_index;
    if from == 0 || kept <= 1 {
        return Ok(());
    }
    let journal = master.journal.clone();
    let oldest = tokio::task::spawn_blocking(move || journal.oldest_snapshot()).await;
    let Ok(Ok(oldest)) = oldest else {
        return Err(ApiError::Unavailable("cannot read the journal".to_owned()));
    };
    let first = oldest.map_or(kept, |index| index + 1);
    if from >= first {
        return Ok(());
    }
    Err(ApiError::Unknown(format!("index {from} has been pruned: the journal begins at {first}")))
}

/// What tells one client.
struct Listener {
    master: Arc<Master>,
    sender: mpsc::Sender<Bytes>,
    wish: Wish,
    _permit: OwnedSemaphorePermit,
}

impl Listener {
    async fn run(self) {
        let mut next = self.wish.from;
        // ends when the client does, and again and again when that is too slow
        while let Ok(last) = self.listen(next).await {
            next = Some(last + 1);
        }
    }

    /// Tells all from there until entries come too fast; the last that was told.
    async fn listen(&self, from: Option<u64>) -> Result<u64, Ended> {
        // before it is known what is applied, so that nothing lies between
        let mut applied = self.master.committed.listen();
        let frozen = self.master.committed.load();
        let mut last = frozen.index;
        let mut teller = LineRenderer::after(&frozen.state);
        drop(frozen);
        if let Some(from) = from.filter(|from| *from <= last) {
            self.tell_past(from, last).await?;
        }
        let from = from.unwrap_or(0);
        let mut heartbeat = tokio::time::interval(Duration::from_secs_f64(HEARTBEAT_SECONDS));
        loop {
            tokio::select! {
                entry = applied.recv() => match entry {
                    Ok(Applied::Entry(entry)) if entry.index <= last => {}
                    Ok(Applied::Entry(entry)) => {
                        last = entry.index;
                        let lines = lines(&mut teller, &entry)?;
                        self.tell(lines.into_iter().filter(|line| line.index >= from)).await?;
                    }
                    Err(RecvError::Lagged(_)) => return Ok(last),
                    // entries are missing here: the client goes on at another master
                    Ok(Applied::Snapshot) | Err(RecvError::Closed) => return Err(Ended),
                },
                _ = heartbeat.tick() => {
                    let beat = serde_json::json!({"index": last, "event": "Heartbeat"});
                    self.send(format!("{beat}\n")).await?;
                }
            }
        }
    }

    /// Tells what the journal's files have in this range.
    async fn tell_past(&self, mut from: u64, to: u64) -> Result<(), Ended> {
        let (mut since, mut mended) = (from, BTreeSet::new());
        loop {
            let (sender, mut receiver) = mpsc::channel(LINES_MAX);
            let master = self.master.clone();
            let read = move || read_past(&master.past(since, to)?, (from, to), &sender);
            let reading = tokio::task::spawn_blocking(read);
            while let Some(line) = receiver.recv().await {
                // an entry is read whole or not at all
                from = line.index + 1;
                since = from;
                self.tell(std::iter::once(line)).await?;
            }
            let Err(error) = reading.await.map_err(|_| Ended)? else { return Ok(()) };
            if self.master.mend(&error, &mut mended).await {
                continue;
            }
            // who names no entry takes what there is
            if std::mem::replace(&mut since, to) > 0 {
                tracing::warn!(%error, from, to, "cannot read journal history for an event subscriber");
                return Err(Ended);
            }
        }
    }

    async fn tell(&self, lines: impl Iterator<Item = Line>) -> Result<(), Ended> {
        for line in lines.filter(|line| self.wish.filter.takes(line)) {
            let text = serde_json::to_string(&line).map_err(|_| Ended)?;
            self.send(format!("{text}\n")).await?;
        }
        Ok(())
    }

    async fn send(&self, text: String) -> Result<(), Ended> {
        self.sender.send(text.into()).await.map_err(|_| Ended)
    }
}

fn lines(teller: &mut LineRenderer, entry: &Committed) -> Result<Vec<Line>, Ended> {
    // it was decoded when it was applied
    let batch = Batch::decode(&entry.payload).map_err(|_| Ended)?;
    Ok(teller.tell(Place { index: entry.index, term: entry.term, committed: true }, &batch))
}

/// Reads entries that are known to be applied; those of the journal's own are nobody's decisions.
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

    type Asked<'a> = &'a [(Field, &'a str)];

    fn check(query: &str, expected: Result<(Option<u64>, Asked<'_>), &str>) {
        let asked = |(from, asked): (_, Asked<'_>)| {
            let with = |filter: Filter, (field, name): &(Field, &str)| {
                filter.with(*field, [(*name).to_owned()])
            };
            (from, asked.iter().fold(Filter::default(), with))
        };
        let read = read(query).map(|wish| (wish.from, wish.filter));
        assert_eq!(read, expected.map(asked).map_err(str::to_owned), "{query}");
    }

    #[test]
    fn wishes_name_an_index_and_what_has_to_be_there() {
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
