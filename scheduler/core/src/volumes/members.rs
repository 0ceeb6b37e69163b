//! Recognizes the services of a group that are members of one replicated database, so that their volumes spread over hosts.

use statemachine::AgentId;

use super::group::{agent_of, group_of, users};
use super::users::group_records;
use crate::host::View;
use crate::model::{State, Workload};
use crate::template::{MountSource, Template};

/// Lists the agent of each other member's volumes. Members mount their own volumes at the same path of the same image,
/// or have names that differ only in a final number.
pub(crate) fn member_agents(state: &State, view: View<'_>, template: &Template) -> Vec<AgentId> {
    let all = group_of(template).map_or_default(|group| users(state, &group));
    let services = all.iter().filter_map(|(user, spec, _)| match user {
        Workload::Service(id) => {
            Some((id.as_str().trim_end_matches(|it: char| it.is_ascii_digit()), &*spec.template))
        }
        Workload::Job(_) => None,
    });
    let (own, others): (Vec<_>, Vec<_>) = services.partition(|(_, other)| {
        other
            .group_volumes()
            .any(|volume| template.group_volumes().any(|it| it.name == volume.name))
    });
    let members = others.into_iter().filter(|(stem, other)| {
        own.iter().any(|(own_stem, own)| {
            own_stem == stem || data_paths(own).any(|path| data_paths(other).any(|it| it == path))
        })
    });
    let agent = |other: &Template| {
        let record = group_records(state, other).next()?;
        let labels: &[u8] = record.labels.as_ref()?;
        let mut active = state.platform.backups.active().map(|it| it.1);
        let transfer = active.find(|it| it.includes(labels));
        transfer.and_then(|it| it.phase.target()).or_else(|| agent_of(view, record))
    };
    members.filter_map(|(_, other)| agent(other)).collect()
}

/// Iterates over the paths of the writable group volumes, each after the name of its image.
fn data_paths(template: &Template) -> impl Iterator<Item = (&str, &str)> {
    template.containers.iter().flat_map(|container| {
        let own = container
            .mounts
            .iter()
            .filter(|it| !it.read_only && matches!(it.source, MountSource::Group(_)));
        own.filter_map(move |it| Some((container.image.as_ref()?.name.as_str(), it.path.as_str())))
    })
}
