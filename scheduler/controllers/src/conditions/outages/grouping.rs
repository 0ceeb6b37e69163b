//! Begins, extends and ends the outages of each webhook, from the problems that it may view.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::conditions::Code;
use platform_state::namespaces::{prefix_of, prefix_of_job};
use platform_state::webhooks::{Command, Member, OpenOutage, Outage, Webhook};
use statemachine::Time;

use super::Suspect;
use super::causes::Causes;
use crate::conditions::recorder::Round;
use crate::conditions::survey::Survey;
use crate::planted;

/// Problems of one group are one outage if they begin within this time of its start.
const TOGETHER_SECS: u64 = 60;
/// The number of a webhook's problems that one round assigns, and of the outages that it begins. Further rounds follow.
const ASSIGNED_MAX: usize = 1000;
const BEGUN_MAX: usize = 20;
/// The cause of an outage whose webhook does not receive the problems of hosts.
const ABSENCE: &str = "its agent is out of contact with the masters";

pub(super) fn step(
    round: &mut Round<'_>,
    known: (&Survey<'_>, &Causes<'_>),
    suspects: &[Suspect<'_>],
    second_ms: u64,
) {
    let mut by_namespace = BTreeMap::<Option<&str>, Vec<&Suspect<'_>>>::new();
    for suspect in suspects {
        by_namespace.entry(None).or_default().push(suspect);
        if let Some(namespace) = suspect.problem.namespace() {
            by_namespace.entry(Some(namespace)).or_default().push(suspect);
        }
    }
    let webhooks = round.state.platform.webhooks.webhooks.iter();
    for (name, webhook) in webhooks.filter(|(_, it)| it.subscription.selects_outages()) {
        let visible = by_namespace.get(&prefix_of_job(name)).map_or(&[][..], Vec::as_slice);
        let mut unassigned = unassigned(name, webhook, visible);
        let grouper = Grouper { webhook: name, together_ms: TOGETHER_SECS * second_ms };
        for open in webhook.outages.values() {
            grouper.update(round, known, open, &mut unassigned);
        }
        for _ in 0..BEGUN_MAX {
            let Some((outage, members)) = grouper.next(&mut unassigned) else { break };
            round.commit(Command::BeginOutage { webhook: name.clone(), outage, members });
        }
    }
}

/// Lists the problems that a webhook selects and has in no outage, with those that are due first.
fn unassigned<'s, 'a>(
    name: &str,
    webhook: &Webhook,
    visible: &[&'s Suspect<'a>],
) -> Vec<&'s Suspect<'a>> {
    let assigned: BTreeSet<&Arc<str>> =
        webhook.outages.values().flat_map(|open| open.members.keys()).collect();
    let own_failure = Code::WEBHOOK_FAILING.key(name);
    let mut all = visible.to_vec();
    all.retain(|it| {
        !assigned.contains(&it.member.key)
            && it.member.key != own_failure
            && webhook.subscription.covers(it.problem.owner.as_deref().unwrap_or_default())
    });
    all.sort_by_key(|it| (!it.is_due, Reverse(it.member.severity), it.start));
    all.truncate(ASSIGNED_MAX);
    all
}

struct Grouper<'a> {
    webhook: &'a Arc<str>,
    together_ms: u64,
}

