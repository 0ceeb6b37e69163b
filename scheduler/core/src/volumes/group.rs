//! Group volumes: persistent volumes that belong to a group, and that its services and jobs mount by name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::{Resource, Scalar};
use statemachine::task::Task;

use super::anonymous;
use super::holding::{Holding, locate_at};
use super::restore::{CreationHold, UNCONFIRMED, creation_hold};
use crate::host::View;
use crate::model::{
    Amounts, Job, JobName, Needs, Path, Scale, Service, Spec, State, VolumeOwner, VolumeRecord,
    Workload, children_prefix,
};
use crate::placement::{Demand, Site, exceeded_limit, is_eligible};
use crate::template::{GroupVolume, Template, VolumeKind};

/// Returns the group whose volumes a template mounts.
pub(crate) fn group_of(template: &Template) -> Option<Path> {
    template.group_volumes().next()?.group.parse().ok()
}

/// Iterates over the volumes of a group.
pub(crate) fn records<'a>(
    state: &'a State,
    group: &Path,
) -> impl Iterator<Item = &'a Arc<VolumeRecord>> {
    state
        .retained
        .values()
        .filter(move |record| record.owner == VolumeOwner::Group && record.service == *group)
}

/// Finds a volume that is not discarded. One that the journal knew goes before one that an agent has brought back.
pub(crate) fn find<'a>(
    state: &'a State,
    group: &Path,
    name: &str,
) -> Option<&'a Arc<VolumeRecord>> {
    records(state, group)
        .filter(|it| !it.is_discarded && it.volumes.iter().any(|it| **it == *name))
        .min_by_key(|it| it.is_found)
}

/// Returns the resources of a template's group volumes on an agent, by their names.
pub(crate) fn resources_on<'a>(
    (state, cluster): (&'a State, &'a statemachine::State),
    template: &'a Template,
    agent: AgentId,
) -> BTreeMap<&'a str, &'a Resource> {
    let group = group_of(template);
    let resource = |volume: &'a GroupVolume| {
        let labels = find(state, group.as_ref()?, &volume.name)?.labels.as_ref()?;
        let holding = Holding::on(cluster.agents.get(&agent)?, labels)?;
        Some((volume.name.as_str(), holding.volumes().next()?))
    };
    template.group_volumes().filter_map(resource).collect()
}

/// Iterates over the labels of a group's volumes with a name, including the discarded ones. An agent has at most one of them.
pub(crate) fn namesakes<'a>(
    state: &'a State,
    group: &'a str,
    name: &'a str,
) -> impl Iterator<Item = &'a Bytes> {
    let own = state.retained.values().filter(move |record| {
        record.owner == VolumeOwner::Group
            && record.service.as_str() == group
            && record.volumes.iter().any(|own| **own == *name)
    });
    own.filter_map(|record| record.labels.as_ref())
}

fn services<'a>(
    state: &'a State,
    group: &Path,
) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
    let prefix = children_prefix(group);
    let from = state.services.range(prefix.clone()..);
    from.take_while(move |(id, _)| id.as_str().starts_with(prefix.as_str())).map(|(_, it)| it)
}

fn jobs<'a>(state: &'a State, group: &Path) -> impl Iterator<Item = &'a Arc<Job>> + use<'a> {
    let prefix = format!("{}.", group.segments().collect::<Vec<_>>().join("."));
    let from = state.jobs.range(JobName::from(prefix.as_str())..);
    from.take_while(move |(name, _)| name.starts_with(&prefix)).map(|(_, it)| it)
}

/// Lists the services and jobs that mount volumes of a group, each with its definition and its number of tasks.
pub(crate) fn users<'a>(state: &'a State, group: &Path) -> Vec<(Workload, &'a Spec, u32)> {
    let services = services(state, group).filter(|it| !it.is_removed).map(|it| {
        let count = if let Scale::Count(count) = it.current.scale { count } else { 1 };
        (Workload::Service(it.id.clone()), &*it.current.spec, count)
    });
    let jobs = jobs(state, group).filter(|it| !it.is_removed);
    // Active runs keep their definitions. Those that mount the same volumes count once.
    let jobs = jobs.flat_map(|job| {
        let mut seen = BTreeSet::<Vec<&String>>::new();
        let specs = job.specs().map(|it| &*it.task);
        let distinct = specs.filter(move |&it| {
            seen.insert(it.template.group_volumes().map(|it| &it.name).collect())
        });
        distinct.map(|it| (Workload::Job(job.name.clone()), it, 1))
    });
    let all = services.chain(jobs);
    all.filter(|(_, spec, _)| group_of(&spec.template).as_ref() == Some(group)).collect()
}

