//! The parts of a plan that protect data: where a stateful instance returns to, and what must not start or stop yet.

use std::cmp::Reverse;

use statemachine::{AgentId, TaskState};

use super::outdated::launch_hold;
use super::survey::{Condition, Member, Standing, Timer, is_in_contact};
use crate::event::Event;
use crate::host::View;
use crate::model::{Instance, Mismatch, Service, State, StopCause, Uuid, Version};
use crate::placement::Pinned;
use crate::volumes::failover::{is_fenced, is_leased, lease_hold};
use crate::volumes::group::{former_writer, is_left_behind, restart_remedy};
use crate::volumes::newest::CopyHold;
use crate::volumes::restore::{CreationHold, creation_hold, lost_writer};
use crate::volumes::transfers::is_connected;
use crate::volumes::unprotected::{lacks_unsaved_data, unsaved_data_hold};
use crate::volumes::users::is_held;
use crate::volumes::{
    Lack, Resize, UNCONFIRMED, former_tasks, host_ports, is_lost, is_taken, locate, strays,
};

/// The interval at which a [`DataHold`] is checked again. It can end by a change of any agent or quota.
pub(super) const RECHECK_MS: u64 = 1000;
const ABSENT_WRITER: &str = "; the wait ends when that agent returns or is marked unreachable, or at once with `mesolith agent gone`";

/// Why an instance does not start or restart, for the sake of its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataHold {
    /// No agent has its volumes. If it awaits a restore, the return of their host does not end the hold.
    Lost { instance: Uuid, index: Option<u32>, agent: AgentId, awaits_restore: bool },
    /// The copy on its agent may not be the newest.
    Stale(CopyHold),
    /// Its reservation cannot grow.
    Resize { instance: Uuid, index: Option<u32>, agent: AgentId, lack: Lack },
    /// Since a restore, this agent, or with `None` one that the backup lacks, may have the service's data.
    Restore(Option<AgentId>),
    /// It needs an empty volume, and no operator has confirmed that all agents have reconnected since a restore.
    UnconfirmedRestore,
    /// It can fail over, and a host that the restored masters do not know may have taken its lease.
    UnconfirmedLease,
    /// The service cannot take up the volumes that are retained for it.
    Retained(Mismatch),
    /// Another service uses the exclusive volume.
    Taken,
    /// A task on this agent may still write to the exclusive volume.
    Writer { instance: Option<Uuid>, agent: AgentId },
    /// This agent is out of contact, and a lease decides when its instance has stopped.
    Leased(AgentId),
    /// The agent with the anonymous volumes of this replica is unavailable.
    Replica { number: u32, agent: AgentId },
    /// This agent, or with `None` one that is not registered, has files of the service and is unavailable.
    Home(Option<AgentId>),
    /// This agent has not confirmed that it keeps the anonymous volumes of a running instance.
    Unkept(AgentId),
    /// Its volumes are being moved or restored.
    Transfer,
    /// The restore of the whole cluster has lost files of its former hosts that no backup includes.
    Unsaved,
    /// This cluster is a rehearsal, and its network or its storage could reach the original.
    Rehearsal,
}

