//! Decides what happens to instances whose agent is out of contact: whether they stay in discovery, and when they are
//! replaced.

use std::collections::BTreeMap;

use statemachine::agent::Agent;
use statemachine::{AgentId, Connection, Event as ClusterEvent, Session, Time};

use super::survey::{Condition, Timer, condition, is_in_contact, is_replaced_in_place};
use super::versions::launched_version;
use crate::event::Event;
use crate::host::View;
use crate::model::{Instance, Service, Silence, State};

/// The time that an agent has to reconnect, after its stream closed or after an election, before its instances leave
/// discovery.
pub const RECONNECT_GRACE_MS: u64 = 6000;
/// The time after an election in a cluster so large that some agents get no heartbeats, and leave a silent leader late.
const SLOW_RECONNECT_GRACE_MS: u64 = 25_000;
/// The number of agents that get heartbeats.
const HEARTBEAT_AGENTS_MAX: usize = 1000;

/// What the leader knows about its contact with agents, beyond the replicated state.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    /// The sessions that are open, but do not respond.
    pub(crate) silent: BTreeMap<AgentId, Session>,
    /// How far the journal's time has fallen behind the monotonic clock since the election.
    pub(crate) lag_ms: u64,
    /// In monotonic time: the journal's time plus the lag.
    disconnected_at: BTreeMap<AgentId, Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contact {
    Present,
    /// The agent is within its grace period.
    Interrupted,
    Absent,
}

impl Contacts {
    /// Notes a cluster event that was decided at `at`.
    pub(crate) fn note(&mut self, event: &ClusterEvent, at: Time) {
        let agent = match event {
            ClusterEvent::AgentDisconnected(it) => {
                self.disconnected_at.entry(it.id).or_insert(at.after_ms(self.lag_ms));
                return;
            }
            ClusterEvent::AgentReregistered(it) => it.id,
            ClusterEvent::AgentUnregistered(it) => it.id,
            ClusterEvent::AgentForgotten(it) => it.id,
            ClusterEvent::AgentGone(it) => it.id,
            _ => return,
        };
        self.disconnected_at.remove(&agent);
    }

    pub(crate) fn is_silent(&self, agent: &Agent) -> bool {
        agent.session().is_some_and(|session| self.silent.get(&agent.id) == Some(&session))
    }

    /// Returns the events that bring the instances of a service up to date, and when that may be necessary again.
    pub(crate) fn review(
        &self,
        (state, view): (&State, View<'_>),
        service: &Service,
        ping_timeout_ms: u64,
    ) -> (Vec<Event>, Option<Time>) {
        let mut timer = Timer { now: view.now, next: None };
        let instances = service.instances.values().filter(|it| !it.is_stopped());
        let contacts: Vec<(&Instance, Contact)> =
            instances.map(|it| (&**it, self.contact((state, view), it, &mut timer))).collect();
        if contacts.iter().all(|(it, contact)| it.silence.is_none() && *contact != Contact::Absent)
        {
            return (Vec::new(), timer.next);
        }
        let serves = |wanted: Contact| {
            contacts.iter().any(|(it, contact)| {
                *contact == wanted
                    && it.is_ready()
                    && condition(state, view.cluster, it) == Condition::Running
            })
        };
        let (is_served, may_be_served) = (serves(Contact::Present), serves(Contact::Interrupted));
        let version = launched_version(service).filter(|it| !is_replaced_in_place(service, it));
        let policy = version.and_then(|it| it.spec.unreachable);
        let mut events = Vec::new();
        for (instance, contact) in contacts {
            let earlier = instance.silence;
            let silence = (contact == Contact::Absent).then(|| {
                let since = unreachable_since(view, instance.agent, ping_timeout_ms);
                let due = since.zip(policy).map(|(at, it)| view.timeout(at, it.replace_after_ms));
                // An election must not return a dead host to discovery for a moment.
                let stays_withheld = may_be_served && earlier.is_some_and(|it| !it.is_published);
                Silence {
                    is_published: !is_served
                        && !stays_withheld
                        && !crate::planted("LastInstanceWithheld")
                        || crate::planted("DeadHostPublished"),
                    is_lost: earlier.is_some_and(|it| it.is_lost)
                        || due.is_some_and(|it| timer.reached(it)),
                }
            });
            if silence != earlier {
                let (service, instance) = (service.id.clone(), instance.id);
                events.push(Event::InstanceContactChanged { service, instance, silence });
            }
        }
        (events, timer.next)
    }

    fn contact(
        &self,
        (state, view): (&State, View<'_>),
        instance: &Instance,
        timer: &mut Timer,
    ) -> Contact {
        let Some(agent) = view.cluster.agents.get(&instance.agent) else { return Contact::Absent };
        // A task that ended while its agent was unreachable keeps that state until its update arrives.
        let is_unreachable = instance.silence.is_some()
            && matches!(condition(state, view.cluster, instance), Condition::Unreachable(_));
        match self.absent_from(view.cluster, agent, instance.silence.is_some()) {
            None if !is_unreachable => Contact::Present,
            Some(deadline) if !timer.reached(deadline) => Contact::Interrupted,
            _ => Contact::Absent,
        }
    }

    /// Returns the journal time from which an agent is out of contact, or `None` while it responds.
    pub(crate) fn absent_from(
        &self,
        cluster: &statemachine::State,
        agent: &Agent,
        was_absent: bool,
    ) -> Option<Time> {
        let grace_ms = match agent.connection {
            Connection::Connected(_) => return self.is_silent(agent).then_some(Time(0)),
            _ if was_absent || agent.unreachable_since.is_some() => return Some(Time(0)),
            Connection::Awaited { .. } if cluster.agents.len() > HEARTBEAT_AGENTS_MAX => {
                SLOW_RECONNECT_GRACE_MS
            }
            Connection::Awaited { .. } | Connection::Disconnected { .. } => RECONNECT_GRACE_MS,
        };
        let since = self.disconnected_at.get(&agent.id).copied().unwrap_or_default();
        let deadline = since.max(cluster.cluster.elected_at).after_ms(grace_ms);
        Some(Time(deadline.0.saturating_sub(self.lag_ms)))
    }
}

/// Returns from when an agent counts as unreachable for services. The master waits much longer for an agent that
/// failed together with the former leader.
fn unreachable_since(view: View<'_>, agent: AgentId, ping_timeout_ms: u64) -> Option<Time> {
    let agent = view.cluster.agents.get(&agent)?;
    let is_awaited = matches!(agent.connection, Connection::Awaited { .. });
    agent.unreachable_since.or(is_awaited.then(|| view.timeout(Time(0), ping_timeout_ms)))
}

/// Returns whether an instance is ready and known to be alive.
pub fn is_serving(state: &State, cluster: &statemachine::State, instance: &Instance) -> bool {
    instance.is_ready()
        && is_in_contact(cluster, instance)
        && condition(state, cluster, instance) == Condition::Running
}
