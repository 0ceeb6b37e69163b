//! The rule for every planned stop of a [member](crate::members): one is down at a time, and only while the others serve.
//!
//! A member that does not serve can always stop, so that a fix is never blocked. So can a whole set.

use std::collections::BTreeSet;

use platform_state::backups::{Phase, Source};
use statemachine::{AgentId, Time};

use super::exits::Tally;
use super::handover::is_heir;
use super::survey::{Member, Standing, Timer, survey};
use super::versions::launched_version;
use crate::host::View;
use crate::members::{continues, is_own_set, max_down, peers};
use crate::model::{Instance, Path, Refusal, Scale, Service, State, StopCause};
use crate::volumes::members::volume_agent;
use crate::volumes::users::{is_held, reservations};
use crate::waits::{Turn, TurnCause};

/// The state of a set, while the plan of one of its services chooses instances to stop.
#[derive(Debug)]
pub(super) struct Roster {
    max_down: usize,
    own: Count,
    /// The other services that lack members, with their number.
    lacking: Vec<(Path, usize)>,
    /// Whether a member is due to stop that has not asked to stop last.
    has_earlier: bool,
    /// Whether a member serves on a host that is shutting down. It goes first, because that host waits only for a limited time.
    has_urgent: bool,
    /// The agents that run a member, or have its data.
    agents: BTreeSet<AgentId>,
    /// When a member last became ready.
    progress_at: Time,
}

/// The members of one service.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    desired: usize,
    up: usize,
    /// Those that leave the set, and have not stopped yet.
    retiring: usize,
    /// Those that are withdrawn for any cause. One that its successor has overlapped may still be handing over its state.
    stopping: usize,
}

