//! Resumable operator SUBSCRIBE: any master streams v1 events from a journal position, without gaps
//! or duplicates.
//!
//! Each record carries its position: `57.3` is the third event of entry 57. All masters derive
//! identical records from the journal.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use history::{JournalError, Moment, Past, PastError};
use http::header::HeaderName;
use http::{HeaderMap, Response};
use prost::Message;
use protocol::media::ContentType;
use protocol::recordio;
use protocol::v1::master::{Event, event};
use statemachine::{Batch, Effect, apply};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::auth::Permissions;
use crate::frontends::extensions::events;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::read;
use crate::quorum::replica::Applied;
use crate::service::effects::HEARTBEAT_SECONDS;
use crate::service::master::Master;
use crate::views::operator;

/// Request header: the position after which the stream resumes.
const AFTER: HeaderName = HeaderName::from_static("mesolith-after");
/// Maximum number of records buffered for one client.
const RECORDS_MAX: usize = 256;

/// A position in the operator event stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    index: u64,
    /// The number of this entry's events that precede the position. `None` means all.
    events: Option<u32>,
}

impl FromStr for Position {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (index, events) = text.split_once('.').map_or((text, None), |(a, b)| (a, Some(b)));
        Ok(Self { index: index.parse()?, events: events.map(str::parse).transpose()? })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.events {
            None => write!(f, "{}", self.index),
            Some(events) => write!(f, "{}.{events}", self.index),
        }
    }
}

/// Appended to an event. v1 has no field with this name or number, so its clients skip it.
#[derive(Clone, PartialEq, Message)]
struct Positioned {
    #[prost(string, tag = "1000")]
    position: String,
}

/// Parses the `Mesolith-After` header.
pub(crate) fn after(headers: &HeaderMap) -> Result<Option<Position>, ApiError> {
    let Some(value) = headers.get(AFTER) else { return Ok(None) };
    let position = value.to_str().ok().and_then(|text| text.parse().ok());
    position.map(Some).ok_or_else(|| {
        let problem = "is not a valid 'Mesolith-After' position, such as 57 or 57.3";
        ApiError::BadRequest(format!("{value:?} {problem}"))
    })
}

/// Opens the stream.
pub(crate) async fn handle(
    master: &Arc<Master>,
    headers: &HeaderMap,
    (after, content_type, permissions): (Position, ContentType, Permissions),
) -> Result<Response<Body>, ApiError> {
    let permit = events::permit(master)?;
    read::reach(master, headers, after.index).await?;
    let past = past(master, after).await?;
    // A request for position 0 receives the oldest retained position.
    let is_later = past.index > after.index;
    let after = if is_later { Position { index: past.index, events: None } } else { after };
    let renderer = RecordRenderer { past, after, content_type, permissions };
    let (sender, receiver) = mpsc::channel(RECORDS_MAX);
    let listener = Listener { master: master.clone(), sender, _permit: permit };
    tokio::spawn(listener.run(renderer));
    Ok(events::response(receiver, content_type.as_str()))
}

/// Returns the state that the next entry applies to. For position 0, that is the oldest retained state.
async fn past(master: &Arc<Master>, after: Position) -> Result<Past, ApiError> {
    let index = after.index - u64::from(after.events.is_some() && after.index > 0);
    let newest = master.committed.load();
    if newest.index <= index {
        return Ok(Past { index, state: newest.state.clone() });
    }
    let replay = |master: Arc<Master>, since| {
        let replay = move || {
            let journal = master.past(since, index)?;
            let is_first = after.index == 0;
            if is_first { Ok(journal.oldest()?) } else { journal.past(Moment::Index(index)) }
        };
        tokio::task::spawn_blocking(replay)
    };
    let (mut replayed, mut repaired) = (replay(master.clone(), index).await, BTreeSet::new());
    while let Ok(Err(PastError::Journal(error))) = &replayed
        && master.repair(error, &mut repaired).await
    {
        replayed = replay(master.clone(), index).await;
    }
    // Position 0 means the oldest readable state.
    if after.index == 0 && matches!(replayed, Ok(Err(PastError::Journal(_)))) {
        replayed = replay(master.clone(), newest.index).await;
    }
    match replayed {
        Ok(Ok(past)) => Ok(past),
        Ok(Err(error @ PastError::Outside { .. })) => Err(ApiError::Unknown(error.to_string())),
        Ok(Err(error)) => Err(ApiError::Unavailable(error.to_string())),
        Err(_) => Err(ApiError::Unavailable("cannot replay the journal".to_owned())),
    }
}

/// The client has disconnected, or the requested entries are unavailable.
struct Ended;

