//! Rejects unknown agents and roles, so that a typo is not mistaken for a change with no effect.

use std::collections::{BTreeMap, BTreeSet};

use history::class::Class;
use history::explanation::agent_named;
use history::filter::Field;
use history::past::Past;
use history::suggest::{Unknown, near_ids};
use statemachine::{AgentId, Event, Role};

use super::Changes;
use super::fleet::Recorded;
use super::record::Workload;

/// Lists the agents at the start, and those that register during the period.
pub(super) fn descriptions<'a>(start: &'a Past, record: &'a Workload) -> Recorded<'a> {
    let later = record.events.iter().filter_map(|(_, event)| {
        if let Event::AgentRegistered(it) = event { Some((it.id, &*it.description)) } else { None }
    });
    later.chain(start.state.agents.values().map(|it| (it.id, &*it.description))).collect()
}

/// Resolves agent ids and hostnames, including agents that register during the period.
pub(super) fn agents(
    start: &Past,
    record: &Workload,
    requested: &[String],
) -> Result<Vec<AgentId>, Unknown> {
    let mut named = start.state.clone();
    for (at, event) in record.events.iter().filter(|(_, it)| matches!(it, Event::AgentNamed(_))) {
        statemachine::apply(&mut named, *at, event, &mut Vec::new());
    }
    let state = &named;
    let hosts: BTreeMap<_, _> =
        descriptions(start, record).into_iter().map(|(id, it)| (id, &it.hostname)).collect();
    let mut found = BTreeSet::new();
    for text in requested {
        let id = agent_named(state, text).filter(|id| hosts.contains_key(id));
        let on_host = hosts.iter().filter(|it| id.is_none() && it.1.eq_ignore_ascii_case(text));
        let ids: Vec<_> = on_host.map(|it| *it.0).chain(id).collect();
        if ids.is_empty() {
            let all: Vec<_> = hosts.keys().map(|id| state.agent_text(*id)).collect();
            return Err(unknown("agent", text, start, all.iter().map(String::as_str)));
        }
        found.extend(ids);
    }
    Ok(found.into_iter().collect())
}

/// Checks that each changed role, or one of its descendants, is in use.
pub(super) fn check_roles(
    start: &Past,
    record: &Workload,
    changes: &Changes,
) -> Result<(), Unknown> {
    let state = &start.state;
    let mut known: BTreeSet<&Role> = state.weights.keys().chain(state.quotas.keys()).collect();
    known.extend(state.frameworks.values().flat_map(|it| it.description.roles.iter()));
    known.extend(record.events.iter().flat_map(|(_, event)| match Class::of(event) {
        Class::Subscription { description, .. } => &description.roles[..],
        _ => &[],
    }));
    let quotas = changes.guarantees.iter().chain(&changes.limits).map(|(role, _)| role);
    let mut requested = changes.weights.iter().map(|(role, _)| role).chain(quotas);
    let is_known =
        |requested: &&String| known.iter().any(|role| Field::Role.is_asked(requested, role));
    match requested.find(|requested| !is_known(requested)) {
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
