//! Derives the released types from the live ones.
//!
//! The stored form of a live type extends that of the released type, so decoding it drops the later fields. A later
//! variant must be replaced here first. Applying the view of an event must give the view of the next state.

use scheduler_core as live;
use serde::Serialize;
use serde::de::DeserializeOwned;
use statemachine::DecodeError;

use super::codec::Record;
use super::event::Event;
use super::model::State;

/// Returns the view of a state.
pub fn state(state: &live::State) -> Result<State, DecodeError> {
    let mut view: State = transcode(state)?;
    view.reindex();
    Ok(view)
}

/// Returns the view of the records that have a released event.
pub fn records(records: &[live::Record]) -> Result<Vec<Record>, DecodeError> {
    let mut viewed = Vec::new();
    for live::Record { cause, principal, origin, events } in records {
        let events = events.iter().filter(|it| Event::NAMES.contains(&it.name()));
        let events = events.map(transcode).collect::<Result<Vec<Event>, _>>()?;
        if !events.is_empty() {
            let (cause, principal, origin) = (cause.clone(), principal.clone(), origin.clone());
            viewed.push(Record { cause, principal, origin, events });
        }
    }
    Ok(viewed)
}

/// Converts released records back, without the fields that they lack.
pub fn live_records(records: &[Record]) -> Vec<live::Record> {
    let record = |Record { cause, principal, origin, events }: &Record| live::Record {
        cause: cause.clone(),
        principal: principal.clone(),
        origin: origin.clone(),
        events: events.iter().filter_map(|it| transcode(it).ok()).collect(),
    };
    records.iter().map(record).collect()
}

fn transcode<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, DecodeError> {
    let malformed = |cause: &dyn std::fmt::Display| {
        DecodeError::Malformed(format!("cannot convert the scheduler's data: {cause}"))
    };
    let bytes = rmp_serde::to_vec_named(value).map_err(|error| malformed(&error))?;
    rmp_serde::from_slice(&bytes).map_err(|error| malformed(&error))
}
