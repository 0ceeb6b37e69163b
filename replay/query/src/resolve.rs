//! The `resolve` endpoint: replaces the names in an event filter with ids, and lists the unknown ones.

use history::{Field, Moment, Unknown, resolve};
use serde_json::json;

use crate::request::{Error, Request, encode};
use crate::store::Store;

/// A longer history is not scanned for names, because that would occupy the master for too long.
const SCAN_MAX: u64 = 2_000_000;

pub(crate) fn answer(store: &Store, request: &Request) -> Result<String, Error> {
    let requested = request.filter();
    let frame = store.frame(Moment::Now, u64::MAX)?.visible_to(&request.viewer);
    let is_complete = request.viewer.redactor.is_none()
        && frame.index.saturating_sub(store.source.first()) <= SCAN_MAX;
    let (filter, unknown) = if is_complete {
        let resolved = resolve::in_history(&store.journal(Moment::Now)?.0, &requested)?;
        (resolved.filter, resolved.unknown)
    } else {
        let filter = resolve::in_state(&frame.state, &requested);
        let absent = filter.asked().filter(|&(field, value)| {
            matches!(field, Field::Framework | Field::Agent | Field::Task | Field::Role)
                && !resolve::is_id(&frame.state, field, value)
        });
        let unknown = absent.map(|(field, value)| Unknown {
            what: field.name(),
            name: value.into(),
            place: "in the current state".into(),
            near: Vec::new(),
        });
        let unknown = unknown.collect();
        (filter, unknown)
    };
    let filter: Vec<_> = filter.asked().map(|(field, value)| (field.name(), value)).collect();
    let unknown: Vec<_> =
        unknown.iter().map(|it| json!({"field": it.what, "message": it.to_string()})).collect();
    encode(&json!({"filter": filter, "unknown": unknown, "complete": is_complete}))
}