fn mounts(spec: &Spec, volume: &VolumeRecord) -> bool {
    volume.owner == VolumeOwner::Group
        && spec.template.group_volumes().any(|it| {
            it.group == volume.service.as_str()
                && volume.volumes.iter().any(|name| **name == it.name)
        })
}

/// Returns whether the definition of a service or job mounts a volume.
pub(crate) fn is_wanted(state: &State, volume: &VolumeRecord) -> bool {
    let is_shadowed = || {
        let mut mounted = volume.volumes.iter().filter_map(|it| find(state, &volume.service, it));
        mounted.any(|it| it.id != volume.id)
    };
    users(state, &volume.service).iter().any(|(_, spec, _)| mounts(spec, volume)) && !is_shadowed()
        || anonymous::user(state, volume).is_some_and(|(service, _)| !service.is_removed)
}

/// Lists the workloads that have a task with a group volume mounted, each with whether it is removed.
pub(crate) fn writers(state: &State, volume: &VolumeRecord) -> Vec<(Workload, bool)> {
    if let Some((service, _)) = anonymous::user(state, volume).filter(|(_, it)| !it.is_stopped()) {
        return vec![(Workload::Service(service.id.clone()), service.is_removed)];
    }
    let agent = volume.agent;
    let services = services(state, &volume.service).filter(|service| {
        let mut there = service.instances.values().filter(|it| it.agent == agent);
        there.any(|it| !it.is_stopped() && mounts(&service.version_of(it).spec, volume))
    });
    let jobs = jobs(state, &volume.service).filter(|job| {
        let runs = job.started().filter(|it| mounts(&job.spec_of(it).task, volume));
        runs.flat_map(|it| it.running.values()).any(|it| it.agent == agent)
    });
    let services = services.map(|it| (Workload::Service(it.id.clone()), it.is_removed));
    services.chain(jobs.map(|it| (Workload::Job(it.name.clone()), it.is_removed))).collect()
}

/// Returns the agent on which another service still writes to an exclusive volume of a service's `template`. Two
/// services share a volume only while both of their current definitions have it.
pub(crate) fn former_writer(state: &State, own: &Service, template: &Template) -> Option<AgentId> {
    let group = group_of(template)?;
    template.group_volumes().filter(|volume| volume.exclusive).find_map(|volume| {
        let agent = find(state, &group, &volume.name)?.agent;
        let keeps = |service: &Service| {
            !service.is_removed && service.current.spec.template.is_exclusive_on(volume)
        };
        let is_written = services(state, &group)
            .filter(|other| other.id != own.id && !(keeps(own) && keeps(other)))
            .any(|other| {
                let mut there = other.instances.values().filter(|instance| instance.agent == agent);
                there.any(|instance| other.policy_of(instance).template.is_exclusive_on(volume))
            });
        is_written.then_some(agent)
    })
}

/// Returns whether a restore on another host has taken all exclusive volumes of a definition from a task. The task can
/// write only to the former copy, and is killed when its agent returns.
pub(crate) fn is_left_behind(state: &State, view: View<'_>, spec: &Spec, task: &Task) -> bool {
    let Some(group) = group_of(&spec.template) else { return false };
    let has_left = |volume: &GroupVolume| {
        find(state, &group, &volume.name)
            .is_some_and(|it| it.home.is_some() && it.agent != task.agent)
    };
    let agent = view.cluster.agents.get(&task.agent);
    task.kill.is_some()
        && agent.is_none_or(|it| !it.connection.is_connected())
        && super::external::exclusive(spec).next().is_none()
        && spec.template.group_volumes().filter(|it| it.exclusive).all(has_left)
}

