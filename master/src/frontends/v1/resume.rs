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

use crate::auth::Rights;
use crate::frontends::extensions::events;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::read;
use crate::quorum::replica::Applied;
use crate::service::effects::HEARTBEAT_SECONDS;
use crate::service::master::Master;
use crate::views::operator;

/// In a request: the position after which the stream goes on.
const AFTER: HeaderName = HeaderName::from_static("mesolith-after");
/// Records that wait for one client; the rest stays in the journal's files.
const RECORDS_MAX: usize = 256;

/// A place in the stream of all that operators hear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    index: u64,
    /// So many events of this entry; none for all of them.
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

/// Added to an event; v1 has no field of this name or number, and its clients pass over it.
#[derive(Clone, PartialEq, Message)]
struct Positioned {
    #[prost(string, tag = "1000")]
    position: String,
}

/// The position that a request names.
pub(crate) fn after(headers: &HeaderMap) -> Result<Option<Position>, ApiError> {
    let Some(value) = headers.get(AFTER) else { return Ok(None) };
    let position = value.to_str().ok().and_then(|text| text.parse().ok());
    position.map(Some).ok_or_else(|| {
        let what = "is not a valid 'Mesolith-After' position, such as 57 or 57.3";
        ApiError::BadRequest(format!("{value:?} {what}"))
    })
}

/// Opens the stream.
pub(crate) async fn answer(
    master: &Arc<Master>,
    headers: &HeaderMap,
    (after, content_type, rights): (Position, ContentType, Rights),
) -> Result<Response<Body>, ApiError> {
    let permit = events::permit(master)?;
    read::reach(master, headers, after.index).await?;
    let past = past(master, after).await?;
    // whoever asks for the beginning learns where that is
    let is_later = past.index > after.index;
    let after = if is_later { Position { index: past.index, events: None } } else { after };
    let teller = LineRenderer { past, after, content_type, rights };
    let (sender, receiver) = mpsc::channel(RECORDS_MAX);
    let listener = Listener { master: master.clone(), sender, _permit: permit };
    tokio::spawn(listener.run(teller));
    Ok(events::response(receiver, content_type.as_str()))
}

/// The state that the next entry is folded into: for position 0 the oldest that is kept.
async fn past(master: &Arc<Master>, after: Position) -> Result<Past, ApiError> {
    let index = after.index - u64::from(after.events.is_some() && after.index > 0);
    let newest = master.committed.load();
    if newest.index <= index {
        return Ok(Past { index, state: newest.state.clone() });
    }
    let fold = |master: Arc<Master>, since| {
        let fold = move || {
            let journal = master.past(since, index)?;
            let is_first = after.index == 0;
            if is_first { Ok(journal.oldest()?) } else { journal.past(Moment::Index(index)) }
        };
        tokio::task::spawn_blocking(fold)
    };
    let (mut folded, mut mended) = (fold(master.clone(), index).await, BTreeSet::new());
    while let Ok(Err(PastError::Journal(error))) = &folded
        && master.mend(error, &mut mended).await
    {
        folded = fold(master.clone(), index).await;
    }
    // who asks for the beginning takes what there is
    if after.index == 0 && matches!(folded, Ok(Err(PastError::Journal(_)))) {
        folded = fold(master.clone(), newest.index).await;
    }
    match folded {
        Ok(Ok(past)) => Ok(past),
        Ok(Err(error @ PastError::Outside { .. })) => Err(ApiError::Unknown(error.to_string())),
        Ok(Err(error)) => Err(ApiError::Unavailable(error.to_string())),
        Err(_) => Err(ApiError::Unavailable("cannot replay the journal".to_owned())),
    }
}

/// The client is not there any more, or what it asks for is not.
struct Ended;

/// Tells what operators hear of one entry after another.
struct LineRenderer {
    /// Up to where all is told.
    past: Past,
    /// What the client knows.
    after: Position,
    content_type: ContentType,
    rights: Rights,
}

impl LineRenderer {
    /// Folds an entry; what it says that the client does not know, a record each.
    fn tell(&mut self, index: u64, batch: &Batch) -> Vec<Bytes> {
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
        let said = messages.iter().filter_map(|it| Some((it, operator::event(state, it)?)));
        let known = if self.after.index == index { self.after.events } else { None };
        let numbered = (1..).zip(said).skip(known.unwrap_or(0) as usize);
        let position = |events| Position { index, events: Some(events) };
        // each has the same position for everybody
        let heard = numbered.filter_map(|(number, (message, event))| {
            Some((number, self.rights.heard(state, message, event)?))
        });
        heard.map(|(number, event)| self.record(&event, position(number))).collect()
    }

    /// Says up to where all has been told.
    fn heartbeat(&self) -> Bytes {
        let position = Position { index: self.past.index, events: None };
        self.record(&operator::of_type(event::Type::Heartbeat), position)
    }

    /// What every stream begins with. The state is not in it: the client knows that of its position.
    fn subscribed(&self) -> Bytes {
        let heartbeat_interval_seconds = Some(HEARTBEAT_SECONDS);
        let subscribed = event::Subscribed { get_state: None, heartbeat_interval_seconds };
        let of_type = operator::of_type(event::Type::Subscribed);
        self.record(&Event { subscribed: Some(subscribed), ..of_type }, self.after)
    }

