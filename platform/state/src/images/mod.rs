//! The names and digests of pushed images. Their content is on the agents.
//!
//! The scheduler knows which versions of services run an image. It therefore rejects the removal of a tag that is in
//! use, and names the images that can be collected.

mod decide;
mod event;
mod name;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

pub(crate) use self::decide::decide;
pub use self::decide::{Command, IMAGES_MAX, LAYERS_MAX, NAMESPACE_IMAGES_MAX, SUPERSEDED_MS};
pub use self::event::Event;
pub use self::name::{NO_NAMESPACE, REGISTRY, Reference, check_namespace, namespace_of};

/// `sha256:` and 64 lowercase hexadecimal digits. An image's id is the digest of its config.
pub type Digest = Arc<str>;

/// The pushed images.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// By names such as `shop/web`. None is empty.
    pub repositories: OrdMap<Arc<str>, Repository>,
    /// Whether an image was ever pushed. Until then, the leader neither lists nor deletes layers on agents.
    pub is_used: bool,
}

/// The images of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub tags: OrdMap<Arc<str>, Digest>,
    /// The tagged images, and those that are not collected yet, by their ids.
    pub images: OrdMap<Digest, Image>,
}

/// One image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The digests of the uncompressed layers, lowest first.
    pub layers: Arc<[Digest]>,
    pub pushed_at: Time,
    /// When a tag last moved from it to another image.
    pub superseded_at: Option<Time>,
}

impl State {
    /// Returns the id and the image that a reference stands for. An id takes precedence over the tag.
    pub fn resolve(&self, reference: Reference<'_>) -> Option<(&Digest, &Image)> {
        let repository = self.repositories.get(reference.repository)?;
        let id = reference.id.or_else(|| repository.tags.get(reference.tag).map(|it| &**it))?;
        repository.images.get_key_value(id)
    }

    /// Iterates over the name, the id and the record of every image.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Digest, &Image)> {
        let repositories = self.repositories.iter();
        repositories
            .flat_map(|(name, it)| it.images.iter().map(move |(id, image)| (name, id, image)))
    }

    /// Returns the config and the layers of all images, each as `NAMESPACE/DIGEST`.
    pub fn blobs(&self) -> BTreeSet<String> {
        let blobs = self.all().flat_map(|(name, id, image)| {
            image
                .layers
                .iter()
                .chain([id])
                .map(move |digest| format!("{}/{digest}", namespace_of(name)))
        });
        blobs.collect()
    }

    /// Returns whether an image has no tag, and is not the last of its name that lost one to a push.
    pub fn is_reclaimable(&self, repository: &str, id: &str) -> bool {
        let Some(repository) = self.repositories.get(repository) else { return false };
        let last = repository.images.values().filter_map(|it| it.superseded_at).max();
        repository.images.get(id).is_some_and(|it| last.is_none() || it.superseded_at < last)
            && repository.tags.values().all(|it| **it != *id)
    }

    /// Returns whether an image has no tag, and lost none to a push recently.
    pub fn is_collectable(&self, repository: &str, id: &str, now: Time) -> bool {
        let Some(repository) = self.repositories.get(repository) else { return false };
        let is_old =
            |it: &Image| it.superseded_at.is_none_or(|at| now.since_ms(at) >= SUPERSEDED_MS);
        repository.images.get(id).is_some_and(is_old)
            && repository.tags.values().all(|it| **it != *id)
    }
}
