//! Recognizes member sets: the instances of one replicated store. Their volumes spread over hosts, and they stop in turn.

use std::sync::Arc;

use container_model::{Flag, NODE_HOSTNAME, TASK_SLOT, expand};
use statemachine::AgentId;

use crate::model::{Instance, Path, Scale, Service, Spec, State};
use crate::template::{GroupVolume, MountSource, Template};

/// The size of the smallest set that keeps a majority without one of its members.
pub(crate) const REDUNDANT_SIZE_MIN: usize = 3;

/// Returns whether the instances of a service are members of one set, whatever other services exist.
pub(crate) fn is_own_set(service: &Service) -> bool {
    let spec = &service.current.spec;
    is_eligible(service) && (spec.needs.is_stateful() || spec.lifecycle.members.is_some())
}

/// Returns whether a service can be in a set. It is cheaper than [`peers`].
pub fn may_belong(service: &Service) -> bool {
    is_own_set(service)
        || is_eligible(service) && service.current.spec.template.written_volumes().next().is_some()
}

/// Returns whether a service is in a set.
pub(crate) fn belongs(state: &State, service: &Service) -> bool {
    is_own_set(service) || peers(state, service).next().is_some()
}

/// Counts the members that the definitions of a service's set ask for. Without a set, that is 0.
pub fn set_size(state: &State, service: &Service) -> usize {
    let count = |own: &Service| match own.current.scale {
        Scale::Count(count) if !own.is_removed => count as usize,
        Scale::Count(_) | Scale::PerAgent => 0,
    };
    let others: usize = peers(state, service).map(|other| count(other)).sum();
    if others > 0 || is_own_set(service) { others + count(service) } else { 0 }
}

/// Returns how many members of a service's set may be down after a planned stop of one of its instances.
pub(crate) fn max_down(service: &Service) -> usize {
    let settings = service.current.spec.lifecycle.members.as_ref();
    settings.and_then(|own| own.max_down).unwrap_or(1) as usize
}

/// Returns whether a set of three or more has no majority left without a host that has `on_host` of its members.
pub(crate) fn costs_majority(size: usize, on_host: usize) -> bool {
    size >= REDUNDANT_SIZE_MIN && size.saturating_sub(on_host) <= size / 2
}

/// Counts the running members of a service's set on an agent, if they are too many to stop and not the whole set.
pub(crate) fn crowd_on(state: &State, service: &Service, agent: AgentId) -> Option<usize> {
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        running(state, service).partition(|it| it.agent == agent);
    (belongs(state, service) && here.len() > max_down(service) && !elsewhere.is_empty())
        .then_some(here.len())
}

/// Returns whether a service's set has members other than those that run on an agent.
pub(crate) fn extends_beyond(state: &State, service: &Service, agent: AgentId) -> bool {
    set_size(state, service) > running(state, service).filter(|it| it.agent == agent).count()
}

/// Iterates over the instances of a service and its peers that have not stopped.
fn running<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Arc<Instance>> {
    let services = peers(state, service).map(AsRef::as_ref).chain([service]);
    services.flat_map(|own| own.instances.values()).filter(|it| !it.is_stopped())
}

/// Marathon's API keeps Marathon's semantics.
fn is_eligible(service: &Service) -> bool {
    let (spec, scale) = (&service.current.spec, service.current.scale);
    spec.definition.is_empty()
        && scale != Scale::PerAgent
        && !spec.lifecycle.step
        && spec.lifecycle.members.as_ref().is_none_or(|members| !members.independent)
}

/// Iterates over the other services of a service's set, including removed ones whose instances have not stopped.
pub(crate) fn peers<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a Arc<Service>> {
    let group = service.id.parent().filter(|_| may_belong(service));
    let siblings = group.into_iter().flat_map(move |group| state.all_project_services(&group));
    siblings.filter(move |other| other.id != service.id && are_peers(service, other))
}

/// Members name the same set. Without a name, each writes to a volume of its own, and they either mount those at the same
/// path of the same image, or have names that differ only in a final number.
fn are_peers(first: &Service, second: &Service) -> bool {
    if !may_belong(second) {
        return false;
    }
    let names = [first, second].map(|service| set_name(&service.current.spec));
    if names != [None, None] {
        return names[0] == names[1];
    }
    let (own, other) = (&*first.current.spec.template, &*second.current.spec.template);
    own_mounts(own, other).any(|(image, path)| {
        own_mounts(other, own)
            .any(|mount| stem(first) == stem(second) || image.is_some() && mount == (image, path))
    })
}

fn set_name(spec: &Spec) -> Option<&str> {
    spec.lifecycle.members.as_ref()?.set.as_deref()
}

fn stem(service: &Service) -> &str {
    service.id.as_str().trim_end_matches(|character: char| character.is_ascii_digit())
}

/// Returns the name of an image without its tag and digest, which differ between members during an upgrade.
fn repository(image: &str) -> &str {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name)
}

/// Iterates over the image and the path of each group volume that `template` writes to, and `other` does not.
fn own_mounts<'a>(
    template: &'a Template,
    other: &'a Template,
) -> impl Iterator<Item = (Option<&'a str>, &'a str)> {
    let is_shared =
        move |volume: &GroupVolume| other.written_volumes().any(|own| own.name == volume.name);
    template.containers.iter().flat_map(move |container| {
        let image = container.image.as_ref().map(|image| repository(&image.name));
        let own = container.mounts.iter().filter(move |mount| {
            !mount.read_only
                && matches!(&mount.source, MountSource::Group(volume) if !is_shared(volume))
        });
        own.map(move |mount| (image, mount.path.as_str()))
    })
}

/// Returns the host name that an instance keeps through updates and moves: that of its definition if it depends on the slot,
/// or else `NAME-SLOT` if the instance has volumes of its own.
pub fn host_name(service: &Path, spec: &Spec, instance: &Instance) -> Option<String> {
    let images = spec.template.containers.iter().filter_map(|it| it.image.as_ref());
    let mut parameters = images.flat_map(|image| &image.parameters);
    let given = parameters.rfind(|parameter| parameter.flag() == Some(Flag::Hostname));
    let slot = instance.slot();
    match given.map(|parameter| parameter.spelling().1) {
        Some(name) if name.contains(TASK_SLOT) && !name.contains(NODE_HOSTNAME) => {
            Some(expand(name, "", slot).to_ascii_lowercase())
        }
        _ if instance.index.is_none() || !spec.definition.is_empty() => None,
        _ => Some(format!("{:.52}-{slot}", service.segments().next_back()?.replace('.', "-"))),
    }
}

/// Returns whether a service runs after the stop of another one, which then leaves a set that continues.
pub(crate) fn continues(service: &Service) -> bool {
    !service.is_removed && !service.current.runs_nothing()
}
