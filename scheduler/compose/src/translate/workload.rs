//! A translated service: its typed definition, and the places in the files that its fields come from.

use std::collections::BTreeMap;

use scheduler_admission::definition::{JobDefinition, ServiceDefinition};
use scheduler_core::template::{Container, Mount, Template};
use serde::Serialize;

use super::application::{Kind, Upload};
use super::names::Names;
use crate::node::{Diagnostic, Place};

/// A service of the Compose file.
#[derive(Clone, Debug)]
pub struct Workload {
    pub name: String,
    /// The id of its service, or the name of its job.
    pub id: String,
    pub place: Place,
    pub kind: Kind,
    /// It lacks the mounts of `uploads`.
    pub definition: Definition,
    pub uploads: Vec<Upload>,
    /// The local paths that are merged into its volumes. `definition` has their mounts, with the deployed files.
    pub seeds: Vec<Upload>,
    /// By field, without the prefix of the container. A mount is listed by its path, because its position changes.
    pub(super) origins: BTreeMap<String, Place>,
    /// The place of `pull_policy: never`.
    pub(super) forbids_pull: Option<Place>,
}

/// A service or job of the typed API, with one container.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Definition {
    Service(ServiceDefinition),
    Job(JobDefinition),
}

impl Workload {
    /// Returns what its instances run.
    pub fn template(&self) -> &Template {
        match &self.definition {
            Definition::Service(service) => &service.template,
            Definition::Job(job) => &job.template,
        }
    }

    /// Returns its only container.
    pub fn container_mut(&mut self) -> &mut Container {
        match &mut self.definition {
            Definition::Service(service) => &mut service.template.containers[0],
            Definition::Job(job) => &mut job.template.containers[0],
        }
    }

    /// Fails if the agents would pull its image against its `pull_policy`. The image must have its final name.
    pub fn check_pull_policy(&self, is_pushed: fn(&str) -> bool) -> Result<(), Diagnostic> {
        let image =
            self.template().containers.iter().find_map(|container| container.image.as_ref());
        match self.forbids_pull.as_ref().zip(image) {
            Some((place, image)) if !is_pushed(&image.name) => Err(place.report(format!(
                "the cluster lacks {}; run `mesolith image push`, or use the policy missing",
                image.name
            ))),
            _ => Ok(()),
        }
    }

    /// Completes the definition with the mount of each upload.
    pub fn mount_uploads<E>(
        &mut self,
        mut store: impl FnMut(&Upload) -> Result<Mount, E>,
    ) -> Result<(), E> {
        for upload in self.uploads.clone() {
            let mount = store(&upload)?;
            self.origins.insert(mount.path.clone(), upload.place);
            let (mode, owner) = (upload.mode.or(mount.mode), upload.owner);
            self.container_mut().mounts.push(Mount { mode, owner, ..mount });
        }
        // A directory is mounted before those in it.
        self.container_mut().mounts.sort_by(|first, second| first.path.cmp(&second.path));
        Ok(())
    }

    /// Returns whether it takes the place of a deployed service or job, because it has become the other of the two.
    pub fn replaces(&self, names: &Names, id: &str) -> bool {
        self.id != id && (names.service(&self.name) == id || names.job(&self.name) == id)
    }

    /// Reports an error of admission at its place, given its `path` in a request that defines `all`.
    pub fn locate<'a>(
        all: impl IntoIterator<Item = &'a Self>,
        path: &str,
        cause: &str,
    ) -> Option<Diagnostic> {
        let (list, position) = path.strip_prefix('/')?.split_once('(')?;
        let (index, field) = position.split_once(")/")?;
        let list_of = |own: &Self| if own.kind.is_service() { "services" } else { "jobs" };
        let mut listed = all.into_iter().filter(|own| list_of(own) == list);
        Some(listed.nth(index.parse().ok()?)?.report(field, cause))
    }

    /// Reports an error of admission at the key that its `field` comes from, or else at the service.
    pub fn report(&self, field: &str, cause: &str) -> Diagnostic {
        let own = field.trim_start_matches("template/containers(0)/");
        let mount = || {
            let index: usize = own.strip_prefix("mounts(")?.split_once(')')?.0.parse().ok()?;
            self.origins.get(&self.template().containers.first()?.mounts.get(index)?.path)
        };
        let longest = self.origins.iter().rfind(|(start, _)| own.starts_with(start.as_str()));
        match mount().or(longest.map(|(_, place)| place)) {
            Some(place) => place.report(cause),
            None => self.place.report(format!("{field}: {cause}")),
        }
    }
}
