//! Rejects unknown agents and roles, so that a typo is not mistaken for a change with no effect.

use std::collections::BTreeSet;

use history::explanation::agent_named;
use history::filter::Field;
use history::past::Past;
use history::suggest::{Unknown, near_ids};
use statemachine::{AgentId, Event, Role};

use super::Changes;
use super::record::Record;

/// The agents of these ids: some come later.
pub(super) fn agents(
    start: &Past,
    record: &Record,
    asked: &[String],
) -> Result<Vec<AgentId>, Unknown> {
    let mut named = start.state.clone();
    for (at, event) in record.events.iter().filter(|(_, it)| matches!(it, Event::AgentNamed(_))) {
        statemachine::apply(&mut named, *at, event, &mut Vec::new());
    }
    let state = &named;
    let comes = record.events.iter().filter_map(|(_, event)| match event {
        Event::AgentRegistered(it) => Some(it.id),
        _ => None,
    });
    let known: BTreeSet<AgentId> = state.agents.keys().copied().chain(comes).collect();
    let find = |text: &String| {
        agent_named(state, text).filter(|id| known.contains(id)).ok_or_else(|| {
            let all: Vec<_> = known.iter().map(|id| state.agent_text(*id)).collect();
            unknown("agent", text, start, all.iter().map(String::as_str))
        })
    };
    asked.iter().map(find).collect()
}

/// That somebody has each role whose weight or quota changes, or one below it.
pub(super) fn check_roles(start: &Past, record: &Record, changes: &Changes) -> Result<(), Unknown> {
    let state = &start.state;
    let mut known: BTreeSet<&Role> = state.weights.keys().chain(state.quotas.keys()).collect();
    known.extend(state.frameworks.values().flat_map(|it| it.description.roles.iter()));
    known.extend(record.events.iter().flat_map(|(_, event)| match event {
        Event::FrameworkSubscribed(it) => &it.description.roles[..],
        Event::FrameworkResubscribed(it) => &it.description.roles[..],
        Event::FrameworkUpdated(it) => &it.description.roles[..],
        _ => &[],
    }));
    let quotas = changes.guarantees.iter().chain(&changes.limits).map(|(role, _)| role);
    let mut asked = changes.weights.iter().map(|(role, _)| role).chain(quotas);
    let is_known = |asked: &&String| known.iter().any(|role| Field::Role.is_asked(asked, role));
    match asked.find(|asked| !is_known(asked)) {
        Some(role) => Err(unknown("role", role, start, known.iter().map(|role| &***role))),
        None => Ok(()),
    }
}

fn unknown<'a>(
    what: &'static str,
    name: &str,
    start: &Past,
    known: impl Iterator<Item = &'a str>,
) -> Unknown {
    let place = format!("from index {} on", start.index);
    Unknown { what, name: name.into(), place, near: near_ids(name, known, &start.state.cluster.id) }
}
