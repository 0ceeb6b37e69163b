//! The index keys of [notes](crate::notes), which are part of the disk format.
//!
//! Entries below feature level 6 lack them, so they are complete only from [`Topic::Upgrade`] on. A new version of the
//! indexing rules would instead have made every lookup of a task scan all earlier segments.

use ::journal::Subject;
pub use event_log::workloads::path_of;
use scheduler_core::Record;
use scheduler_core::model::Uuid;
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Event};

use crate::notes::{Category, Object, notes, of_cluster};

/// A set of entries that can be found without a scan.
#[derive(Clone, Copy, Debug)]
pub enum Topic<'a> {
    /// The notes about a [`path_of`] and everything below it. The empty path is the whole cluster.
    Below(&'a str, Category),
    /// The notes about an agent.
    Host(AgentId),
    /// The first registrations of the agents with this hostname.
    Hostname(&'a str),
    /// The launches of a service's instance.
    Instance(Uuid),
    /// The raise of the feature level to 6 or higher.
    Upgrade,
}

impl From<Topic<'_>> for Subject {
    fn from(topic: Topic<'_>) -> Self {
        match topic {
            Topic::Below(path, Category::Failure) => Self::new("failures", path.as_bytes()),
            Topic::Below(path, Category::Change) => Self::new("changes", path.as_bytes()),
            Topic::Below(path, Category::Access) => Self::new("access", path.as_bytes()),
            Topic::Below(path, Category::Refusal) => Self::new("refusals", path.as_bytes()),
            Topic::Below(path, Category::Start) => Self::new("starts", path.as_bytes()),
            Topic::Host(id) => Self::new("host", &id.0.to_le_bytes()),
            Topic::Hostname(name) => Self::new("hostname", name.as_bytes()),
            Topic::Instance(id) => Self::new("instance", id.to_string().as_bytes()),
            Topic::Upgrade => Self::new("upgrade", b""),
        }
    }
}

fn own_topic(event: &Event) -> Option<Topic<'_>> {
    match event {
        Event::AgentRegistered(it) => Some(Topic::Hostname(&it.description.hostname)),
        Event::FeatureLevelRaised(it) if it.level >= FeatureLevel::TYPED_LAUNCH => {
            Some(Topic::Upgrade)
        }
        _ => None,
    }
}

/// Returns whether [`topics`] needs the record of a cluster event.
pub(crate) fn is_relevant(event: &Event) -> bool {
    of_cluster(event).is_some() || own_topic(event).is_some()
}

/// Lists the topics of an entry, with duplicates.
pub fn topics(cluster: &[statemachine::Record], scheduled: &[Record]) -> Vec<Subject> {
    use scheduler_core::Event::{InstanceAdopted, InstanceLaunched};
    let own = cluster.iter().flat_map(|it| &it.events).filter_map(own_topic);
    let mut found: Vec<Subject> = own.map(Subject::from).collect();
    for event in scheduled.iter().flat_map(|it| &it.events) {
        if let InstanceLaunched { instance, .. } | InstanceAdopted { instance, .. } = event {
            found.push(Topic::Instance(instance.id).into());
        }
    }
    for note in notes(cluster, scheduled) {
        let path =
            if let Object::Workload(name) = &note.object { path_of(name) } else { String::new() };
        let ancestors =
            path.match_indices('/').map(|(end, _)| &path[..end]).filter(|_| !note.is_routine);
        found.extend(
            ancestors
                .chain([path.as_str()])
                .map(|it| Subject::from(Topic::Below(it, note.category))),
        );
        if let Object::Host(id) = note.object {
            found.push(Topic::Host(id).into());
        }
    }
    found
}
