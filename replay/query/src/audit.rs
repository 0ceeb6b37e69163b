//! The `state`, `diff` and `log` endpoints, whose items are those of `mesolith replay`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Instant;

use history::log::{last_within, search_within};
use history::states::time_of;
use history::workloads::{self, ItemChange, ItemKind, LogDefinitions, Selection};
use history::{Facts, Field, IndexKey, Line, Moment, moment_text, resolve};
use serde::Serialize;
use serde_json::{Value, json};

use crate::authors::add_role_authors;
use crate::frame::{Frame, lock};
use crate::members::tenancy;
use crate::request::{Error, Request, encode, invalid};
use crate::store::{CACHE_AGE_MAX, Store};
use crate::tables::contains;

/// The maximum number of entries that one `log` request scans without an index.
const SCAN_MAX: u64 = 65_536;
/// Above the number of events in any entry.
const SKIP_MAX: usize = 1 << 20;

/// The most recent listing, kept for its further pages. A state is listed as additions.
#[derive(Debug, Default)]
pub(crate) struct Listings(Mutex<Option<Listing>>);

#[derive(Debug)]
struct Listing {
    indexes: (Option<u64>, u64),
    contents: Contents,
    created: Instant,
    items: Vec<ItemChange>,
}

/// What a response includes besides the cluster's state or events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contents {
    Cluster,
    Workloads,
    Definitions,
}

impl Contents {
    fn of(request: &Request) -> Self {
        match (request.wants_workloads(), request.viewer.hides_definitions) {
            (false, _) => Self::Cluster,
            (true, true) => Self::Workloads,
            (true, false) => Self::Definitions,
        }
    }
}

/// Items bypass `Value`, which would sort their fields.
#[derive(Serialize)]
struct Page<T> {
    #[serde(flatten)]
    header: Value,
    items: Vec<T>,
}

#[derive(Serialize)]
struct Row<'a> {
    kind: ItemKind,
    fields: &'a Option<Facts>,
}

fn time_at(store: &Store, frame: &Frame) -> Result<statemachine::Time, Error> {
    let (journal, _) = store.journal(Moment::Index(frame.index))?;
    Ok(time_of(&journal, frame.index)?.max(frame.time))
}

fn place(store: &Store, frame: &Frame) -> Result<Value, Error> {
    let now = time_at(store, frame)?;
    Ok(
        json!({"index": frame.index, "time": (now.0 > 0).then(|| moment_text(now)), "committed": true}),
    )
}

fn texts(facts: &Facts) -> impl Iterator<Item = &str> {
    facts.0.iter().flat_map(|it| it.1.texts()).map(String::as_str)
}

impl Listings {
    pub(crate) fn expire(&self) {
        if let Ok(mut listing) = self.0.try_lock() {
            listing.take_if(|it| it.created.elapsed() > CACHE_AGE_MAX);
        }
    }

    pub(crate) fn state(&self, store: &Store, request: &Request) -> Result<String, Error> {
        let frame = store.frame(request.moment("at")?, u64::MAX)?;
        self.page(store, None, &frame.visible_to(&request.viewer), request)
    }

    pub(crate) fn diff(&self, store: &Store, request: &Request) -> Result<String, Error> {
        request.required("from")?;
        let before = store.frame(request.moment("from")?, u64::MAX)?;
        let after = store.frame(request.moment("to")?, u64::MAX)?;
        self.page(
            store,
            Some(&before.visible_to(&request.viewer)),
            &after.visible_to(&request.viewer),
            request,
        )
    }

    fn page(
        &self,
        store: &Store,
        before: Option<&Frame>,
        after: &Frame,
        request: &Request,
    ) -> Result<String, Error> {
        let indexes = (before.map(|it| it.index), after.index);
        let contents = Contents::of(request);
        // A member's listing is not shared.
        let (tenancy, private) = (tenancy(store, request), Mutex::default());
        let mut cached = lock(if tenancy.is_some() { &private } else { &self.0 });
        cached.take_if(|it| (it.indexes, it.contents) != (indexes, contents));
        let listing = cached.get_or_insert_with(|| Listing {
            indexes,
            contents,
            items: list(store, before, after, contents),
            created: Instant::now(),
        });
        if let Some(tenancy) = &tenancy {
            let time = |it: &Frame| time_at(store, it);
            let (was, is) = (time(before.unwrap_or(after))?, time(after)?);
            listing.items.retain(|item| {
                let takes = |facts: &Facts, at| {
                    tenancy.takes_item(&Facts([&item.name.0[..], &facts.0[..]].concat()), at)
                };
                item.before.iter().all(|it| takes(it, was))
                    && item.after.iter().all(|it| takes(it, is))
            });
        }
        let search = request.get("search").map(str::to_lowercase);
        let (mut counts, mut items) = (BTreeMap::<_, u64>::new(), Vec::new());
        for item in &listing.items {
            let facts = [&item.name].into_iter().chain(&item.before).chain(&item.after);
            let mut texts = facts.flat_map(texts);
            if search.as_ref().is_none_or(|search| texts.any(|text| contains(text, search))) {
                *counts.entry(item.kind.plural()).or_default() += 1;
                items.extend(
                    request.get("kind").is_none_or(|it| it == item.kind.plural()).then_some(item),
                );
            }
        }
        let mut header = json!({
            "cluster_id": after.state.cluster.id, "after": place(store, after)?, "total": items.len(), "counts": counts,
        });
        let items = &items[request.window(items.len())?];
        if let Some(before) = before {
            header["before"] = place(store, before)?;
            let facts = items
                .iter()
                .flat_map(|it| [&it.name].into_iter().chain(&it.before).chain(&it.after));
            header["names"] = after.names(facts.flat_map(texts));
            return encode(&Page { header, items: items.to_vec() });
        }
        encode(&Page {
            header,
            items: items.iter().map(|it| Row { kind: it.kind, fields: &it.after }).collect(),
        })
    }
}

