//! Follows the links that the journal has: from a task to its version, and from a lost or evacuated task to its host's event.

use event_log::incidents::{Incident, time_text};
use history::notes::{Category, Object, Recorded};
use history::topics::{Topic, path_of};
use history::workloads::{redefinition, redefinition_for_viewer};
use history::{Fact, IndexKey};
use platform_state::conditions::Code;
use scheduler_core::Event as Scheduled;
use statemachine::{AgentId, Event, Time};

use super::commands;
use super::describe::Draft;
use super::search::{Found, Launched, Search};

/// An agent reports the tasks that it has lost within this time of its return.
const REPORT_MS: u64 = 10_000;
/// The number of earlier entries about an object that are searched for a cause.
pub(super) const EARLIER_MAX: usize = 50;
/// The number of changed fields that are shown.
const FIELDS_MAX: usize = 8;

/// A change of a workload, and its event.
pub(super) type Change = (Incident, Scheduled);

/// Finds the latest change of a workload up to an entry that `accepts` takes.
pub(super) fn last_change(
    search: &mut Search<'_>,
    name: &str,
    index: u64,
    accepts: impl Fn(&Scheduled, Time) -> bool,
) -> Found<Option<Change>> {
    let object = Object::Workload(name.to_owned());
    for index in
        search.before(Topic::Below(&path_of(name), Category::Change), index, EARLIER_MAX)?
    {
        let entry = search.entry(index)?;
        for note in entry
            .notes()
            .iter()
            .rev()
            .filter(|it| it.object == object && it.category == Category::Change)
        {
            if let Recorded::Scheduler(event, _) = note.event
                && accepts(event, entry.batch.at)
                && search.may_view(name, entry.batch.at)
            {
                return Ok(Some((Draft::of(search, &entry, note)?.into_event(), event.clone())));
            }
        }
    }
    Ok(None)
}

pub(super) fn defines(event: &Scheduled) -> bool {
    matches!(event, Scheduled::ServiceDefined { spec: Some(_), .. } | Scheduled::JobDefined { .. })
}

/// Returns the definition that an update replaced.
fn replaced(search: &mut Search<'_>, change: &Incident) -> Found<Option<Scheduled>> {
    let Some(index) = change.index.filter(|_| change.kind == "updated") else { return Ok(None) };
    let is_base =
        |it: &Scheduled, _: Time| defines(it) || matches!(it, Scheduled::JobDeleted { .. });
    Ok(last_change(search, &change.name, index.saturating_sub(1), is_base)?.map(|found| found.1))
}

/// Returns whether an event stops a service, and keeps its containers.
fn is_stop(event: &Scheduled) -> bool {
    matches!(event, Scheduled::ServiceDefined { spec: Some(spec), .. } if spec.lifecycle.stopped)
}

