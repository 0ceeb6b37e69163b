//! Decides what caused each episode: the episode of a dependency or a host, an update, or nothing that the cluster knows.

use super::changes::Update;
use super::episode::Episode;
use super::surroundings::{Workload, Workloads};
use super::symptom::{Class, SKEW_MS, Symptom};
use crate::incidents::trace::SUSPECT_MS;

/// A version that fails within this time after its deployment has not proven itself.
const SETTLING_MS: u64 = 5000;
/// A request that succeeds this long after a dependency was stopped does not need that.
const STOPPING_MS: u64 = 15_000;
/// A fault of a host that keeps running explains only the failures that begin within this time.
const HOST_FAULT_MS: u64 = 120_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Cause<'a> {
    /// Its lead symptom is the root cause.
    Own,
    /// The episode at this position.
    Episode(usize),
    Update(&'a Update),
}

/// The cause of each episode.
pub(super) struct Links<'a> {
    episodes: &'a [Episode],
    workloads: &'a Workloads,
    causes: Vec<Option<Cause<'a>>>,
}

impl<'a> Links<'a> {
    /// Of episodes that depend on each other, the earliest is the root.
    pub(super) fn new(episodes: &'a [Episode], workloads: &'a Workloads) -> Self {
        let mut links = Self { episodes, workloads, causes: vec![None; episodes.len()] };
        for at in 0..episodes.len() {
            links.resolve(at);
        }
        links
    }

    pub(super) fn cause(&self, at: usize) -> Cause<'a> {
        self.causes[at].unwrap_or(Cause::Own)
    }

    /// Returns the position of the episode that began a chain.
    pub(super) fn root(&self, mut at: usize) -> usize {
        while let Cause::Episode(upstream) = self.cause(at) {
            at = upstream;
        }
        at
    }

    fn resolve(&mut self, at: usize) {
        if self.causes[at].is_some() {
            return;
        }
        self.causes[at] = Some(Cause::Own);
        let (episodes, workloads) = (self.episodes, self.workloads);
        let episode = &episodes[at];
        let workload = workloads.get(episode.name()).filter(|_| !episode.is_of_host());
        let is_of_dependency =
            |other: &Episode| workload.is_some_and(|own| needs(episode, own, other));
        let upstream = self
            .nearest(at, |other| is_on_failed_host(episode, other))
            .or_else(|| self.nearest(at, is_of_dependency))
            .or_else(|| self.nearest(at, |other| is_near_fault(episode, workloads, other)))
            .or_else(|| self.nearest(at, |other| is_behind_link(episode, episodes, other)))
            .or_else(|| self.nearest(at, |other| lacks_displaced(episode, other)));
        let update = || suspect(episode, workload?, workloads).map(Cause::Update);
        self.causes[at] = Some(upstream.map(Cause::Episode).or_else(update).unwrap_or(Cause::Own));
    }

    /// Chooses among the episodes that can explain one. No client has caused what began before its action.
    fn nearest(&mut self, at: usize, explains: impl Fn(&Episode) -> bool) -> Option<usize> {
        let (episodes, mut found) = (self.episodes, Vec::new());
        let start = episodes[at].start;
        for other in (0..episodes.len()).filter(|other| *other != at && explains(&episodes[*other]))
        {
            self.resolve(other);
            let root = self.root(other);
            let acted_at = match self.cause(root) {
                Cause::Update(update) => update.action.first,
                _ if episodes[root].lead().class == Class::Action => episodes[root].start,
                _ => 0,
            };
            if root != at && acted_at <= start.saturating_add(SKEW_MS) {
                found.push(other);
            }
        }
        found.into_iter().min_by_key(|other| episodes[*other].start.abs_diff(start))
    }
}

/// Returns whether an episode's tasks were lost or evacuated because of a host's episode.
fn is_on_failed_host(episode: &Episode, host: &Episode) -> bool {
    let lead = episode.lead();
    if !host.is_of_host() || !matches!(lead.class, Class::Lost | Class::Displaced) {
        return false;
    }
    if let Some(trigger) = &lead.incident.clues.trigger {
        return host.contains(trigger);
    }
    let was_down = |own: &Symptom| own.class == Class::HostDown && episode.began_during(own);
    lead.class == Class::Lost
        && lead.incident.host.as_deref() == Some(host.name())
        && host.symptoms.iter().any(was_down)
}

/// Returns whether the episode of one of a workload's dependencies explains its own.
fn needs(episode: &Episode, workload: &Workload, other: &Episode) -> bool {
    let lead = episode.lead();
    if !lead.class.is_indirect()
        || lead.is_quota_wait()
        || other.is_of_host()
        || !workload.dependencies.iter().any(|name| name == other.name())
    {
        return false;
    }
    if other.lead().incident.object == "job" {
        return lead.class == Class::Blocked && other.start <= episode.start;
    }
    let is_recent = episode.start <= other.start.saturating_add(SUSPECT_MS);
    let has_needed_it = match episode.last_success() {
        Some(at) if at <= other.start.saturating_add(STOPPING_MS) => true,
        Some(_) => is_recent && other.lead().class != Class::Action,
        // A job shows no failure between its runs.
        None => is_recent || lead.incident.object == "job",
    };
    has_needed_it
        && other.symptoms.iter().any(|own| own.class.is_disruptive() && episode.began_during(own))
}

