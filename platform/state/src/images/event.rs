//! The events about pushed images, and how they change the state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::{Digest, Image, State};
use crate::Facts;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// A tag names an image whose config and layers agents have stored.
        ImagePushed { repository: Arc<str>, tag: Arc<str>, id: Digest, layers: Arc<[Digest]> },
        /// A tag was removed. Its image stays until it is collected.
        ImageRemoved { repository: Arc<str>, tag: Arc<str> },
        /// Images that have no tag and that no version runs were deleted.
        ImagesCollected { images: Vec<(Arc<str>, Digest)> },
    }
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::ImagePushed { repository, tag, id, layers } => {
                let repository = self.repositories.entry(repository.clone()).or_default();
                let earlier = repository.tags.insert(tag.clone(), id.clone());
                if let Some(image) = earlier.and_then(|it| repository.images.get_mut(&it)) {
                    image.superseded_at = Some(at);
                }
                let image = Image { layers: layers.clone(), pushed_at: at, superseded_at: None };
                repository.images.insert(id.clone(), image);
                self.is_used = true;
            }
            Event::ImageRemoved { repository, tag } => {
                let Some(repository) = self.repositories.get_mut(repository) else { return };
                repository.tags.remove(tag);
                if repository.tags.is_empty() {
                    let due = |(id, it): (&Digest, &Image)| {
                        (id.clone(), Image { superseded_at: None, ..it.clone() })
                    };
                    repository.images = repository.images.iter().map(due).collect();
                }
            }
            Event::ImagesCollected { images } => {
                for (name, id) in images {
                    let Some(repository) = self.repositories.get_mut(name) else { continue };
                    repository.images.remove(id);
                    if repository.images.is_empty() {
                        self.repositories.remove(name);
                    }
                }
            }
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::ImagePushed { repository, tag, id, layers } => vec![
                ("name", format!("{repository}:{tag}")),
                ("digest", id.to_string()),
                ("layers", layers.len().to_string()),
            ],
            Self::ImageRemoved { repository, tag } => vec![("name", format!("{repository}:{tag}"))],
            Self::ImagesCollected { images } => vec![("images", images.len().to_string())],
        }
    }
}