/// Returns the names of the volumes that must be on one agent with those of a template, and the definitions that
/// mount any of them.
pub(crate) fn companions<'a>(
    state: &'a State,
    group: &Path,
    template: &'a Template,
) -> (BTreeSet<&'a str>, Vec<(&'a Spec, u32)>) {
    let names_of = |it: &'a Template| it.group_volumes().map(|it| it.name.as_str());
    let mut names: BTreeSet<&str> = names_of(template).collect();
    let (all, mut by_name) = (users(state, group), BTreeMap::<&str, Vec<usize>>::new());
    for (position, (_, spec, _)) in all.iter().enumerate() {
        names_of(&spec.template).for_each(|name| by_name.entry(name).or_default().push(position));
    }
    let (mut pending, mut found): (Vec<&str>, _) =
        (names.iter().copied().collect(), BTreeSet::new());
    while let Some(name) = pending.pop() {
        for position in
            by_name.remove(name).into_iter().flatten().filter(|position| found.insert(*position))
        {
            pending.extend(names_of(&all[position].1.template).filter(|name| names.insert(*name)));
        }
    }
    let found = found.into_iter().map(|position| (all[position].1, all[position].2)).collect();
    (names, found)
}

/// Returns the volumes of a template that do not exist, with their sizes.
pub(crate) fn missing<'a>(
    state: &State,
    group: &Path,
    template: &'a Template,
) -> BTreeMap<&'a str, Scalar> {
    let absent = template.group_volumes().filter(|it| find(state, group, &it.name).is_none());
    absent.map(|it| (it.name.as_str(), Scalar::from_f64(it.size as f64))).collect()
}

/// Returns where the tasks of a definition can run, if it has group volumes.
pub fn site(state: &State, view: View<'_>, spec: &Spec) -> Option<Site> {
    let group = group_of(&spec.template)?;
    Some(decide(state, view, &group, spec).unwrap_or_else(|reason| Site::Nowhere(reason.into())))
}

fn decide(state: &State, view: View<'_>, group: &Path, spec: &Spec) -> Result<Site, String> {
    let mut home: Option<(&Agent, &str)> = None;
    for name in spec.template.group_volumes().map(|it| it.name.as_str()) {
        let Some(volume) = find(state, group, name) else { continue };
        if volume.labels.as_ref().is_some_and(|it| state.platform.backups.holds(it)) {
            return Err(format!("the volume '{name}' is being moved or restored"));
        }
        let agent = holder(state, view, (volume, name), &spec.needs)?;
        if let Some((other, first)) = home.filter(|(it, _)| it.id != agent.id) {
            return Err(format!(
                "the volume '{first}' is on {}, and '{name}' on {}; export one, wipe it, and import it \
                 once it exists again",
                other.description.hostname, agent.description.hostname
            ));
        }
        home = Some((agent, name));
    }
    let missing = missing(state, group, &spec.template);
    let Some(volume) = missing.keys().next().map(|it| Arc::<str>::from(*it)) else {
        let (agent, volume) = home.ok_or("it has no volume")?;
        let is_deployed = |it: &Service| {
            it.rollout.is_some() && std::ptr::eq(Arc::as_ptr(&it.current.spec), spec)
        };
        join_replicas((state, view), group, (volume, Some(agent.id)), is_deployed)?;
        return Ok(Site::Agent { agent: agent.id, volume: volume.into() });
    };
    let size = Scalar(missing.values().fold(0, |sum, it| it.0.saturating_add(sum)));
    check_creation(state, view, &spec.needs, (&volume, size))?;
    // A plan decides this for every service, and a new project needs none of these names.
    let names = std::cell::LazyCell::new(|| companions(state, group, &spec.template).0);
    let agent = home.map(|(it, _)| it.id).or_else(|| {
        records(state, group).next()?;
        let mut existing = names.iter().filter_map(|it| find(state, group, it));
        existing.find_map(|it| agent_of(view, it))
    });
    let is_user = |it: &Service| {
        it.current.spec.template.group_volumes().any(|own| names.contains(own.name.as_str()))
    };
    let agent = join_replicas((state, view), group, (&*volume, agent), is_user)?;
    Ok(Site::Undecided { agent, volume, size })
}

