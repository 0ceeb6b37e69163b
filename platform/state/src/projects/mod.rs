//! What a Compose project retains apart from its workloads: the digests of its pulled images, and the hosts on which its
//! removed services have left files. A project is named by its group, such as `/shop`.

mod checkouts;
mod sources;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

pub use self::checkouts::Checkouts;
pub use self::sources::{SOURCE_BYTES_MAX, Sources};
use crate::namespaces::prefix_of;
use crate::{Facts, Rejection};

/// The maximum size of all records below one top-level group, such as a namespace.
const GROUP_BYTES_MAX: usize = 1 << 20;
/// The maximum size of all records.
const CLUSTER_BYTES_MAX: usize = 64 << 20;
/// What each text counts beyond its length.
const TEXT_OVERHEAD: usize = 32;
const SHA256_DIGITS: usize = 64;

/// The projects that have any record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub projects: Arc<BTreeMap<Arc<str>, Arc<Project>>>,
    #[serde(skip_serializing_if = "Sources::is_empty")]
    pub sources: Sources,
}

/// The records of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Project {
    /// The digest of each image's latest pull, by its name and tag.
    pub images: BTreeMap<String, String>,
    /// By the last segment of a service's id.
    pub homes: BTreeMap<String, Home>,
    /// Whether it neither reaches other projects, nor they it.
    pub is_isolated: bool,
    /// Where it was deployed from. Without any, every checkout may change it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkouts: Option<Checkouts>,
}

/// The host paths that a service has written to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub paths: Vec<String>,
    /// A hostname for each instance.
    pub hosts: Vec<String>,
}

/// The new value of one record. `None` deletes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    Image { name: String, digest: Option<String> },
    Home { service: String, home: Option<Home> },
    Isolation { is_isolated: bool },
    Checkouts { checkouts: Option<Checkouts> },
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Sets or deletes some records of a project.
        ChangeProject { project: Arc<str>, records: Vec<Record> },
        /// Deletes what remains of a project. The scheduler checks that it has no workload.
        DeleteProject { project: Arc<str> },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// A record was set or deleted.
        ProjectRecordChanged { project: Arc<str>, record: Record },
        /// The records of a project were deleted, with the definitions of its removed services.
        ProjectDeleted { project: Arc<str> },
    }
}

pub(crate) fn decide(
    state: &impl AsRef<State>,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    match command {
        Command::ChangeProject { project, records } => change(state.as_ref(), project, records),
        Command::DeleteProject { project } => {
            Ok(vec![Event::ProjectDeleted { project: project.clone() }])
        }
    }
}

fn change(state: &State, project: &Arc<str>, records: &[Record]) -> Result<Vec<Event>, Rejection> {
    let all = &state.projects;
    let mut changed = all.get(project).map_or_default(|known| Project::clone(known));
    let mut events = Vec::new();
    for record in records {
        record
            .validate()
            .map_err(|cause| Rejection::Invalid(format!("invalid record: {cause}")))?;
        if changed.set(record) {
            events.push(Event::ProjectRecordChanged {
                project: project.clone(),
                record: record.clone(),
            });
        }
    }
    let [mut in_group, mut in_cluster] = [changed.bytes(project); 2];
    for (name, other) in all.iter().filter(|(name, _)| *name != project) {
        let bytes = other.bytes(name);
        in_cluster += bytes;
        in_group += if prefix_of(name) == prefix_of(project) { bytes } else { 0 };
    }
    if in_group > GROUP_BYTES_MAX || in_cluster > CLUSTER_BYTES_MAX {
        return Err(Rejection::Conflict(format!(
            "the records of projects can have {} MiB per top-level group and {} MiB in all; delete some with `compose down --rmi all`",
            GROUP_BYTES_MAX >> 20,
            CLUSTER_BYTES_MAX >> 20
        )));
    }
    Ok(events)
}

impl Command {
    /// Returns the group of its project.
    pub fn project(&self) -> &str {
        let (Self::ChangeProject { project, .. } | Self::DeleteProject { project }) = self;
        project
    }
}

