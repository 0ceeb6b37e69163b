//! Groups the symptoms of one object that follow each other into an episode.

use std::collections::BTreeMap;

use event_log::incidents::Incident;

use super::symptom::{Class, SKEW_MS, Symptom};

/// A time in which one workload or host has a problem.
#[derive(Debug)]
pub(super) struct Episode {
    /// In the order of their starts. Never empty.
    pub(super) symptoms: Vec<Symptom>,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The position of the symptom that explains the others.
    lead: usize,
}

impl Episode {
    pub(super) fn lead(&self) -> &Symptom {
        &self.symptoms[self.lead]
    }

    /// Iterates over the symptoms other than the lead.
    pub(super) fn others(&self) -> impl Iterator<Item = &Symptom> {
        self.symptoms.iter().enumerate().filter(|(at, _)| *at != self.lead).map(|(_, other)| other)
    }

    pub(super) fn name(&self) -> &str {
        &self.lead().incident.name
    }

    pub(super) fn is_of_host(&self) -> bool {
        self.lead().incident.object == "host"
    }

    /// Returns whether a symptom was present at its start, even if the cluster noticed that later.
    pub(super) fn began_during(&self, other: &Symptom) -> bool {
        other.start <= self.start.saturating_add(other.class.lag_ms()).min(self.end)
            && self.start <= other.end
    }

    /// Returns when its failing requests had last succeeded.
    pub(super) fn last_success(&self) -> Option<u64> {
        self.symptoms.iter().find_map(|symptom| symptom.incident.clues.last_success)
    }

    /// Returns whether it has an occurrence of an event.
    pub(super) fn contains(&self, event: &Incident) -> bool {
        self.symptoms.iter().any(|symptom| is_occurrence(event, &symptom.incident))
    }

    fn takes(&self, new: &Symptom) -> bool {
        let (incident, is_own) = (&new.incident, self.lead().class != Class::Action);
        match new.class {
            Class::Action | Class::Advisory => false,
            // A drain during an outage is no part of it.
            Class::Displaced => new.start <= self.start.saturating_add(new.class.lag_ms()),
            Class::Outcome => is_own,
            // A planned stop is graceful, so any other cause is more likely.
            Class::Requests if self.lead().class == Class::Displaced => false,
            Class::Short if incident.clues.condition.is_none() => {
                new.start <= self.end || self.symptoms.iter().any(is_open_shortage)
            }
            class if class.is_fault() && !self.can_explain(new) => false,
            _ => {
                // A deployment fails at its deadline, long after its first task.
                let change =
                    incident.clues.trigger.as_ref().filter(|_| new.class == Class::Deployment);
                new.start <= self.end
                    || is_own && change.is_some_and(|change| change.last <= self.start)
            }
        }
    }

    /// Returns whether it began with tasks that a host lost or had to give up.
    fn is_tied_to_host(&self) -> bool {
        matches!(self.lead().class, Class::Lost | Class::Displaced)
    }

    /// Returns whether a fault can have the episode's cause. An outage that lasts shows no connection between its faults.
    fn can_explain(&self, new: &Symptom) -> bool {
        if self.is_tied_to_host() {
            let hosts = self.lead().incident.host.as_ref().zip(new.incident.host.as_ref());
            if hosts.is_some_and(|(own, other)| own != other) {
                return false;
            }
        } else if new.class.is_indirect() {
            // Whatever fails its requests can also fail its checks, or end its processes.
            return true;
        }
        // A host that is down reports no fault.
        let leads_to_it = |own: &Symptom| {
            own.class <= new.class && own.class != Class::HostDown && new.start <= own.end
        };
        self.began_during(new) || self.symptoms.iter().any(leads_to_it)
    }

    fn add(&mut self, new: Symptom) {
        let rank = |symptom: &Symptom| (symptom.class, symptom.incident.clues.condition.is_some());
        // A quota also limits the instances that keep running.
        let follows_quota = self.lead().is_quota_wait() && new.class >= Class::Throttled;
        if self.began_during(&new) && rank(&new) < rank(self.lead()) && !follows_quota {
            self.lead = self.symptoms.len();
        }
        self.end = self.end.max(new.end);
        self.symptoms.push(new);
    }
}

fn is_open_shortage(symptom: &Symptom) -> bool {
    symptom.is_open() && matches!(symptom.class, Class::Down | Class::Short)
}

/// Returns whether an event is one of the repetitions of an incident.
pub(super) fn is_occurrence(event: &Incident, of: &Incident) -> bool {
    (&event.kind, &event.name) == (&of.kind, &of.name)
        && (of.first..=of.last).contains(&event.first)
}

/// Returns the episodes in the order of their starts.
pub(super) fn group(mut symptoms: Vec<Symptom>) -> Vec<Episode> {
    // A request that an action makes fail can have arrived just before it.
    symptoms.sort_by_key(|symptom| {
        let head_start = if symptom.class == Class::Action { SKEW_MS } else { 0 };
        (symptom.start.saturating_sub(head_start), symptom.class)
    });
    let (mut episodes, mut by_object) = (Vec::<Episode>::new(), BTreeMap::<_, Vec<usize>>::new());
    for symptom in symptoms {
        let Incident { object, name, .. } = &symptom.incident;
        let own = by_object.entry((object.clone(), name.clone())).or_default();
        let candidates = own.iter().copied().filter(|at| episodes[*at].takes(&symptom));
        // A deployment fails because of its own tasks, if it has any that failed.
        let is_apt = |own: &Episode| symptom.class != Class::Deployment || !own.is_tied_to_host();
        if let Some(at) = candidates.max_by_key(|at| (is_apt(&episodes[*at]), episodes[*at].end)) {
            episodes[at].add(symptom);
        } else {
            own.extend((symptom.class != Class::Advisory).then_some(episodes.len()));
            let (start, end) = (symptom.start, symptom.end);
            episodes.push(Episode { symptoms: vec![symptom], start, end, lead: 0 });
        }
    }
    episodes
}