/// Returns whether a workload began to fail just as one of its hosts got a fault, or lost a part of the network.
fn is_near_fault(episode: &Episode, workloads: &Workloads, host: &Episode) -> bool {
    let (lead, Some(workload)) = (episode.lead(), workloads.get(episode.name())) else {
        return false;
    };
    let needs_others = matches!(lead.class, Class::Exited | Class::Unhealthy | Class::Requests);
    let dependencies = workload.dependencies.iter().filter_map(|name| workloads.get(name));
    let needed: Vec<&String> = dependencies.flat_map(|own| &own.hosts).collect();
    let explains = |fault: &Symptom| match fault.class {
        Class::HostFault => {
            let ran_on = lead.incident.host.as_deref().filter(|_| lead.incident.task_id.is_some());
            let is_own =
                ran_on.map_or(workload.hosts.contains(host.name()), |own| own == host.name());
            is_own && (lead.class.is_indirect() || lead.class == Class::Failed)
                || needs_others && needed.iter().any(|own| *own == host.name())
        }
        Class::Network => {
            let is_needed = |name: &str| needed.iter().any(|own| *own == name);
            let is_used = |name: &str| is_needed(name) || workload.hosts.contains(name);
            // An instance's own response has reached the proxy, whose host is unknown.
            let is_of_proxy = lead.class == Class::Requests && lead.incident.cause.is_some();
            let crosses = |from: &str, to: &str| {
                is_used(from) && is_needed(to) || is_of_proxy && workload.hosts.contains(to)
            };
            let is_crossed = |peer: &str| crosses(host.name(), peer) || crosses(peer, host.name());
            needs_others
                && match fault.peers() {
                    [] => is_used(host.name()),
                    peers => peers.iter().map(String::as_str).any(is_crossed),
                }
        }
        _ => false,
    };
    host.is_of_host()
        && !episode.is_of_host()
        && !lead.is_quota_wait()
        && host.symptoms.iter().any(|fault| {
            episode.start <= fault.start.saturating_add(HOST_FAULT_MS)
                && episode.began_during(fault)
                && explains(fault)
        })
}

/// Returns whether a host cannot reach another because that one is down, or is part of more broken links.
fn is_behind_link(episode: &Episode, episodes: &[Episode], peer: &Episode) -> bool {
    let lead = episode.lead();
    if lead.class != Class::Network
        || !peer.is_of_host()
        || !lead.peers().iter().any(|own| own == peer.name())
    {
        return false;
    }
    let links = |host: &str| -> usize {
        let broken = episodes.iter().map(Episode::lead).filter(|own| episode.began_during(own));
        broken
            .map(|own| {
                own.peers().iter().filter(|to| *to == host || own.incident.name == host).count()
            })
            .sum()
    };
    peer.symptoms.iter().filter(|own| episode.began_during(own)).any(|own| {
        own.class == Class::HostDown
            || own.class == Class::Network && links(peer.name()) > links(episode.name())
    })
}

/// Returns whether requests failed for lack of the instances that their service had to stop.
fn lacks_displaced(episode: &Episode, other: &Episode) -> bool {
    let lead = episode.lead();
    // Without a cause, an instance has returned the error itself.
    lead.class == Class::Requests
        && lead.incident.cause.is_some()
        && other.name() == episode.name()
        && other.lead().class == Class::Displaced
        && other.symptoms.iter().any(|own| episode.began_during(own))
}

/// Finds the latest update of a workload or its dependencies for which there is evidence.
fn suspect<'a>(
    episode: &Episode,
    workload: &'a Workload,
    all: &'a Workloads,
) -> Option<&'a Update> {
    let lead = episode.lead();
    // The masters record both updates and conditions, so no skew of clocks can reverse their order.
    let conditions = episode.symptoms.iter().filter(|own| own.incident.clues.condition.is_some());
    let noticed_at = conditions.map(|own| own.start).min().unwrap_or(u64::MAX);
    let latest = |workload: &'a Workload, version: Option<u64>| {
        workload.updates.iter().rfind(|update| {
            let at = update.action.first;
            at < lead.start.min(episode.start.saturating_add(SKEW_MS))
                && at <= noticed_at
                && version.is_none_or(|own| at <= own)
        })
    };
    let is_own_fault = (Class::OutOfMemory..=Class::Unhealthy).contains(&lead.class);
    let own = latest(workload, lead.incident.clues.version).filter(|update| {
        lead.class == Class::Requests || is_own_fault && !update.fields.is_empty()
    });
    let needs_others = matches!(lead.class, Class::Exited | Class::Unhealthy | Class::Requests);
    let others = workload.dependencies.iter().filter(|name| needs_others && name.starts_with('/'));
    let others = others.filter_map(|name| latest(all.get(name)?, None));
    let suspects = others.chain(own).filter(|update| is_evident(episode, update));
    suspects.max_by_key(|update| update.action.first).filter(|_| !lead.incident.clues.is_recurrence)
}

/// Returns whether an episode began before the update had shown that it works.
fn is_evident(episode: &Episode, update: &Update) -> bool {
    let (lead, is_own) = (episode.lead(), update.action.name == episode.name());
    if episode.start.saturating_sub(update.action.first) > SUSPECT_MS {
        return false;
    }
    let Some(ended_at) = update.ended_at else { return true };
    match (lead.class, episode.last_success()) {
        (Class::OutOfMemory | Class::Throttled, _) if update.changes_resources => true,
        // A new version is busy while it starts, and its checks can fail meanwhile.
        (Class::Throttled | Class::Unhealthy, _)
            if is_own && update.has_succeeded && lead.start < ended_at =>
        {
            false
        }
        (Class::Requests, Some(succeeded_at)) => succeeded_at <= ended_at,
        _ => episode.start <= ended_at.saturating_add(SETTLING_MS),
    }
}
