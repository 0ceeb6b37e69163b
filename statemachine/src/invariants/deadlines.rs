//! The deadline index holds exactly the active deadlines.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordset::DiffItem;

use super::Violation;
use super::change::Change;
use crate::model::agent::Agent;
use crate::model::agent::lifecycle::GoneAgent;
use crate::model::framework::Framework;
use crate::model::offer::Offer;
use crate::types::changes::changes;
use crate::types::connection::Connection;
use crate::types::deadline::Deadline;
use crate::types::id::AgentId;
use crate::types::time::Time;

const NAME: &str = "deadlines";

type Entry = (Time, Deadline);

/// How many times each entry is missing from the index; negative for a stale entry.
#[derive(Default)]
struct Missing(BTreeMap<Entry, i32>);

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let (before, after) = (change.before, change.after);
    let mut missing = Missing::default();
    for it in &change.frameworks {
        missing.replace(it.before.and_then(of_framework), it.after.and_then(of_framework));
    }
    for it in &change.agents {
        missing.replace(it.before.and_then(of_agent), it.after.and_then(of_agent));
    }
    for it in &change.offers {
        missing.replace(it.before.and_then(of_offer), it.after.and_then(of_offer));
    }
    for it in changes(&before.gone_agents, &after.gone_agents) {
        let of_gone = |gone: &GoneAgent| of_gone(*it.key, gone);
        missing.replace(it.before.map(of_gone), it.after.map(of_gone));
    }
    let of_history = |at: Time| (at, Deadline::HistoryForgotten);
    let [old, new] = [before, after].map(|state| state.cluster.forgets_at.map(of_history));
    missing.replace(old, new);
    for item in before.deadlines.diff(&after.deadlines) {
        match item {
            DiffItem::Add(entry) => missing.replace(Some(*entry), None),
            DiffItem::Remove(entry) => missing.replace(None, Some(*entry)),
        }
    }
    let wrong = missing.0.into_iter().filter(|(_, count)| *count != 0);
    let texts = wrong.map(|((at, deadline), count)| {
        format!("{deadline:?} at {at} is {}", if count > 0 { "missing" } else { "stale" })
    });
    texts.map(|text| Violation { invariant: NAME, text }).collect()
}

impl Missing {
    fn replace(&mut self, old: Option<Entry>, new: Option<Entry>) {
        if old != new {
            let changed = old.map(|entry| (entry, -1)).into_iter().chain(new.map(|it| (it, 1)));
            changed.for_each(|(entry, by)| *self.0.entry(entry).or_default() += by);
        }
    }
}

fn of_framework(framework: &Arc<Framework>) -> Option<Entry> {
    let deadline = match framework.connection {
        Connection::Connected(_) => return None,
        Connection::Awaited { .. } => Deadline::FrameworkAbsent(framework.id),
        Connection::Disconnected { .. } => Deadline::FrameworkFailover(framework.id),
    };
    Some((framework.connection.deadline()?, deadline))
}

fn of_agent(agent: &Arc<Agent>) -> Option<Entry> {
    Some((agent.connection.deadline()?, Deadline::AgentReregister(agent.id)))
}

fn of_gone(id: AgentId, gone: &GoneAgent) -> Entry {
    (gone.until, Deadline::AgentForgotten(id))
}

fn of_offer(offer: &Arc<Offer>) -> Option<Entry> {
    Some((offer.until?, Deadline::OfferExpiry(offer.id)))
}