impl DataHold {
    /// Describes the hold and its remedy.
    pub fn describe(self, view: View<'_>) -> String {
        let name = |id: AgentId| agent_name(view, id);
        let label =
            |id: Uuid, index: Option<u32>| index.map_or(id.to_string(), |it| it.to_string());
        match self {
            Self::Lost { instance, index, agent, awaits_restore } => format!(
                "the volume of instance {label} is lost: it was on {}; {}run `mesolith service restore SERVICE`, or \
                 start the instance empty with `mesolith service wipe SERVICE {label}`",
                name(agent),
                restart_remedy(awaits_restore),
                label = label(instance, index),
            ),
            Self::Stale(hold) => hold.describe(view, "SERVICE"),
            Self::Resize { instance, index, agent, lack } => format!(
                "cannot extend the reservation of instance {} on {}: {lack}",
                label(instance, index),
                name(agent)
            ),
            Self::Restore(None) => {
                "waiting for agents to report their volumes after a restore".into()
            }
            Self::Restore(Some(agent)) => format!(
                "{} has not reconnected since the restore, and may have this service's data; start \
                 it, or mark it gone",
                name(agent)
            ),
            Self::UnconfirmedRestore => format!("cannot create a volume yet: {UNCONFIRMED}"),
            Self::UnconfirmedLease => format!("it may have failed over: {UNCONFIRMED}"),
            Self::Retained(mismatch) => format!(
                "cannot take up the retained volumes: {mismatch}; see `mesolith service volumes`"
            ),
            Self::Replica { number, agent } => format!(
                "replica {number} may have data in its anonymous volumes on {}, which is unavailable; bring \
                 that agent back, or start empty with `mesolith compose up -V SERVICE`; without Compose, mark \
                 the agent gone, and run `mesolith service wipe` for any volume that it had",
                name(agent)
            ),
            Self::Home(agent) => format!(
                "it has files on {}, which is unavailable; bring that agent back, or start elsewhere \
                 with `mesolith compose up -V SERVICE`",
                agent.map_or_else(|| "a host in `lifecycle.homes`".into(), name)
            ),
            Self::Unkept(agent) => format!(
                "waiting for {} to keep the anonymous volumes of an older instance; if its log says \
                 that it cannot, copy their files and run `mesolith task kill`",
                name(agent)
            ),
            Self::Transfer => {
                "its volumes are being moved or restored; see `mesolith backup status`".into()
            }
            Self::Unsaved => unsaved_data_hold("SERVICE"),
            Self::Rehearsal => "this cluster is a rehearsal, and the service is not on the cluster network, or writes \
                 to a host path or an external volume that the original may use; deploy it otherwise, or start it as it is with \
                 `mesolith service restart SERVICE`".into(),
            Self::Leased(agent) => lease_hold(&name(agent)),
            Self::Taken => "another service uses its exclusive external volume".into(),
            Self::Writer { instance: Some(id), agent } => format!(
                "an instance on {} may still write to the volume; once it cannot, run `mesolith service \
                 restore SERVICE --lost`, or, to give up the data, mark the agent gone or run \
                 `mesolith service wipe SERVICE {id}`",
                name(agent)
            ),
            Self::Writer { instance: None, agent } => {
                let remedy = if is_connected(view.cluster, agent) { "" } else { ABSENT_WRITER };
                format!("an earlier task on {} still uses the volume{remedy}", name(agent))
            }
        }
    }

    /// Schedules the next check.
    pub(super) fn recheck(self, timer: &mut Timer) -> Self {
        timer.reached(timer.now.after_ms(RECHECK_MS));
        self
    }
}

fn agent_name(view: View<'_>, id: AgentId) -> String {
    let agent = view.cluster.agents.get(&id);
    let host = agent.map(|it| format!(" ({})", it.description.hostname));
    format!("agent {}{}", view.cluster.agent_text(id), host.unwrap_or_default())
}

/// Returns whether an instance will never run again, so that nothing waits for it.
pub(crate) fn is_discarded(view: View<'_>, service: &Service, instance: &Instance) -> bool {
    service.is_removed && instance.reservation.is_some()
        || instance.is_stopped_for(StopCause::Wiped)
        || is_given_up(view, instance) && !instance.awaits_restore()
        || crate::planted("UnreachableDataReplaced") && instance.silence.is_some()
}

/// Returns whether an instance ends with its gone agent. One with volumes of its own does not.
pub(crate) fn is_given_up(view: View<'_>, instance: &Instance) -> bool {
    view.cluster.gone_agents.contains_key(&instance.agent)
        && (instance.reservation.is_none() || crate::planted("GoneVolumeReplaced"))
}

/// Returns whether the instance has an exclusive volume, and its agent was pruned while the instance may have run.
pub(crate) fn is_unfenced(view: View<'_>, service: &Service, instance: &Instance) -> bool {
    service.policy_of(instance).is_exclusive
        && !instance.is_stopped()
        && !view.cluster.agents.contains_key(&instance.agent)
        && !view.cluster.gone_agents.contains_key(&instance.agent)
        && !is_discarded(view, service, instance)
}

/// Turns the wipe of an exclusive volume's writer into an ordinary kill while its agent is in contact. The operator then
/// cannot mean that it has stopped writing, and the agent may become unreachable before the kill.
pub(crate) fn keep_writers(state: &State, cluster: &statemachine::State, events: &mut [Event]) {
    for event in events {
        let Event::InstanceWithdrawn { service, instance, stopping } = event else { continue };
        let Some(service) = state.services.get(&*service) else { continue };
        let is_writer = service.instances.get(&*instance).is_some_and(|it| {
            service.policy_of(it).is_exclusive
                && it.reservation.is_none()
                && !it.is_stopped()
                && is_in_contact(cluster, it)
        });
        if is_writer && stopping.cause == StopCause::Wiped {
            stopping.cause = StopCause::Requested;
        }
    }
}

