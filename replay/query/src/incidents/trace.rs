//! Follows the links that the journal has: from a task to its version, and from a lost or evacuated task to its host's event.

use event_log::incidents::{Incident, time_text};
use history::notes::{Category, Note, Object, Recorded};
use history::topics::{Topic, path_of};
use history::workloads::{redefinition, redefinition_for_viewer};
use history::{Fact, IndexKey};
use platform_state::conditions::Code;
use scheduler_core::Event as Scheduled;
use scheduler_core::model::Evacuation;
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
    incident.is_description = false;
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
        Some(Code::LOST) => to_absence(search, &mut draft)?,
        Some(Code::EVACUATED) => to_evacuation(search, &mut draft)?,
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

/// Finds the latest event of a host, up to an entry, that `selects` takes.
fn host_event(
    search: &mut Search<'_>,
    (agent, index): (AgentId, u64),
    selects: impl Fn(&Event, Time) -> bool,
) -> Found<Option<Incident>> {
    for index in search.before(Topic::Host(agent), index, EARLIER_MAX)? {
        let entry = search.entry(index)?;
        let is_selected = |note: &&Note<'_>| {
            note.object == Object::Host(agent)
                && matches!(note.event, Recorded::Cluster(event) if selects(event, entry.batch.at))
        };
        if let Some(note) = entry.notes().iter().rfind(is_selected) {
            return Ok(Some(Draft::of(search, &entry, note)?.into_event()));
        }
    }
    Ok(None)
}

/// Finds the failure or the removal of a lost task's host.
fn to_absence(search: &mut Search<'_>, draft: &mut Draft) -> Found<()> {
    use Event::{AgentDisconnected, AgentGone, AgentUnreachable, AgentUnregistered};
    let (Some(agent), incident) = (draft.agent, &mut draft.incident) else { return Ok(()) };
    let is_absence = |event: &Event, _: Time| {
        matches!(
            event,
            AgentDisconnected(_) | AgentUnreachable(_) | AgentUnregistered(_) | AgentGone(_)
        )
    };
    if let Some(event) = host_event(search, (agent, draft.index), is_absence)? {
        // A leader that fails with its host records no disconnection, so the latest one may be over.
        let returned = returned_at(search, agent, event.index)?;
        if returned.is_none_or(|at| incident.first.saturating_sub(at.0) <= REPORT_MS) {
            attribute_to_host(incident, event);
            return Ok(());
        }
    }
    let host = incident.host.as_deref().unwrap_or_default();
    incident.cause.get_or_insert_with(|| format!("the leader had no contact with host {host}"));
    Ok(())
}

/// Finds the drain or the schedule that an evacuation names.
fn to_evacuation(search: &mut Search<'_>, draft: &mut Draft) -> Found<()> {
    let event = match draft.evacuation.zip(draft.agent) {
        Some((Evacuation::Drain(since), agent)) => {
            host_event(search, (agent, draft.index), |event, at| {
                at == since && matches!(event, Event::AgentDraining(_))
            })?
        }
        Some((Evacuation::Maintenance, _)) => {
            schedule(search, draft.index)?.map(|event| Incident {
                object: "host".into(),
                name: draft.incident.host.clone().unwrap_or_default(),
                summary: "was scheduled for maintenance".into(),
                ..event
            })
        }
        Some((Evacuation::Shutdown, _)) => {
            let host = draft.incident.host.as_deref().unwrap_or_default();
            draft.incident.cause = Some(format!("host {host} was shutting down"));
            None
        }
        None => None,
    };
    if let Some(event) = event {
        attribute_to_host(&mut draft.incident, event);
    }
    Ok(())
}

/// Finds the change that has set the maintenance schedule of an entry.
fn schedule(search: &mut Search<'_>, index: u64) -> Found<Option<Incident>> {
    let Some(index) = search.before(IndexKey::Schedule, index, 1)?.pop() else { return Ok(None) };
    let entry = search.entry(index)?;
    let notes = entry.notes();
    let note = notes
        .iter()
        .rfind(|it| matches!(it.event, Recorded::Cluster(Event::MaintenanceScheduled(_))));
    note.map(|note| Ok(Draft::of(search, &entry, note)?.into_event())).transpose()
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