impl Grouper<'_> {
    /// Adds the later consequences to an outage, removes the problems that are over, and ends it with the last.
    fn update(
        &self,
        round: &mut Round<'_>,
        (survey, causes): (&Survey<'_>, &Causes<'_>),
        open: &OpenOutage,
        unassigned: &mut Vec<&Suspect<'_>>,
    ) {
        let conditions = &round.state.platform.conditions;
        let (members, left): (Vec<&Member>, Vec<&Member>) =
            open.members.values().partition(|member| match conditions.open.get(&member.key) {
                Some(_) if planted("OutageEndsEarly") => false,
                Some(condition) => !causes.is_obsolete(&condition.problem),
                None => survey.is_present(&member.key),
            });
        let (webhook, number) = (self.webhook.clone(), open.outage.number);
        if members.is_empty() {
            let ended =
                conditions.ended.iter().rev().filter(|it| it.end >= Some(open.outage.start));
            let own = ended.filter(|it| open.members.contains_key(&it.problem.key()));
            let end = own.filter_map(|it| it.end).max().unwrap_or(round.view.now);
            return round.commit(Command::EndOutage { webhook, number, end });
        }
        let Outage { start, severity, .. } = *open.outage;
        let joining = take(unassigned, |suspect| {
            let is_together =
                self.is_together(suspect, start) && suspect.member.severity <= severity;
            let joins = |member: &&Member| {
                let (own, is_covered) =
                    (&suspect.member, suspect.member.severity <= member.severity);
                // The loss of a host is reported, whatever else was wrong with it or its services.
                if suspect.absent_host.is_some() {
                    return own.root == member.root && (is_covered || is_together);
                }
                follows(own, member) && is_covered
                    || is_together && (is_near(suspect, member) || follows(member, own))
            };
            suspect.is_recorded && members.iter().any(joins)
        });
        if joining.is_empty() && left.is_empty() {
            return;
        }
        let mut outage = Outage::clone(&open.outage);
        for suspect in &joining {
            outage.add(suspect.problem);
        }
        let joined = joining.iter().map(|suspect| suspect.member.clone()).collect();
        let left = left.iter().map(|member| member.key.clone()).collect();
        round.commit(Command::ChangeOutage { webhook, outage, joined, left });
    }

    /// Takes the first problem that is due, with all that are related to it, even if they have no condition yet.
    fn next(&self, unassigned: &mut Vec<&Suspect<'_>>) -> Option<(Outage, Vec<Member>)> {
        let first = *unassigned.first().filter(|suspect| suspect.is_due)?;
        let mut all = vec![unassigned.remove(0)];
        let mut visited = 0;
        while let Some(&known) = all.get(visited) {
            all.extend(take(unassigned, |other| {
                follows(&other.member, &known.member)
                    || follows(&known.member, &other.member)
                    || self.is_together(other, first.start)
                        && (is_near(other, &known.member) || is_near(known, &other.member))
            }));
            visited += 1;
        }
        // Causes come before their consequences.
        all.sort_by_key(|it| {
            let is_consequence =
                it.member.root != it.member.subject && it.member.root != it.member.key;
            (is_consequence, Reverse(it.member.severity), &*it.problem.kind != "host", it.start)
        });
        let outage = describe(&all, prefix_of_job(self.webhook));
        Some((outage, all.iter().map(|suspect| suspect.member.clone()).collect()))
    }

    fn is_together(&self, suspect: &Suspect<'_>, start: Time) -> bool {
        suspect.start.0.abs_diff(start.0) <= self.together_ms
    }
}

/// Returns whether a problem has the same cause as another, or is caused by the other's object.
fn follows(member: &Member, other: &Member) -> bool {
    member.root == other.root || member.root == other.subject
}

/// Returns whether a problem is in the group of another, or the other is a host's problem that has caused it.
fn is_near(suspect: &Suspect<'_>, other: &Member) -> bool {
    suspect.member.group.is_some() && suspect.member.group == other.group
        || suspect.host_fault.as_ref() == Some(&other.key)
}

fn take<T: Copy>(all: &mut Vec<T>, is_taken: impl Fn(T) -> bool) -> Vec<T> {
    all.extract_if(.., |it| is_taken(*it)).collect()
}

/// Returns the cause of a problem, with its faulty dependency. The webhook of a `namespace` gets no name from another.
fn cause(suspect: &Suspect<'_>, namespace: Option<&str>) -> Arc<str> {
    let own = suspect.problem.truncated().cause;
    let Some((id, fault)) = &suspect.dependency else { return own };
    let is_visible = namespace.is_none_or(|name| name == prefix_of(id.as_str()));
    let name = if is_visible { id.as_str() } else { "a service of another namespace" };
    format!("{own}; it needs {name}, which {fault}").into()
}

/// Describes the problems of a new outage, of which there is at least one. It names no object outside `namespace`, except a host.
fn describe(all: &[&Suspect<'_>], namespace: Option<&str>) -> Outage {
    let Suspect { problem, code, .. } = all[0];
    let mut outage = match all.iter().find_map(|suspect| suspect.absent_host.as_ref()) {
        Some(host) => {
            let own = all
                .iter()
                .find(|it| it.code == Code::AGENT_DISCONNECTED && it.problem.object == *host);
            Outage {
                kind: Code::AGENT_DISCONNECTED.kind.into(),
                object: host.clone(),
                title: Code::AGENT_DISCONNECTED.title(host).unwrap_or_default(),
                cause: own.map_or_else(|| ABSENCE.into(), |it| it.problem.truncated().cause),
                ..Outage::default()
            }
        }
        None => Outage {
            kind: problem.kind.clone(),
            object: problem.object.clone(),
            title: code.title(&problem.object).unwrap_or_default(),
            cause: cause(all[0], namespace),
            ..Outage::default()
        },
    };
    outage.start = all.iter().map(|suspect| suspect.start).min().unwrap_or_default();
    for suspect in all {
        outage.severity = outage.severity.max(suspect.member.severity);
        outage.add(suspect.problem);
    }
    outage
}