impl Roster {
    /// Returns the roster of a service's set, unless it is in none, or all its instances stop on request.
    pub(super) fn of(
        (state, view): (&State, View<'_>),
        service: &Service,
        members: &[Member<'_>],
    ) -> Option<Self> {
        let others: Vec<_> = peers(state, service).collect();
        let leaves_set = service.is_removed && others.iter().any(|other| continues(other));
        if others.is_empty() && !is_own_set(service)
            || !continues(service) && !leaves_set
            || crate::planted("MembersStopTogether")
        {
            return None;
        }
        let mut roster = Self {
            max_down: max_down(service),
            own: Count::default(),
            lacking: Vec::new(),
            has_earlier: false,
            has_urgent: false,
            agents: BTreeSet::new(),
            progress_at: Time(0),
        };
        roster.own = roster.add((state, view), service, members);
        // A member that has never run is not missed, and may wait for the update of the others.
        for other in others.into_iter().filter(|other| !other.is_new()) {
            let version = launched_version(other).unwrap_or_else(|| other.current.clone());
            let mut timer = Timer { now: view.now, next: None };
            let members = survey(state, view, other, &version, &mut timer);
            let count = roster.add((state, view), other, &members);
            let down = count.desired.saturating_sub(count.up) + count.retiring;
            roster.lacking.extend((down > 0).then(|| (other.id.clone(), down)));
        }
        Some(roster)
    }

    fn add(
        &mut self,
        (state, view): (&State, View<'_>),
        service: &Service,
        members: &[Member<'_>],
    ) -> Count {
        let version = service.target().unwrap_or(&service.current);
        let scale = match version.scale {
            Scale::Count(count) if !service.is_removed => count as usize,
            Scale::Count(_) | Scale::PerAgent => 0,
        };
        let completed = Tally::of(state, service, &version.spec, scale).succeeded;
        // The store counts a surplus member until that has left.
        let is_store = scale > 0 && version.spec.needs.is_stateful();
        let slots = members.iter().filter(|it| is_store && it.has_slot(view, service)).count();
        let desired = scale.max(slots).saturating_sub(completed);
        let mut count = Count { desired, ..Count::default() };
        let kept = members.iter().filter(|member| !member.is_surplus());
        self.agents.extend(kept.map(|member| member.instance.agent));
        self.agents.extend(volume_agent(state, view, service));
        for member in members.iter().filter(|member| !member.instance.is_stopped()) {
            let instance = member.instance;
            let leaves = scale == 0 || member.is_surplus();
            // The member of a removed service keeps running until its turn.
            let is_retiring = leaves && (!service.is_removed || instance.stopping.is_some());
            count.retiring += usize::from(is_retiring && instance.silence.is_none());
            count.stopping +=
                usize::from(instance.stopping.is_some() && instance.silence.is_none());
            self.has_urgent |= member.is_serving && service.shutdowns.contains_key(&instance.agent);
            if !leaves && is_up(state, service, member) {
                count.up += 1;
                let is_due =
                    matches!(member.standing, Standing::Outdated | Standing::Evacuating(_));
                self.has_earlier |= is_due && service.refusal_of(instance) != Some(&Refusal::Last);
            }
            self.progress_at = self.progress_at.max(instance.ready_at.unwrap_or_default());
        }
        count
    }

    /// Returns what keeps a member from stopping now. Its command `may_stop` has the last word, which the engine asks for.
    pub(super) fn obstacle(
        &self,
        (state, view): (&State, View<'_>),
        service: &Service,
        member: &Member<'_>,
    ) -> Option<Turn> {
        let instance = member.instance;
        let drain = view.cluster.agents.get(&instance.agent).and_then(|agent| agent.drain.as_ref());
        let shutdown = service.shutdowns.get(&instance.agent).map(|own| own.since);
        let leaving_since = drain.map(|own| own.started_at).or(shutdown);
        let is_whole_set = leaving_since.is_some() && self.agents.len() == 1;
        if !member.is_serving && !member.is_unconfirmed {
            return None;
        }
        let others_up = self.own.up.saturating_sub(usize::from(is_up(state, service, member)));
        let own_down = self.own.desired.saturating_sub(others_up + 1) + self.own.retiring;
        let own_down = own_down.max(self.own.stopping);
        let down = own_down + self.lacking.iter().map(|(_, count)| count).sum::<usize>();
        let cause = match service.refusal_of(instance) {
            _ if down >= self.max_down && !is_whole_set => {
                let other = self.lacking.first().filter(|_| own_down == 0);
                TurnCause::Down(other.map_or(&service.id, |(id, _)| id).clone())
            }
            Some(Refusal::NotNow(cause)) if instance.silence.is_none() => {
                TurnCause::Refused(cause.clone())
            }
            _ if shutdown.is_some() => return None,
            _ if self.has_urgent => TurnCause::Last,
            Some(Refusal::Last) if self.has_earlier => TurnCause::Last,
            Some(_) | None => return None,
        };
        let requests = [leaving_since, pending_move(state, service, instance)];
        let requested_at = requests.into_iter().flatten().fold(service.current.at, Time::max);
        let task = instance.tasks.first()?.id.clone();
        // The wait for a member that is being updated is short, and needs no remedy.
        let is_idle = |id: &Path| state.services.get(id).is_some_and(|it| it.rollout.is_none());
        let is_inferred = matches!(&cause, TurnCause::Down(other) if *other != service.id && is_idle(other))
            && service.current.spec.lifecycle.members.is_none();
        Some(Turn { task, cause, is_inferred, since: self.progress_at.max(requested_at) })
    }

    /// Counts a member as stopping.
    pub(super) fn remove(
        &mut self,
        (state, service): (&State, &Service),
        member: &Member<'_>,
        cause: StopCause,
    ) {
        self.own.up = self.own.up.saturating_sub(usize::from(is_up(state, service, member)));
        self.own.stopping += 1;
        self.own.retiring += usize::from(matches!(cause, StopCause::Surplus | StopCause::Removed));
    }
}

fn is_up(state: &State, service: &Service, member: &Member<'_>) -> bool {
    member.is_healthy && !is_held(state, service, member.instance)
}

/// Returns the start of a move that stops an instance once it has copied its volumes.
pub(super) fn pending_move(state: &State, service: &Service, instance: &Instance) -> Option<Time> {
    let mut transfers = state.platform.backups.active().map(|(_, transfer)| transfer);
    let found = transfers.find(|transfer| {
        matches!((&transfer.source, &transfer.phase), (Source::Agent(_), Phase::Copying(_)))
            && reservations(state, service, instance).any(|labels| transfer.includes(labels))
    });
    found.map(|transfer| transfer.at)
}

/// Returns what keeps an instance from stopping for a cause that its service's plan does not decide.
pub(crate) fn turn_of(
    (state, view): (&State, View<'_>),
    service: &Service,
    instance: &Instance,
) -> Option<Turn> {
    let version = launched_version(service)?;
    let members = survey(state, view, service, &version, &mut Timer { now: view.now, next: None });
    let member = members.iter().find(|member| member.instance.id == instance.id)?;
    Roster::of((state, view), service, &members)?.obstacle((state, view), service, member)
}

/// Returns whether a withdrawn instance leaves a set that continues without it.
pub(crate) fn leaves_set(state: &State, service: &Service, instance: &Instance) -> bool {
    let has_peers = || peers(state, service).any(|other| continues(other));
    match instance.stopping.map(|stopping| stopping.cause) {
        Some(StopCause::Surplus | StopCause::Wiped) => {
            !service.current.spec.lifecycle.stopped
                && (is_own_set(service) && continues(service) || has_peers())
        }
        Some(StopCause::Removed) => {
            has_peers() && !peers(state, service).any(|other| is_heir(state, other))
        }
        _ => false,
    }
}