/// Renders the operator events of consecutive entries.
struct RecordRenderer {
    /// The state after the last rendered entry.
    past: Past,
    /// The position that the client resumes from.
    after: Position,
    content_type: ContentType,
    permissions: Permissions,
}

impl RecordRenderer {
    /// Applies an entry, and returns a record for each event after the client's position.
    fn render(&mut self, index: u64, batch: &Batch) -> Vec<Bytes> {
        let mut effects = Vec::new();
        let mut messages = Vec::new();
        for event in batch.records.iter().flat_map(|record| &record.events) {
            apply(&mut self.past.state, batch.at, event, &mut effects);
            messages.extend(effects.drain(..).filter_map(|effect| match effect {
                Effect::Operators(message) => Some(message),
                Effect::Framework { .. } | Effect::Agent { .. } => None,
            }));
        }
        self.past.index = index;
        let state = &self.past.state;
        let events_of_entry =
            messages.iter().filter_map(|it| Some((it, operator::event(state, it)?)));
        let skipped = if self.after.index == index { self.after.events } else { None };
        let numbered = (1..).zip(events_of_entry).skip(skipped.unwrap_or(0) as usize);
        let position = |events| Position { index, events: Some(events) };
        // Events are numbered before filtering, so that positions are the same for all principals.
        let visible = numbered.filter_map(|(number, (message, event))| {
            Some((number, self.permissions.filter_event(state, message, event)?))
        });
        visible.map(|(number, event)| self.record(&event, position(number))).collect()
    }

    /// Returns a heartbeat with the current position.
    fn heartbeat(&self) -> Bytes {
        let position = Position { index: self.past.index, events: None };
        self.record(&operator::of_type(event::Type::Heartbeat), position)
    }

    /// Returns the first record of a stream. It has no state: the client already has the state at its position.
    fn subscribed(&self) -> Bytes {
        let heartbeat_interval_seconds = Some(HEARTBEAT_SECONDS);
        let subscribed = event::Subscribed { get_state: None, heartbeat_interval_seconds };
        let of_type = operator::of_type(event::Type::Subscribed);
        self.record(&Event { subscribed: Some(subscribed), ..of_type }, self.after)
    }

