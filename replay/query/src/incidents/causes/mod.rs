//! Finds the root causes of a report's incidents and conditions, and folds their consequences below them.
//!
//! The symptoms of each object form episodes. An episode is linked to that of a dependency or a host, or else to an update.

mod changes;
mod episode;
mod links;
mod surroundings;
mod symptom;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use event_log::incidents::{Evidence, Incident, Report};
use platform_state::conditions::Code;

use self::changes::Update;
use self::episode::Episode;
use self::links::{Cause, Links};
use self::surroundings::Workloads;
use self::symptom::{Class, GAP_MS, SKEW_MS, Source, Symptom};
use super::search::{Found, Search};
use super::trace::{attribute, sentence};

/// An unexplained failure lists this many accesses, from this long before it.
const ACCESSES_MAX: usize = 3;
const ACCESS_AGE_MS_MAX: u64 = 60_000;

/// Sets the report's causes, and names them in its incidents. `has_values` allows the contents of definitions.
pub(super) fn add(search: &mut Search<'_>, report: &mut Report, has_values: bool) -> Found<()> {
    report.incidents.sort_by_key(|incident| incident.last);
    let mut symptoms = symptoms_of(report);
    let workloads = surroundings::collect(search, report, &mut symptoms, has_values)?;
    conclude(report, symptoms, &workloads);
    Ok(())
}

fn symptoms_of(report: &Report) -> Vec<Symptom> {
    let incidents =
        report.incidents.iter().enumerate().map(|(at, own)| (own, Source::Incident(at)));
    // That condition is a setting.
    let conditions = report.conditions.iter().filter(|own| own.kind != Code::BACKUPS_OFF.name);
    let all = incidents.chain(conditions.map(|own| (own, Source::Condition)));
    all.map(|(incident, source)| Symptom::new(incident.clone(), source)).collect()
}

fn conclude(report: &mut Report, symptoms: Vec<Symptom>, workloads: &Workloads) {
    let episodes = episode::group(symptoms);
    let (links, mut trees) =
        (Links::new(&episodes, workloads), BTreeMap::<usize, Vec<usize>>::new());
    for at in 0..episodes.len() {
        trees.entry(links.root(at)).or_default().push(at);
    }
    let mut causes = Vec::new();
    for (root, members) in trees {
        let symptoms = || members.iter().flat_map(|at| &episodes[*at].symptoms);
        let Some(rank) = symptoms().filter_map(|own| rank(own, report.until)).max() else {
            continue;
        };
        let (first, cause) = (&episodes[root], links.cause(root));
        let mut head = explained(first.lead(), first, cause, first.lead());
        for at in &members {
            let episode = &episodes[*at];
            for symptom in &episode.symptoms {
                let Source::Incident(position) = symptom.source else { continue };
                report.incidents[position] = if *at == root {
                    explained(symptom, episode, cause, first.lead())
                } else {
                    caused_by(symptom, &head)
                };
            }
        }
        if matches!(cause, Cause::Own) && first.lead().class.is_indirect() {
            add_dependencies(&mut head, first, &episodes, workloads);
            add_accesses(&mut head, first, workloads);
        }
        let later = members.iter().filter(|at| **at != root).flat_map(|at| &episodes[*at].symptoms);
        let mut consequences: Vec<&Symptom> = first.others().chain(later).collect();
        consequences.sort_by_key(|symptom| symptom.start);
        head.consequences = consequences.iter().map(|symptom| symptom.incident.clone()).collect();
        causes.push((rank, head));
    }
    causes.sort_by_key(|(rank, _)| Reverse(*rank));
    report.causes = causes.into_iter().map(|(_, head)| head).collect();
}

/// Orders causes by the symptoms that the report lists: current outages, failures, planned work and waits, and advice.
fn rank(symptom: &Symptom, until: u64) -> Option<(u8, u64)> {
    let (class, incident) = (symptom.class, &symptom.incident);
    let is_condition = incident.clues.condition.is_some();
    let is_lasting = !matches!(class, Class::Deployment | Class::Outcome);
    let is_current = if is_condition {
        symptom.is_open() && is_lasting
    } else {
        incident.last.saturating_add(GAP_MS) >= until && class.is_disruptive()
    };
    let level = match class {
        Class::Advisory => 0,
        Class::Displaced | Class::Short if !is_condition => 1,
        _ => 2 + u8::from(is_current),
    };
    let time = if is_current || symptom.is_open() { symptom.start } else { incident.last };
    (symptom.source != Source::Related).then_some((level, time))
}

/// Returns a symptom of a chain's first episode, with the client that caused it.
fn explained(symptom: &Symptom, episode: &Episode, cause: Cause<'_>, lead: &Symptom) -> Incident {
    if lead.class == Class::Action {
        return caused_by(symptom, &lead.incident);
    }
    let mut incident = symptom.incident.clone();
    match (cause, symptom.incident.clues.trigger.as_deref()) {
        (_, Some(change)) if symptom.class == Class::Deployment => {
            let is_own_fault = lead.class > Class::Displaced && change.last <= episode.start;
            if is_own_fault {
                incident.evidence.retain(|evidence| evidence.source != "version");
                attribute(&mut incident, "", change);
            }
        }
        (Cause::Update(update), _) if symptom.class >= Class::OutOfMemory => {
            blame(&mut incident, update);
        }
        _ => {}
    }
    incident
}

fn blame(incident: &mut Incident, update: &Update) {
    incident.evidence.retain(|evidence| !["version", "change"].contains(&&*evidence.source));
    let others: Vec<Evidence> = std::mem::take(&mut incident.evidence);
    incident.add("change", update.fields.iter().cloned());
    incident.evidence.extend(others);
    attribute(incident, "probably because ", &update.action);
}

/// Returns a symptom with its root cause, unless it has a cause of its own.
fn caused_by(symptom: &Symptom, root: &Incident) -> Incident {
    let mut incident = symptom.incident.clone();
    if symptom.class.is_indirect() {
        attribute(
            &mut incident,
            if root.object == "host" { "because host " } else { "because " },
            root,
        );
    }
    incident
}

/// Lists the services that a failure was not traced to, each with what was wrong with it.
fn add_dependencies(head: &mut Incident, own: &Episode, episodes: &[Episode], all: &Workloads) {
    let names = all.get(own.name()).into_iter().flat_map(|workload| &workload.dependencies);
    head.clues.dependencies = names.filter(|name| name.starts_with('/')).cloned().collect();
    let describe = |name: &String| {
        let is_current = |other: &&Episode| {
            other.name() == name && other.start <= own.start && own.start <= other.end
        };
        episodes
            .iter()
            .rfind(is_current)
            .map_or_else(|| name.clone(), |other| sentence(&other.lead().incident))
    };
    let lines: Vec<String> = head.clues.dependencies.iter().map(describe).collect();
    head.add("needs", lines);
}

/// Lists the latest accesses to a failing workload and to its dependencies. Their effects are unknown, so none is blamed.
fn add_accesses(head: &mut Incident, own: &Episode, all: &Workloads) {
    let Some(workload) = all.get(own.name()) else { return };
    let period = own.start.saturating_sub(ACCESS_AGE_MS_MAX)..=own.start.saturating_add(SKEW_MS);
    let used = workload.dependencies.iter().filter_map(|name| all.get(name)).chain([workload]);
    let mut found: Vec<&Incident> = used.flat_map(|other| &other.accesses).collect();
    found.retain(|access| period.contains(&access.first));
    found.sort_by_key(|access| access.first);
    let omitted = found.len().saturating_sub(ACCESSES_MAX);
    head.add("access", found.into_iter().skip(omitted).map(sentence));
}
