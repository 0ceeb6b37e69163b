//! Resolves hostnames, framework names and task names to the ids that events carry.

use std::collections::BTreeSet;

use prost::Message;
use protocol::v1::{FrameworkInfo, TaskInfo};
use statemachine::framework::Framework;
use statemachine::{Event, State};

use crate::facts::Fact;
use crate::filter::{Field, Filter};
use crate::journal::{Journal, JournalError};
use crate::log::{search, unknown};
use crate::moment::Moment;
use crate::past::PastError;
use crate::placements::tasks;
use crate::suggest::Unknown;

/// A filter with ids in place of names.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub filter: Filter,
    /// The values that match nothing. They remain in the filter.
    pub unknown: Vec<Unknown>,
}

/// Returns the name in a framework's `FrameworkInfo`.
pub fn framework_name(framework: &Framework) -> String {
    name_in(&framework.description.payload)
}

/// Returns the workload that a framework is listed as, if it belongs to a namespace.
pub fn framework_workload(framework: &Framework) -> Option<String> {
    let namespace = &framework.tenant()?.namespace;
    Some(task_usage::names::framework_workload(namespace, &framework_name(framework)))
}

fn name_in(framework_info: &[u8]) -> String {
    FrameworkInfo::decode(framework_info).unwrap_or_default().name
}

fn frameworks(state: &State) -> impl Iterator<Item = &Framework> {
    let completed = state.completed_frameworks.iter().map(|it| &it.framework);
    state.frameworks.values().chain(completed).map(|it| &**it)
}

/// Returns whether `value` is the full or short id of an object in `state`, or a role in use.
pub fn is_id(state: &State, field: Field, value: &str) -> bool {
    match field {
        Field::Framework => frameworks(state).any(|it| field.is_asked(value, &it.wire_id)),
        Field::Agent => state.find_agent(value).is_some_and(|id| {
            state.agents.contains_key(&id) || state.gone_agents.contains_key(&id)
        }),
        Field::Task => tasks(state).any(|it| *it.key.task == *value),
        Field::Role => {
            let subscribed = frameworks(state).flat_map(|it| it.description.roles.iter());
            let mut roles = subscribed.chain(state.weights.keys()).chain(state.quotas.keys());
            roles.any(|role| field.is_asked(value, role))
        }
        Field::Event | Field::Cause | Field::Principal | Field::Offer => false,
    }
}

/// Returns the ids of the objects in `state` that have this name, or none if the name is itself an id.
pub fn ids_named(state: &State, field: Field, name: &str) -> BTreeSet<String> {
    match field {
        _ if is_id(state, field, name) => BTreeSet::new(),
        Field::Framework => {
            let named = frameworks(state).filter(|it| framework_name(it) == name);
            named.map(|it| it.wire_id.to_string()).collect()
        }
        Field::Agent => {
            let hosts = state.agents.iter().map(|(id, it)| (id, &it.description.hostname));
            let hosts = hosts.chain(state.gone_agents.iter().map(|(id, it)| (id, &it.hostname)));
            let named = hosts.filter(|(_, hostname)| hostname.eq_ignore_ascii_case(name));
            named.map(|(id, _)| state.agent_text(*id)).collect()
        }
        Field::Task => {
            let has_name = |payload: &[u8]| {
                TaskInfo::decode(payload).is_ok_and(|it| {
                    it.name == name || task_usage::names::short_name(&it.task_id.value) == name
                })
            };
            let named = tasks(state).filter(|it| has_name(&it.payload));
            named.map(|it| it.key.task.to_string()).collect()
        }
        Field::Event | Field::Cause | Field::Principal | Field::Offer | Field::Role => {
            BTreeSet::new()
        }
    }
}

/// Replaces each filter value by the ids that `lookup` returns for it. A value without ids is kept.
pub fn replace_names(
    filter: &Filter,
    mut lookup: impl FnMut(Field, &str) -> BTreeSet<String>,
) -> Filter {
    filter.asked().fold(Filter::default(), |resolved, (field, value)| {
        with_ids(resolved, field, value, lookup(field, value))
    })
}

fn with_ids(filter: Filter, field: Field, value: &str, ids: BTreeSet<String>) -> Filter {
    if ids.is_empty() { filter.with(field, [value.to_owned()]) } else { filter.with(field, ids) }
}

/// Resolves names from one state, without reading the journal.
pub fn in_state(state: &State, filter: &Filter) -> Filter {
    replace_names(filter, |field, name| ids_named(state, field, name))
}

/// Resolves names over the whole history, and reports the values that match nothing. A hostname or a framework name
/// stands for every id that was registered under it.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn in_history(journal: &Journal, filter: &Filter) -> Result<Resolved, PastError> {
    let mut resolved = Resolved { filter: Filter::default(), unknown: Vec::new() };
    let mut newest = None;
    for (field, value) in filter.asked() {
        let single = Filter::default().with(field, [value.to_owned()]);
        let mut ids = BTreeSet::new();
        // The index finds a task id without a replay.
        let mut is_known =
            field == Field::Task && search(journal, 0..=u64::MAX, &single)?.next().is_some();
        if !is_known && matches!(field, Field::Framework | Field::Agent | Field::Task | Field::Role)
        {
            // A journal without a usable snapshot has no state, but its entries can still be searched.
            let past = newest.get_or_insert_with(|| journal.past(Moment::Now).ok()).as_ref();
            is_known = past.is_some_and(|it| is_id(&it.state, field, value));
            if !is_known {
                ids = registered_as(journal, field, value)?;
                ids.extend(past.iter().flat_map(|it| ids_named(&it.state, field, value)));
            }
        }
        if !is_known && ids.is_empty() {
            resolved.unknown.extend(unknown(journal, &single)?);
        }
        resolved.filter = with_ids(resolved.filter, field, value, ids);
    }
    Ok(resolved)
}

/// Scans the journal for the frameworks or agents that registered under a name. The state forgets old ones.
fn registered_as(
    journal: &Journal,
    field: Field,
    name: &str,
) -> Result<BTreeSet<String>, JournalError> {
    let mut ids = BTreeSet::new();
    if field == Field::Agent {
        let registrations = Filter::default().with(Field::Event, ["AgentRegistered".to_owned()]);
        let is_name = |it: &Fact| it.to_string().eq_ignore_ascii_case(name);
        for line in search(journal, 0..=u64::MAX, &registrations)? {
            let facts = line?.facts;
            if facts.get("hostname").is_some_and(is_name) {
                ids.extend(field.named(&facts).map(str::to_owned));
            }
        }
    } else if field == Field::Framework {
        for entry in journal.batches_left(0..=u64::MAX) {
            for event in entry?.1.records.iter().flat_map(|record| &record.events) {
                if let Event::FrameworkSubscribed(it) = event
                    && name_in(&it.description.payload) == name
                {
                    ids.insert(it.wire_id.to_string());
                }
            }
        }
    }
    Ok(ids)
}

#[cfg(test)]
mod tests;