    fn record(&self, event: &Event, position: Position) -> Bytes {
        let mut bytes = self.content_type.encode(event);
        match self.content_type {
            // an event is an object that has a type at least
            ContentType::Json => {
                bytes.splice(..1, format!(r#"{{"position":"{position}","#).into_bytes());
            }
            ContentType::Protobuf => {
                bytes.extend(Positioned { position: position.to_string() }.encode_to_vec());
            }
        }
        recordio::encode(&bytes)
    }

    /// Tells what the journal's files have up to an entry, or as far as they can be read.
    fn tell_past(
        &mut self,
        master: &Master,
        to: u64,
        sender: &mpsc::Sender<Bytes>,
    ) -> Result<(), JournalError> {
        let next = self.past.index + 1;
        for decided in master.past(next, to)?.batches(next..=to) {
            let (place, batch) = decided?;
            for record in self.tell(place.index, &batch) {
                if sender.blocking_send(record).is_err() {
                    // whoever goes on finds that out, too
                    return Ok(());
                }
            }
        }
        self.past.index = to;
        Ok(())
    }
}

/// What tells one client.
struct Listener {
    master: Arc<Master>,
    sender: mpsc::Sender<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl Listener {
    async fn run(self, mut teller: LineRenderer) {
        if self.sender.send(teller.subscribed()).await.is_err() {
            return;
        }
        // ends when the client does, and again and again when that is too slow
        while let Ok(told) = self.listen(teller).await {
            teller = told;
        }
    }

    /// Tells all from there until entries come too fast.
    async fn listen(&self, mut teller: LineRenderer) -> Result<LineRenderer, Ended> {
        // before it is known what is applied, so that nothing lies between
        let mut applied = self.master.committed.listen();
        let newest = self.master.committed.load().index;
        let mut mended = BTreeSet::new();
        while newest > teller.past.index && !self.sender.is_closed() {
            let (master, sender) = (self.master.clone(), self.sender.clone());
            let tell = move || (teller.tell_past(&master, newest, &sender), teller);
            let told;
            (told, teller) = tokio::task::spawn_blocking(tell).await.map_err(|_| Ended)?;
            let Err(error) = told else { continue };
            if !self.master.mend(&error, &mut mended).await {
                tracing::warn!(%error, to = newest, "cannot read journal history for an operator subscription");
                return Err(Ended);
            }
        }
        let mut heartbeat = tokio::time::interval(Duration::from_secs_f64(HEARTBEAT_SECONDS));
        loop {
            tokio::select! {
                entry = applied.recv() => match entry {
                    Ok(Applied::Entry(entry)) if entry.index <= teller.past.index => {}
                    Ok(Applied::Entry(entry)) => {
                        // it was decoded when it was applied
                        let batch = Batch::decode(&entry.payload).map_err(|_| Ended)?;
                        for record in teller.tell(entry.index, &batch) {
                            self.send(record).await?;
                        }
                    }
                    Err(RecvError::Lagged(_)) => return Ok(teller),
                    // entries are missing here: the client goes on at another master
                    Ok(Applied::Snapshot) | Err(RecvError::Closed) => return Err(Ended),
                },
                _ = heartbeat.tick() => self.send(teller.heartbeat()).await?,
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

    fn teller(after: &str, content_type: ContentType) -> LineRenderer {
        let after = after.parse().expect("a position");
        LineRenderer {
            past: Past { index: 0, state: statemachine::State::default() },
            after,
            content_type,
            rights: Rights::ALL.clone(),
        }
    }

    fn unframed(records: Vec<Bytes>) -> Vec<Vec<u8>> {
        let unframe = |record: Bytes| {
            let end = record.iter().position(|byte| *byte == b'\n').expect("a length");
            record[end + 1..].to_vec()
        };
        records.into_iter().map(unframe).collect()
    }

    /// All events of a small world as one entry with index 7.
    fn told(after: &str, content_type: ContentType) -> Vec<Vec<u8>> {
        let mut world = World::new();
        let framework = world.framework(&["*"]);
        world.agent("cpus:4;mem:512");
        world.launch(framework, "t1", "cpus:1;mem:32");
        world.update(framework, "t1", TaskState::Running, 1).expect("a known task");
        let record =
            Record { cause: "Test".into(), principal: None, origin: None, events: world.events };
        let batch = Batch { at: world.now, records: vec![record] };
        unframed(teller(after, content_type).tell(7, &batch))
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

    /// gaps 21
    #[test]
    fn what_the_client_knows_is_not_told_again() {
        let all = told("0", ContentType::Json);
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
        assert_eq!(told("7.0", ContentType::Json), all);
        assert_eq!(told("7.3", ContentType::Json), all[3..]);
        assert_eq!(told("7.9", ContentType::Json), all[4..]);
    }

    /// A position is all that is added.
    #[test]
    fn clients_of_v1_read_every_record() {
        for record in told("0", ContentType::Json) {
            let event: Event = ContentType::Json.decode(&record).expect("an event of v1");
            let mut shown: Value = serde_json::from_slice(&record).expect("JSON");
            shown.as_object_mut().and_then(|it| it.remove("position")).expect("a position");
            let plain = ContentType::Json.encode(&event);
            assert_eq!(serde_json::from_slice::<Value>(&plain).ok(), Some(shown));
        }
        for record in told("0", ContentType::Protobuf) {
            let event: Event = ContentType::Protobuf.decode(&record).expect("an event of v1");
            let added = Positioned::decode(&record[..]).expect("a position");
            let plain = ContentType::Protobuf.encode(&event);
            assert_eq!(record, [plain, added.encode_to_vec()].concat());
        }
    }
}