fn list(
    store: &Store,
    before: Option<&Frame>,
    after: &Frame,
    contents: Contents,
) -> Vec<ItemChange> {
    let (has_workloads, definitions) =
        (contents != Contents::Cluster, contents == Contents::Definitions);
    if let Some(before) = before {
        let scheduler = has_workloads
            .then(|| workloads::changes(&before.states(), &after.states(), definitions));
        let cluster =
            history::changes(&before.state, &after.state).into_iter().map(ItemChange::from);
        let mut changes: Vec<_> = cluster.chain(scheduler.into_iter().flatten()).collect();
        let later = before.index.max(after.index);
        if let Ok((journal, _)) = store.journal(Moment::Index(later)) {
            add_role_authors(&journal, later, &mut changes);
        }
        return changes;
    }
    let added =
        |kind, facts| ItemChange { kind, name: Facts::default(), before: None, after: Some(facts) };
    let cluster =
        history::rows(&after.state).into_iter().map(|(kind, rows)| (ItemKind::Cluster(kind), rows));
    let scheduler = has_workloads.then(|| workloads::rows(&after.states(), definitions));
    let scheduler =
        scheduler.into_iter().flatten().map(|(kind, rows)| (ItemKind::Scheduler(kind), rows));
    let rows = cluster.chain(scheduler);
    rows.flat_map(|(kind, rows)| rows.into_iter().map(move |facts| added(kind, facts))).collect()
}

/// Parses a cursor: an entry's index, and how many of its events were already returned.
fn cursor(text: &str) -> Result<(u64, usize), Error> {
    let parsed =
        text.split_once('.').and_then(|(index, skip)| index.parse().ok().zip(skip.parse().ok()));
    parsed
        .filter(|(_, skip)| *skip < SKIP_MAX)
        .ok_or_else(|| invalid("cursor", &"expected the 'next' of a response"))
}

pub(crate) fn log(store: &Store, request: &Request) -> Result<String, Error> {
    if let Some(name) =
        request.all("event").find(|name| !history::event_names().any(|it| it == *name))
    {
        return Err(invalid("event", &format!("unknown event '{name}'")));
    }
    let descending = match request.get("order") {
        None | Some("asc") => false,
        Some("desc") => true,
        Some(_) => return Err(invalid("order", &"expected asc or desc")),
    };
    let excluded: Vec<_> = request.all("exclude").collect();
    let included = history::event_names().filter(|it| {
        !excluded.is_empty() && request.get("event").is_none() && !excluded.contains(it)
    });
    let filter = request.filter().with(Field::Event, included.map(str::to_owned));
    let (limit, to) = (request.limit()?, request.moment("to")?);
    let from = request
        .get("from")
        .map(Moment::beginning)
        .transpose()
        .map_err(|it| invalid("from", &it))?;
    from.map_or(Ok(()), |from| from.check_before(to))?;
    let (journal, committed) = store.journal(to)?;
    let range = journal.range(from.unwrap_or(Moment::Index(journal.first())), to)?;
    let (first, last) = (journal.first().max(*range.start()), committed.min(*range.end()));
    let newest = store.frame(Moment::Now, 0)?.visible_to(&request.viewer);
    let filter = resolve::replace_names(&filter, |field, value| {
        // The index recognizes a task id faster than a search of the state.
        let is_task_id = field == Field::Task
            && journal.about(IndexKey::Task(&value.into())).is_ok_and(|it| !it.is_empty());
        if is_task_id { BTreeSet::new() } else { resolve::ids_named(&newest.state, field, value) }
    });
    let position = request.get("cursor").map(cursor).transpose()?;
    let (start, skip) = position.unwrap_or((if descending { last } else { first }, 0));
    let span = if request.get("task").is_some() { u64::MAX } else { SCAN_MAX };
    let selection =
        Selection::new(request.all("service"), request.all("job")).within(tenancy(store, request));
    let (mut items, unscanned): (Vec<Line>, _) = if descending {
        let end = start.saturating_sub(span).max(first);
        let (lines, _) =
            last_within(&journal, end..=start.min(last), &filter, &selection, skip + limit + 1)?;
        (lines.into_iter().rev().skip(skip).collect(), (end > first).then(|| end - 1))
    } else {
        let end = start.saturating_add(span).min(last);
        let lines = search_within(&journal, start..=end, &filter, &selection)?;
        (lines.skip(skip).take(limit + 1).collect::<Result<_, _>>()?, (end < last).then(|| end + 1))
    };
    let following = items.get(limit).map(|line| line.index);
    items.truncate(limit);
    let next = following.or(unscanned).map(|index| {
        let returned = items.iter().filter(|line| line.index == index).count();
        format!("{index}.{}", returned + if index == start { skip } else { 0 })
    });
    let mut definitions =
        (Contents::of(request) == Contents::Definitions).then(LogDefinitions::default);
    let mut in_order: Vec<_> = items.iter_mut().collect();
    if descending {
        in_order.reverse();
    }
    for line in in_order {
        line.committed = true;
        definitions.as_mut().map_or(Ok(()), |it| it.add(&journal, line))?;
    }
    let names = newest.names(items.iter().flat_map(|it| texts(&it.facts)));
    let events: Vec<_> = history::decision_names().collect();
    encode(&Page {
        header: json!({"first": first, "last": last, "next": next, "workloads": true, "events": events, "names": names}),
        items,
    })
}