/// Decides whether to forget an instance with data. Returns `None` for any other, whose policy decides.
pub(super) fn is_expunged(view: View<'_>, service: &Service, member: &Member<'_>) -> Option<bool> {
    let instance = member.instance;
    let is_away = matches!(member.condition, Condition::Stopped | Condition::Unreachable(_))
        || !view.cluster.agents.contains_key(&instance.agent);
    let has_data = instance.reservation.is_some()
        || instance.is_stopped()
        || service.policy_of(instance).is_exclusive;
    has_data.then(|| is_away && is_discarded(view, service, instance))
}

/// Returns the stopped stateful instances that were not scaled down.
pub(super) fn returning<'a>(
    view: View<'_>,
    service: &Service,
    members: &[Member<'a>],
) -> Vec<Member<'a>> {
    let is_returning = |it: &&Member<'a>| {
        it.standing == Standing::Stopped
            && !it.is_surplus()
            && !is_discarded(view, service, it.instance)
    };
    members.iter().filter(is_returning).copied().collect()
}

/// Returns the stopped stateful instances to scale down. Otherwise one of them could later start in place of an
/// instance with newer data.
pub(super) fn retired(
    view: View<'_>,
    service: &Service,
    members: &[Member<'_>],
    withdrawn: &[(Uuid, StopCause)],
    desired: usize,
) -> Vec<(Uuid, StopCause)> {
    let mut returning = returning(view, service, members);
    returning.retain(|it| !withdrawn.contains(&(it.instance.id, StopCause::Surplus)));
    if returning.is_empty() {
        return Vec::new();
    }
    let kept = members.iter().filter(|it| {
        it.has_slot(view, service) && !withdrawn.contains(&(it.instance.id, StopCause::Surplus))
    });
    let is_usable = |it: &Instance| {
        view.cluster.agents.get(&it.agent).is_some_and(|it| it.is_active())
            && !is_lost(view.cluster, service, it)
    };
    returning.sort_by_cached_key(|Member { instance: it, .. }| {
        (is_usable(it), Reverse(it.index), it.launched_at)
    });
    let retired = returning.iter().take(kept.count().saturating_sub(desired));
    retired.map(|it| (it.instance.id, StopCause::Surplus)).collect()
}

/// Returns the stopped instances in the order in which they start. Those that were scaled down return last, so that
/// the service keeps its most recent data.
pub(crate) fn return_order<'a>(view: View<'_>, service: &'a Service) -> Vec<&'a Instance> {
    let stopped = service.instances.values().map(AsRef::as_ref);
    let mut stopped: Vec<&Instance> = stopped
        .filter(|it: &&Instance| it.is_stopped() && !is_discarded(view, service, it))
        .collect();
    stopped.sort_by_key(|it| {
        let was_surplus = it.stopping.filter(|it| it.cause == StopCause::Surplus);
        (was_surplus.map(|it| Reverse(it.kill_at)), it.index, it.launched_at)
    });
    stopped
}

/// The launches that can proceed.
#[derive(Debug, Default)]
pub(super) struct Launches {
    pub(super) pinned: Vec<Pinned>,
    /// The number of new instances.
    pub(super) fresh: usize,
    /// Why the others cannot.
    pub(super) hold: Option<DataHold>,
}

/// Divides `missing` launches into returning and new instances.
pub(super) fn launches(
    state: &State,
    view: View<'_>,
    service: &Service,
    version: &Version,
    missing: usize,
) -> Launches {
    let spec = &version.spec;
    let mut launches = Launches { fresh: missing, ..Launches::default() };
    if missing > 0 && lacks_unsaved_data(state, service) {
        return Launches { hold: Some(DataHold::Unsaved), ..Launches::default() };
    }
    if !spec.needs.is_stateful() && !spec.is_exclusive {
        return launches;
    }
    if spec.is_exclusive && is_taken(state, service, spec) {
        return Launches { hold: Some(DataHold::Taken), ..Launches::default() };
    }
    for instance in return_order(view, service).into_iter().take(missing) {
        launches.fresh -= 1;
        match pin(view, service, version, instance) {
            _ if is_held(state, service, instance) => launches.hold = Some(DataHold::Transfer),
            Ok(pinned) => match launch_hold(state, view, (service, instance), &pinned) {
                None => launches.pinned.push(pinned),
                hold => launches.hold = launches.hold.or(hold),
            },
            Err(hold) => launches.hold = launches.hold.or(Some(hold)),
        }
    }
    let hold = (launches.fresh > 0).then(|| fresh_hold(state, view, service, version)).flatten();
    if hold.is_some() {
        (launches.fresh, launches.hold) = (0, launches.hold.or(hold));
    }
    launches
}

fn pin(
    view: View<'_>,
    service: &Service,
    version: &Version,
    instance: &Instance,
) -> Result<Pinned, DataHold> {
    let Instance { id, index, agent, .. } = *instance;
    let holding =
        locate(view.cluster, instance).filter(|_| !is_lost(view.cluster, service, instance));
    let awaits_restore = instance.awaits_restore();
    let holding = holding.ok_or(DataHold::Lost { instance: id, index, agent, awaits_restore })?;
    if let Some(hold) = resize_hold(view, service, version, instance) {
        return Err(hold);
    }
    let own = holding.rest();
    let ports = host_ports(&version.spec.needs, &instance.ports, &own, &own);
    Ok(Pinned { instance: id, agent: holding.agent.id, labels: holding.labels.clone(), ports })
}

/// Returns why an instance could not start with `version` if it were stopped now.
pub(super) fn resize_hold(
    view: View<'_>,
    service: &Service,
    version: &Version,
    instance: &Instance,
) -> Option<DataHold> {
    let holding = locate(view.cluster, instance)?;
    let lack = match Resize::of(view.cluster, holding, (&service.id, instance), &version.spec.needs)
    {
        Ok(it) if it.is_reserved() && (it.grow.is_empty() || !instance.is_stopped()) => {
            return None;
        }
        Ok(it) if it.is_reserved() && holding.is_used() => Lack::InUse,
        Ok(_) => Lack::Reservation,
        Err(lack) => lack,
    };
    let Instance { id, index, .. } = *instance;
    Some(DataHold::Resize { instance: id, index, agent: holding.agent.id, lack })
}

/// Returns why an agent cannot hold the current definition of one of a service's instances, for a dry run.
pub fn resize_obstacle(view: View<'_>, service: &Service) -> Option<DataHold> {
    let kept = service.instances.values().filter(|it| !it.is_stopped_for(StopCause::Surplus));
    kept.filter_map(|it| resize_hold(view, service, &service.current, it))
        .find(|it| !matches!(it, DataHold::Resize { lack: Lack::InUse | Lack::Reservation, .. }))
}

/// Returns why a new instance could take the place of one that has the data.
fn fresh_hold(
    state: &State,
    view: View<'_>,
    service: &Service,
    version: &Version,
) -> Option<DataHold> {
    let (spec, owner) = (&version.spec, service.owner.as_ref());
    if spec.is_exclusive {
        let lost = || lost_writer(state, view, &spec.template);
        if let Some(agent) = former_writer(state, service, &spec.template).or_else(lost) {
            return Some(DataHold::Writer { instance: None, agent });
        }
        // The kill of an unreachable task means that an operator has fenced it.
        let former = former_tasks(state, view, &service.id);
        let writers = strays(state, view.cluster, &service.id).chain(former);
        let mut writers = writers.filter(|task| {
            !is_fenced(state, service, task) && !is_left_behind(state, view, spec, task)
        });
        if let Some(it) = writers.find(|it| it.state != TaskState::Unreachable || it.kill.is_none())
        {
            return Some(DataHold::Writer { instance: None, agent: it.agent });
        }
    }
    let retained = state.retained.values().filter(|it| it.is_for(&service.id));
    let mut mismatches = retained.filter_map(|it| it.mismatch(&spec.needs, owner));
    let mismatch = mismatches.next().filter(|_| spec.needs.is_stateful());
    mismatch.map(DataHold::Retained).or_else(|| match creation_hold(state, view)? {
        CreationHold::Unreported(agent) => Some(DataHold::Restore(agent)),
        CreationHold::Unconfirmed => {
            spec.needs.is_stateful().then_some(DataHold::UnconfirmedRestore)
        }
    })
}

/// Returns the instance that is not replaced because it may still write to an exclusive volume.
pub(super) fn writer_hold(
    view: View<'_>,
    service: &Service,
    members: &[Member<'_>],
) -> Option<DataHold> {
    let writer = members.iter().find(|it| {
        is_unfenced(view, service, it.instance)
            || matches!(it.condition, Condition::Unreachable(_))
                && service.policy_of(it.instance).is_exclusive
    })?;
    if is_leased(service, writer.instance) {
        return Some(DataHold::Leased(writer.instance.agent));
    }
    Some(DataHold::Writer { instance: Some(writer.instance.id), agent: writer.instance.agent })
}