/// Lists the fields in which two definitions of a workload differ.
fn changed_fields(
    search: &Search<'_>,
    name: &str,
    (before, event): (&Scheduled, &Scheduled),
    has_values: bool,
) -> Vec<String> {
    let compare = if search.is_viewer(name) { redefinition_for_viewer } else { redefinition };
    let fields = compare(before, event);
    let value = |it: &Fact| if it.is_empty() { "(unset)".to_owned() } else { it.to_string() };
    let lines = fields.iter().take(FIELDS_MAX).map(|(path, old, new)| {
        let path = path.trim_start_matches("definition.");
        if has_values {
            format!("{path}: {} -> {}", value(old), value(new))
        } else {
            "a field that requires authentication to view".to_owned()
        }
    });
    let more = fields.len().saturating_sub(FIELDS_MAX);
    lines.chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// Describes an action with its client, or a failure.
fn sentence(of: &Incident) -> String {
    let by = if of.is_action { of.by() } else { String::new() };
    format!("{} {}{by} at {}", of.name, of.summary, time_text(of.onset()))
}

/// Appends the recorded cause to an incident's own, and adopts its client.
pub(super) fn attribute(incident: &mut Incident, prefix: &str, earlier: &Incident) {
    let own = incident.cause.take().map_or_default(|it| format!("{it}; "));
    incident.cause = Some(format!("{own}{prefix}{}", sentence(earlier)));
    (incident.principal, incident.origin, incident.reason) =
        (earlier.principal.clone(), earlier.origin.clone(), earlier.reason.clone());
}

/// Ties an incident to what happened to its host.
fn attribute_to_host(incident: &mut Incident, event: Incident) {
    attribute(incident, "host ", &event);
    incident.clues.trigger = Some(Box::new(Incident { evidence: Vec::new(), ..event }));
}

/// Completes an incident. `has_values` allows the contents of definitions.
pub(super) fn trace(
    search: &mut Search<'_>,
    mut draft: Draft,
    has_values: bool,
) -> Found<Incident> {
    if let (None, "job", Some(task)) =
        (draft.agent, &*draft.incident.object, &draft.incident.task_id)
    {
        draft.agent = search.agent_of(
            Launched::Attempt(&task.as_str().into()),
            draft.incident.index.unwrap_or(draft.index),
        )?;
    }
    draft.incident.host = draft.agent.map(|it| search.hostname(it)).transpose()?;
    match draft.incident.code() {
        Some(
            Code::EXITED
            | Code::FAILED
            | Code::OUT_OF_MEMORY
            | Code::UNHEALTHY
            | Code::HEALTH_CHECK
            | Code::DEPLOYMENT_FAILED,
        ) => to_definition(search, &mut draft, has_values)?,
        Some(Code::LOST | Code::EVACUATED) => to_host(search, &mut draft)?,
        Some(Code::DISCONNECTED | Code::UNREACHABLE) => add_return(search, &mut draft)?,
        None if draft.incident.kind == "updated" => add_update(search, &mut draft, has_values)?,
        _ => {}
    }
    Ok(draft.incident)
}

/// Adds what an update has changed, or the command of a new job.
fn add_update(search: &mut Search<'_>, draft: &mut Draft, has_values: bool) -> Found<()> {
    let incident = &mut draft.incident;
    let change = last_change(search, &incident.name, draft.index, |it, _| defines(it))?;
    let Some((change, event)) = change.filter(|it| it.0.index == Some(draft.index)) else {
        return Ok(());
    };
    let before = replaced(search, &change)?.filter(defines);
    if let Some(before) = &before {
        let fields = changed_fields(search, &change.name, (before, &event), has_values);
        if is_stop(before) {
            incident.summary = "was started".into();
        }
        incident.add("change", fields);
    } else if let Scheduled::JobDefined { job, spec, .. } = &event {
        incident.add("command", commands::of_job(search.live, job, spec));
    }
    Ok(())
}

/// Adds the change that defined the failing version, which need not be the cause.
fn to_definition(search: &mut Search<'_>, draft: &mut Draft, has_values: bool) -> Found<()> {
    let (incident, version) = (&mut draft.incident, draft.version);
    let is_own =
        |it: &Scheduled, at: Time| defines(it) && version.is_none_or(|version| at <= version);
    // The entry of a failed deployment also has its rollback.
    let index = draft.index.saturating_sub(u64::from(version.is_none()));
    let Some((change, event)) = last_change(search, &incident.name, index, is_own)? else {
        return Ok(());
    };
    incident.add("version", [sentence(&change)]);
    if let Some(before) = replaced(search, &change)? {
        incident.add("change", changed_fields(search, &change.name, (&before, &event), has_values));
    }
    if incident.is_any(&[Code::DEPLOYMENT_FAILED]) {
        // A later change would have superseded the deployment.
        let is_start = |it: &Scheduled, _: Time| matches!(it, Scheduled::ServiceDefined { .. });
        let start = last_change(search, &incident.name, index, is_start)?.map_or(change, |it| it.0);
        incident.clues.onset = Some(start.first);
        attribute(incident, "", &start);
    }
    Ok(())
}

/// Finds the drain, the maintenance or the failure of the task's host.
fn to_host(search: &mut Search<'_>, draft: &mut Draft) -> Found<()> {
    let Some(agent) = draft.agent else { return Ok(()) };
    let is_lost = draft.incident.is_any(&[Code::LOST]);
    let mut earlier = Vec::new();
    for index in search.before(Topic::Host(agent), draft.index, EARLIER_MAX)? {
        let entry = search.entry(index)?;
        for note in entry.notes().iter().rev().filter(|it| it.object == Object::Host(agent)) {
            earlier.push(Draft::of(search, &entry, note)?.into_event());
        }
    }
    let host = draft.incident.host.clone().unwrap_or_default();
    let kinds: &[&str] = if is_lost {
        &[Code::DISCONNECTED.name, Code::UNREACHABLE.name, "removed"]
    } else {
        &["drained", "reactivated"]
    };
    let latest = earlier.into_iter().find(|it| kinds.contains(&it.kind.as_str()));
    // A leader that fails with its host records no disconnection, so the latest one may be over.
    let returned =
        latest.as_ref().map(|it| returned_at(search, agent, it.index)).transpose()?.flatten();
    let is_current = |it: &Incident| {
        if is_lost {
            returned.is_none_or(|at| draft.incident.first.saturating_sub(at.0) <= REPORT_MS)
        } else {
            it.kind == "drained"
        }
    };
    match latest.filter(is_current) {
        Some(event) => attribute_to_host(&mut draft.incident, event),
        None if is_lost => {
            draft
                .incident
                .cause
                .get_or_insert_with(|| format!("the leader had no contact with host {host}"));
        }
        None => {
            let Some(index) = search.before(IndexKey::Schedule, draft.index, 1)?.pop() else {
                return Ok(());
            };
            let entry = search.entry(index)?;
            let lists_host = |it: &Event| {
                let Event::MaintenanceScheduled(it) = it else { return false };
                it.windows
                    .iter()
                    .flat_map(|it| &it.machines)
                    .any(|it| it.hostname.eq_ignore_ascii_case(&host))
            };
            if let Some(note) = entry
                .notes()
                .iter()
                .rfind(|it| matches!(it.event, Recorded::Cluster(it) if lists_host(it)))
            {
                let (event, summary) = (
                    Draft::of(search, &entry, note)?.into_event(),
                    "was scheduled for maintenance".into(),
                );
                let event = Incident { object: "host".into(), name: host, summary, ..event };
                attribute_to_host(&mut draft.incident, event);
            }
        }
    }
    Ok(())
}

/// Returns when an agent first reregistered from an entry on.
fn returned_at(search: &mut Search<'_>, agent: AgentId, from: Option<u64>) -> Found<Option<Time>> {
    let all = search.about(IndexKey::Agent(agent))?;
    for index in all.iter().filter(|it| Some(**it) >= from).take(EARLIER_MAX) {
        let entry = search.entry(*index)?;
        if entry
            .cluster_events()
            .any(|it| matches!(it, Event::AgentReregistered(it) if it.id == agent))
        {
            return Ok(Some(entry.batch.at));
        }
    }
    Ok(None)
}

/// Says whether an agent has returned.
fn add_return(search: &mut Search<'_>, draft: &mut Draft) -> Found<()> {
    let Some(agent) = draft.agent else { return Ok(()) };
    if let Some(at) = returned_at(search, agent, draft.incident.index)? {
        draft.incident.add("agent", [format!("returned at {}", time_text(at.0))]);
        return Ok(());
    }
    let is_absent =
        search.newest.cluster.agents.get(&agent).is_some_and(|it| it.session().is_none());
    draft.incident.add("agent", is_absent.then(|| "has not returned".to_owned()));
    Ok(())
}
