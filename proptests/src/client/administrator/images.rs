//! Chooses commands about pushed images, and the image of a definition.

use std::sync::Arc;

use platform_state::images::{Command, Digest, REGISTRY, State};

use super::one_of;
use crate::rng::Rng;

const REPOSITORIES: [&str; 2] = ["kept/web", "kept/api"];
const TAGS: [&str; 2] = ["1", "2"];

/// Pushes or removes a tag, or asks for the deletion of images.
pub(super) fn command(state: &State, rng: &mut Rng) -> Command {
    let (repository, tag): (Arc<str>, Arc<str>) =
        (one_of(&REPOSITORIES, rng).into(), one_of(&TAGS, rng).into());
    match rng.below(4) {
        0 => Command::RemoveImage { repository, tag },
        1 => Command::CollectImages {
            images: state.all().map(|(name, id, _)| (name.clone(), id.clone())).collect(),
        },
        _ => {
            let id: Digest = format!("sha256:{:064x}", rng.below(4)).into();
            if *repository == *REPOSITORIES[1] && rng.below(3) == 0 {
                return Command::ReclaimImage { repository, id };
            }
            Command::PushImage { repository, tag, layers: [id.clone()].into(), id }
        }
    }
}

/// Returns the name of an image with its id, if there is any.
pub(super) fn reference(state: &State, rng: &mut Rng) -> Option<String> {
    let all: Vec<String> =
        state.all().map(|(name, id, _)| format!("{REGISTRY}/{name}@{id}")).collect();
    rng.pick(&all).cloned()
}

/// Records or deletes the digest of a project's pulled image, and its isolation.
pub(super) fn pull(rng: &mut Rng) -> platform_state::projects::Command {
    use platform_state::projects::{Command, Record};
    let digest = rng.chance(700).then(|| format!("sha256:{:064}", rng.below(3)));
    let project = if rng.chance(500) { "/shop" } else { "/blog/site" }.into();
    Command::ChangeProject {
        project,
        records: vec![
            Record::Isolation { is_isolated: digest.is_some() },
            Record::Image { name: "web:1".into(), digest },
        ],
    }
}