    fn record(&self, event: &Event, position: Position) -> Bytes {
        let mut bytes = self.content_type.encode(event);
        match self.content_type {
            // An event is never an empty object, because it has a type.
            ContentType::Json => {
                bytes.splice(..1, format!(r#"{{"position":"{position}","#).into_bytes());
            }
            ContentType::Protobuf => {
                bytes.extend(Positioned { position: position.to_string() }.encode_to_vec());
            }
        }
        recordio::encode(&bytes)
    }

    /// Sends the events in the journal files up to entry `to`, or as far as they are readable.
    fn send_history(
        &mut self,
        master: &Master,
        to: u64,
        sender: &mpsc::Sender<Bytes>,
    ) -> Result<(), JournalError> {
        let next = self.past.index + 1;
        for decided in master.past(next, to)?.batches(next..=to) {
            let (place, batch) = decided?;
            for record in self.render(place.index, &batch) {
                if sender.blocking_send(record).is_err() {
                    // The caller notices the closed channel too.
                    return Ok(());
                }
            }
        }
        self.past.index = to;
        Ok(())
    }
}

/// Streams events to one client.
struct Listener {
    master: Arc<Master>,
    sender: mpsc::Sender<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl Listener {
    async fn run(self, mut renderer: RecordRenderer) {
        if self.sender.send(renderer.subscribed()).await.is_err() {
            return;
        }
        // Restarts whenever the client falls behind, and ends when it disconnects.
        while let Ok(rendered) = self.listen(renderer).await {
            renderer = rendered;
        }
    }

    /// Sends all further events until the client falls behind.
    async fn listen(&self, mut renderer: RecordRenderer) -> Result<RecordRenderer, Ended> {
        // Subscribe before reading the applied index, so that no entry is missed.
        let mut applied = self.master.committed.listen();
        let newest = self.master.committed.load().index;
        let mut repaired = BTreeSet::new();
        while newest > renderer.past.index && !self.sender.is_closed() {
            let (master, sender) = (self.master.clone(), self.sender.clone());
            let render = move || (renderer.send_history(&master, newest, &sender), renderer);
            let result;
            (result, renderer) = tokio::task::spawn_blocking(render).await.map_err(|_| Ended)?;
            let Err(error) = result else { continue };
            if !self.master.repair(&error, &mut repaired).await {
                tracing::warn!(%error, to = newest, "cannot read journal history for an operator subscription");
                return Err(Ended);
            }
        }
        let mut heartbeat = tokio::time::interval(Duration::from_secs_f64(HEARTBEAT_SECONDS));
        loop {
            tokio::select! {
                entry = applied.recv() => match entry {
                    Ok(Applied::Entry(entry)) if entry.index <= renderer.past.index => {}
                    Ok(Applied::Entry(entry)) => {
                        // Cannot fail: the entry was decoded when it was applied.
                        let batch = Batch::decode(&entry.payload).map_err(|_| Ended)?;
                        for record in renderer.render(entry.index, &batch) {
                            self.send(record).await?;
                        }
                    }
                    Err(RecvError::Lagged(_)) => return Ok(renderer),
                    // A snapshot has skipped entries here, so the client must resume at another master.
                    Ok(Applied::Snapshot) | Err(RecvError::Closed) => return Err(Ended),
                },
                _ = heartbeat.tick() => self.send(renderer.heartbeat()).await?,
            }
        }
    }

    async fn send(&self, record: Bytes) -> Result<(), Ended> {
        self.sender.send(record).await.map_err(|_| Ended)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use statemachine::testing::World;
    use statemachine::{Record, TaskState};

    use super::*;

    fn renderer(after: &str, content_type: ContentType) -> RecordRenderer {
        let after = after.parse().expect("a position");
        RecordRenderer {
            past: Past { index: 0, state: statemachine::State::default() },
            after,
            content_type,
            permissions: Permissions::ALL.clone(),
        }
    }

    fn unframed(records: Vec<Bytes>) -> Vec<Vec<u8>> {
        let unframe = |record: Bytes| {
            let end = record.iter().position(|byte| *byte == b'\n').expect("a length");
            record[end + 1..].to_vec()
        };
        records.into_iter().map(unframe).collect()
    }

    /// Renders all events of a small cluster as one entry with index 7.
    fn rendered(after: &str, content_type: ContentType) -> Vec<Vec<u8>> {
        let mut world = World::new();
        let framework = world.framework(&["*"]);
        world.agent("cpus:4;mem:512");
        world.launch(framework, "t1", "cpus:1;mem:32");
        world.update(framework, "t1", TaskState::Running, 1).expect("a known task");
        let record =
            Record { cause: "Test".into(), principal: None, origin: None, events: world.events };
        let batch = Batch { at: world.now, records: vec![record] };
        unframed(renderer(after, content_type).render(7, &batch))
    }

    #[test]
    fn positions_are_an_index_and_a_number_of_events() {
        for text in ["0", "57", "57.0", "57.3"] {
            let position: Position = text.parse().expect("a position");
            assert_eq!(position.to_string(), text);
        }
        for bad in ["", ".", "57.", ".3", "-1", "57.3.1", "now"] {
            assert!(bad.parse::<Position>().is_err(), "{bad}");
        }
    }

    #[test]
    fn events_before_the_position_are_not_resent() {
        let all = rendered("0", ContentType::Json);
        let named = |record: &Vec<u8>| {
            let event: Value = serde_json::from_slice(record).expect("JSON");
            (event["position"].clone(), event["type"].clone())
        };
        let expected = [
            ("7.1", "FRAMEWORK_ADDED"),
            ("7.2", "AGENT_ADDED"),
            ("7.3", "TASK_ADDED"),
            ("7.4", "TASK_UPDATED"),
        ];
        let expected = expected.map(|(position, r#type)| (json!(position), json!(r#type)));
        assert_eq!(all.iter().map(named).collect::<Vec<_>>(), expected);
        assert_eq!(rendered("7.0", ContentType::Json), all);
        assert_eq!(rendered("7.3", ContentType::Json), all[3..]);
        assert_eq!(rendered("7.9", ContentType::Json), all[4..]);
    }

    /// A record is a v1 event plus its position.
    #[test]
    fn v1_clients_can_decode_every_record() {
        for record in rendered("0", ContentType::Json) {
            let event: Event = ContentType::Json.decode(&record).expect("an event of v1");
            let mut parsed: Value = serde_json::from_slice(&record).expect("JSON");
            parsed.as_object_mut().and_then(|it| it.remove("position")).expect("a position");
            let plain = ContentType::Json.encode(&event);
            assert_eq!(serde_json::from_slice::<Value>(&plain).ok(), Some(parsed));
        }
        for record in rendered("0", ContentType::Protobuf) {
            let event: Event = ContentType::Protobuf.decode(&record).expect("an event of v1");
            let added = Positioned::decode(&record[..]).expect("a position");
            let plain = ContentType::Protobuf.encode(&event);
            assert_eq!(record, [plain, added.encode_to_vec()].concat());
        }
    }
}
