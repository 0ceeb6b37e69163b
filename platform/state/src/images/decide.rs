//! Decides the commands about pushed images.

use std::sync::Arc;

use statemachine::Time;

use super::name::is_digest;
use super::{Digest, Event, Reference, State, namespace_of};
use crate::Rejection;

/// The maximum number of layers of an image. Docker's is lower.
pub const LAYERS_MAX: usize = 128;
/// The maximum number of a namespace's images, and of its tags.
pub const NAMESPACE_IMAGES_MAX: usize = 2000;
/// The maximum number of all images, and of all tags.
pub const IMAGES_MAX: usize = 20_000;
/// How long an image is kept after its tag has moved, for a definition or a launch that has just resolved the tag.
pub const SUPERSEDED_MS: u64 = 10 * 60_000;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Creates or moves a tag. The caller has checked that the namespace has uploaded the config and the layers.
        PushImage { repository: Arc<str>, tag: Arc<str>, id: Digest, layers: Arc<[Digest]> },
        /// Removes a tag.
        RemoveImage { repository: Arc<str>, tag: Arc<str> },
        /// Deletes images without a tag. The scheduler spares those that a version runs.
        CollectImages { images: Vec<(Arc<str>, Digest)> },
        /// Deletes an image without a tag to free space. The scheduler allows that only if older versions alone run it.
        ReclaimImage { repository: Arc<str>, id: Digest },
    }
}

pub(crate) fn decide(
    all: &impl AsRef<State>,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = all.as_ref();
    let event = match command.clone() {
        Command::PushImage { repository, tag, id, layers } => {
            let reference = Reference { repository: &repository, tag: &tag, id: Some(&id) };
            is_change(state, reference, &layers)?.then_some(Event::ImagePushed {
                repository,
                tag,
                id,
                layers,
            })
        }
        Command::RemoveImage { repository, tag } => {
            if !state.repositories.get(&repository).is_some_and(|it| it.tags.contains_key(&tag)) {
                return Err(Rejection::NotFound(format!("image '{repository}:{tag}'")));
            }
            Some(Event::ImageRemoved { repository, tag })
        }
        Command::ReclaimImage { repository, id } => {
            let is_old = state.is_reclaimable(&repository, &id);
            is_old.then(|| Event::ImagesCollected { images: vec![(repository, id)] })
        }
        Command::CollectImages { mut images } => {
            images.retain(|(repository, id)| state.is_collectable(repository, id, now));
            (!images.is_empty()).then_some(Event::ImagesCollected { images })
        }
    };
    Ok(event.into_iter().collect())
}

/// Checks a push, and returns whether it changes the state.
fn is_change(state: &State, pushed: Reference<'_>, layers: &[Digest]) -> Result<bool, Rejection> {
    pushed.check().map_err(Rejection::Invalid)?;
    if layers.len() > LAYERS_MAX || !layers.iter().all(|it| is_digest(it)) {
        return Err(Rejection::Invalid(format!(
            "an image must have at most {LAYERS_MAX} layers, each with a SHA-256 digest"
        )));
    }
    let (known, tagged) = (state.resolve(pushed), state.resolve(Reference { id: None, ..pushed }));
    if known.is_some_and(|(_, it)| *it.layers != *layers) {
        return Err(Rejection::Conflict("an image with this id has other layers".into()));
    }
    let count = |namespace: Option<&str>| {
        let all = state.repositories.iter();
        let own = all.filter(|(name, _)| namespace.is_none_or(|it| it == namespace_of(name)));
        let (images, tags) =
            own.fold((0, 0), |sum, (_, it)| (sum.0 + it.images.len(), sum.1 + it.tags.len()));
        (images + usize::from(known.is_none())).max(tags + usize::from(tagged.is_none()))
    };
    let exceeded = if count(Some(namespace_of(pushed.repository))) > NAMESPACE_IMAGES_MAX {
        format!("a namespace can have at most {NAMESPACE_IMAGES_MAX} images")
    } else if count(None) > IMAGES_MAX {
        format!("the cluster can have at most {IMAGES_MAX} images")
    } else {
        return Ok(tagged.map(|(id, _)| &**id) != pushed.id);
    };
    Err(Rejection::Conflict(format!("{exceeded}; remove some with `mesolith image remove`")))
}