/// Returns the agent that a volume must be on, given the data in the anonymous volumes of its users.
fn join_replicas(
    (state, view): (&State, View<'_>),
    group: &Path,
    (volume, mut agent): (&str, Option<AgentId>),
    is_user: impl Fn(&Service) -> bool,
) -> Result<Option<AgentId>, String> {
    let own = services(state, group).filter(|it| {
        it.dormant.as_ref().is_some_and(|dormant| !dormant.is_empty() || !it.instances.is_empty())
            && !it.is_removed
            && is_user(it)
            && it.id.parent().as_ref() == Some(group)
    });
    for service in own {
        let tied = service.replicas().filter(|(it, _)| it.passes_data_to(&service.current));
        for home in tied.filter_map(|(it, _)| anonymous::home(state, view.cluster, it)) {
            if *agent.get_or_insert(home) != home {
                return Err(format!(
                    "{} has data in anonymous volumes on another host than the volume '{volume}' or its \
                     other users; if they only read a local path, give its mount `x-mesolith: {{upload: true}}`, \
                     or else export that data, and start empty with `compose up -V`",
                    service.id
                ));
            }
        }
    }
    Ok(agent)
}

/// Returns the agent that has a volume, unless it is lost.
pub(crate) fn agent_of(view: View<'_>, volume: &VolumeRecord) -> Option<AgentId> {
    locate_at(view.cluster, volume.place()).map(|it| it.agent.id)
}

/// Returns the first remedy for a lost volume. It is empty if the copy on the volume's host is invalid.
pub(crate) fn restart_remedy(awaits_restore: bool) -> &'static str {
    if awaits_restore { "" } else { "start that agent with its work directory, " }
}

/// Returns the agent of a volume, or why a task with these needs cannot use it.
fn holder<'a>(
    state: &State,
    view: View<'a>,
    (volume, name): (&VolumeRecord, &str),
    needs: &Needs,
) -> Result<&'a Agent, String> {
    let group = &volume.service;
    let agent = agent_of(view, volume).and_then(|it| view.cluster.agents.get(&it));
    let agent = agent.ok_or_else(|| {
        if volume.kind == VolumeKind::Anchor {
            return super::unprotected::lost_anchor_hold(group.as_str(), name);
        }
        format!(
            "the volume '{name}' is lost: it was on agent {}; {}run `mesolith service restore {group}`, or \
             start with an empty one after `mesolith service wipe {group} {name}`",
            view.cluster.agent_text(volume.agent),
            restart_remedy(volume.place().awaits_restore())
        )
    })?;
    if let Some(hold) = super::newest::hold(state, view, volume.place()) {
        return Err(format!("cannot mount '{name}': {}", hold.describe(view, group.as_str())));
    }
    // A namespace owns what is below it, even from before it existed.
    let is_in_namespace = state.platform.namespaces.namespace_of(group.as_str()).is_some();
    if !is_in_namespace && !needs.role.is_within(&volume.role) {
        Err(format!("the volume '{name}' belongs to role '{}'; use that role", volume.role))
    } else if !is_eligible(view, &needs.constraints, agent) {
        let host = &agent.description.hostname;
        Err(format!("the volume '{name}' is on {host}, which the constraints exclude; change them"))
    } else {
        Ok(agent)
    }
}

fn check_creation(
    state: &State,
    view: View<'_>,
    needs: &Needs,
    (name, disk): (&str, Scalar),
) -> Result<(), String> {
    match creation_hold(state, view) {
        Some(CreationHold::Unreported(_)) => {
            return Err(format!(
                "an agent that has not reconnected since the restore may have the volume '{name}'; start \
                 it, or mark it gone"
            ));
        }
        Some(CreationHold::Unconfirmed) => {
            return Err(format!("cannot create the volume '{name}' yet: {UNCONFIRMED}"));
        }
        None => {}
    }
    let tasks = vec![Amounts { disk, ..Amounts::default() }];
    let space = Demand::new(Arc::new(Needs { tasks, executor: None, ..needs.clone() }), 0, 1);
    exceeded_limit(view, &space, 1).map_or(Ok(()), |it| {
        Err(format!("the volume '{name}' would exceed the disk quota of role '{}'", it.role))
    })
}
