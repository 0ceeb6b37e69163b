//! Loads images from a local directory: `docker save` archives (`<repository>:<tag>.tar`) and OCI layouts
//! (`<repository>/index.json`).

use std::io;
use std::path::Path;

use agent_config::image_reference::Reference;
use images::archive::{Descriptor, DockerImage, Parts, Saved};

use super::store::PulledImage;
use super::{ImageError, load};

/// Finds an image in `directory`.
pub(super) fn find(directory: &Path, reference: &Reference) -> Result<PulledImage, ImageError> {
    let Reference { repository, version, .. } = reference;
    let untagged = (version == "latest").then(|| format!("{repository}.tar"));
    let names = [format!("{repository}:{version}.tar")].into_iter().chain(untagged);
    if let Some(archive) = names.map(|name| directory.join(name)).find(|it| it.exists()) {
        return read_archive(&archive, None);
    }
    let layout = directory.join(repository);
    if layout.join("index.json").exists() {
        return complete(read_layout(&layout, version));
    }
    let place = directory.display();
    Err(ImageError::Fetch(format!("cannot find {repository}:{version}.tar in {place}")))
}

/// Returns the names of an archive's images.
pub(super) fn tags(archive: &Path) -> io::Result<Vec<String>> {
    Ok(Saved::open(archive)?.docker_images()?.iter().flat_map(DockerImage::tags).cloned().collect())
}

/// Reads the image called `name` from an archive, or else its only image.
pub(super) fn read_archive(
    archive: &Path,
    name: Option<&Reference>,
) -> Result<PulledImage, ImageError> {
    complete(Saved::open(archive).and_then(|saved| {
        let mut images = saved.docker_images()?;
        if let Some(name) = name.map(load::canonical) {
            let is_named =
                |tag: &String| Reference::parse(tag).is_some_and(|it| load::canonical(&it) == name);
            images.retain(|image| image.tags().iter().any(is_named));
        }
        let [image] = &images[..] else {
            let (archive, count) = (archive.display(), images.len());
            return Err(io::Error::other(format!(
                "{archive} contains {count} images, expected one"
            )));
        };
        saved.docker_parts(image)
    }))
}

fn read_layout(layout: &Path, version: &str) -> io::Result<Parts> {
    let saved = Saved::open(layout)?;
    let images = saved.layout_images()?;
    let is_named = |it: &&Descriptor| it.digest == version || it.name() == Some(version);
    // `latest` also matches a layout's only image, if that is unnamed.
    let only = match &images[..] {
        [only] if version == "latest" && only.name().is_none() => Some(only),
        _ => None,
    };
    let absent = || io::Error::other(format!("{} has no image '{version}'", layout.display()));
    saved.layout_parts(images.iter().find(is_named).or(only).ok_or_else(absent)?)
}

fn complete(parts: io::Result<Parts>) -> Result<PulledImage, ImageError> {
    let Parts { config, layers } = parts.map_err(|error| ImageError::Fetch(error.to_string()))?;
    PulledImage::complete(&config, layers)
}