impl Record {
    fn validate(&self) -> Result<(), &'static str> {
        let is_hash = |digits: &str| {
            digits.len() == SHA256_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        };
        match self {
            Self::Image { name, .. } if name.is_empty() || name.contains('@') => {
                Err("an image needs a name without a digest")
            }
            Self::Image { digest: Some(digest), .. }
                if !digest.strip_prefix("sha256:").is_some_and(is_hash) =>
            {
                Err("a digest is 'sha256:' and 64 hexadecimal digits")
            }
            Self::Home { service, .. } if service.is_empty() || service.contains('/') => {
                Err("a service is named by the last segment of its id")
            }
            Self::Home { home: Some(home), .. } if home.hosts.is_empty() => {
                Err("a service needs at least one host")
            }
            Self::Checkouts { checkouts: Some(checkouts) } if !checkouts.is_valid() => {
                Err("a checkout has an empty or an overlong name")
            }
            Self::Image { .. }
            | Self::Home { .. }
            | Self::Isolation { .. }
            | Self::Checkouts { .. } => Ok(()),
        }
    }
}

impl Project {
    /// Sets a record, and returns whether that is a change.
    fn set(&mut self, record: &Record) -> bool {
        fn put<T: Clone + PartialEq>(
            map: &mut BTreeMap<String, T>,
            key: &str,
            value: Option<&T>,
        ) -> bool {
            let earlier = map.remove(key);
            map.extend(value.map(|value| (key.to_owned(), value.clone())));
            earlier.as_ref() != value
        }
        match record {
            Record::Image { name, digest } => put(&mut self.images, name, digest.as_ref()),
            Record::Home { service, home } => put(&mut self.homes, service, home.as_ref()),
            Record::Isolation { is_isolated } => {
                std::mem::replace(&mut self.is_isolated, *is_isolated) != *is_isolated
            }
            Record::Checkouts { checkouts } => {
                std::mem::replace(&mut self.checkouts, checkouts.clone()) != *checkouts
            }
        }
    }

    /// Returns its size. The name counts once per record, because each event repeats it.
    fn bytes(&self, name: &str) -> usize {
        let of_homes = self.homes.values().flat_map(|home| home.paths.iter().chain(&home.hosts));
        let texts =
            self.images.keys().chain(self.images.values()).chain(self.homes.keys()).chain(of_homes);
        let texts = texts.chain(self.checkouts.iter().flat_map(Checkouts::entries));
        texts.map(|text| text.len() + TEXT_OVERHEAD).sum::<usize>()
            + name.len()
                * (self.images.len() + self.homes.len() + usize::from(self.checkouts.is_some()))
            + usize::from(self.is_isolated) * (name.len() + TEXT_OVERHEAD)
    }
}

impl State {
    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        let all = Arc::make_mut(&mut self.projects);
        let (project, record) = match event {
            Event::ProjectRecordChanged { project, record } => (project, record),
            Event::ProjectDeleted { project } => return drop(all.remove(project)),
        };
        let changed = Arc::make_mut(all.entry(project.clone()).or_default());
        changed.set(record);
        if *changed == Project::default() {
            all.remove(project);
        }
    }

    /// Iterates over the groups of the isolated projects.
    pub fn isolated(&self) -> impl Iterator<Item = &Arc<str>> {
        self.projects.iter().filter(|(_, project)| project.is_isolated).map(|(group, _)| group)
    }

    /// Deletes the records in a namespace, which a later one with that name must not inherit.
    pub(crate) fn delete_namespace(&mut self, name: &str) {
        Arc::make_mut(&mut self.projects).retain(|project, _| prefix_of(project) != name);
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        let (project, record) = match self {
            Self::ProjectRecordChanged { project, record } => (project, record),
            Self::ProjectDeleted { project } => return vec![("project", project.to_string())],
        };
        let mut facts = vec![("project", project.to_string())];
        match record {
            Record::Image { name, digest } => {
                facts.push(("image", name.clone()));
                facts.extend(digest.clone().map(|digest| ("digest", digest)));
            }
            Record::Isolation { is_isolated } => facts.push(("isolated", is_isolated.to_string())),
            Record::Checkouts { checkouts } => {
                facts.extend(checkouts.as_ref().map(|all| ("checkout", all.latest().to_owned())));
            }
            Record::Home { service, home } => {
                facts.push(("name", service.clone()));
                facts.extend(home.as_ref().map(|home| ("hosts", home.hosts.join(","))));
            }
        }
        facts
    }
}
