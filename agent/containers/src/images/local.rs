//! Loads images from a local directory: `docker save` archives (`<repository>:<tag>.tar`) and OCI layouts
//! (`<repository>/index.json`).

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::Path;

use agent_config::image_reference::Reference;
use serde::Deserialize;

use super::load;
use super::platform::{self, Platform};
use super::store::{Blob, PulledImage};
use super::{ImageError, failed};

/// The deepest nesting of image indexes.
pub(super) const INDEX_DEPTH: usize = 8;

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
        return read_layout(&layout, version);
    }
    let place = directory.display();
    Err(ImageError::Fetch(format!("cannot find {repository}:{version}.tar in {place}")))
}

/// An image in the `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    config: String,
    layers: Vec<String>,
    repo_tags: Option<Vec<String>>,
}

fn saved_images(
    archive: &Path,
    members: &HashMap<String, Blob>,
) -> Result<Vec<SavedImage>, ImageError> {
    let manifest =
        member(archive, members, "manifest.json")?.read().map_err(failed("read", archive))?;
    Ok(serde_json::from_slice(&manifest)?)
}

fn member(archive: &Path, members: &HashMap<String, Blob>, name: &str) -> Result<Blob, ImageError> {
    members
        .get(name)
        .cloned()
        .ok_or_else(|| ImageError::Fetch(format!("cannot find {name} in {}", archive.display())))
}

/// Returns the names of an archive's images.
pub(super) fn tags(archive: &Path) -> Result<Vec<String>, ImageError> {
    let members = index_archive(archive).map_err(failed("read", archive))?;
    Ok(saved_images(archive, &members)?
        .into_iter()
        .filter_map(|it| it.repo_tags)
        .flatten()
        .collect())
}

/// Reads the image called `name` from an archive, or else its only image.
pub(super) fn read_archive(
    archive: &Path,
    name: Option<&Reference>,
) -> Result<PulledImage, ImageError> {
    let members = index_archive(archive).map_err(failed("read", archive))?;
    let mut images = saved_images(archive, &members)?;
    if let Some(name) = name.map(load::canonical) {
        let is_named =
            |tag: &String| Reference::parse(tag).is_some_and(|it| load::canonical(&it) == name);
        images.retain(|image| image.repo_tags.iter().flatten().any(is_named));
    }
    let [image] = &images[..] else {
        let (archive, count) = (archive.display(), images.len());
        return Err(ImageError::Fetch(format!("{archive} contains {count} images, expected one")));
    };
    let layers = image
        .layers
        .iter()
        .map(|name| member(archive, &members, name))
        .collect::<Result<_, _>>()?;
    let config =
        member(archive, &members, &image.config)?.read().map_err(failed("read", archive))?;
    PulledImage::complete(&config, layers)
}

/// Indexes the files of an archive. Links, which old archives use for repeated layers, resolve to their targets.
fn index_archive(archive: &Path) -> std::io::Result<HashMap<String, Blob>> {
    let mut found: HashMap<String, Blob> = HashMap::new();
    let mut links = Vec::new();
    for entry in tar::Archive::new(File::open(archive)?).entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(target) = entry.link_name()? {
            let target = path.parent().unwrap_or(Path::new("")).join(target);
            links.push((path.to_string_lossy().into_owned(), normalize(&target)));
            continue;
        }
        let blob = Blob {
            file: archive.to_owned(),
            offset: entry.raw_file_position(),
            size: entry.size(),
        };
        found.insert(path.to_string_lossy().into_owned(), blob);
    }
    for (name, target) in links {
        if let Some(blob) = found.get(&target).cloned() {
            found.insert(name, blob);
        }
    }
    Ok(found)
}

/// Resolves the `..` components of a path.
fn normalize(path: &Path) -> String {
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            std::path::Component::ParentDir => drop(parts.pop()),
            part => parts.push(part.as_os_str().to_string_lossy()),
        }
    }
    parts.join("/")
}

/// An OCI content descriptor.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    pub(super) digest: String,
    #[serde(default)]
    pub(super) annotations: HashMap<String, String>,
    pub(super) platform: Option<Platform>,
}

/// An image manifest or a multi-platform index.
#[derive(Debug, Deserialize)]
pub(super) struct Manifest {
    #[serde(default)]
    pub(super) manifests: Vec<Descriptor>,
    pub(super) config: Option<Descriptor>,
    #[serde(default)]
    pub(super) layers: Vec<Descriptor>,
}

impl Manifest {
    /// Selects the manifest for this host's platform.
    pub(super) fn for_this_host(&self) -> Result<&Descriptor, ImageError> {
        let architecture = platform::architecture();
        let ranked = self
            .manifests
            .iter()
            .filter_map(|it| Some((platform::rank(it.platform.as_ref())?, it)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, it)| it).ok_or_else(|| {
            ImageError::Fetch(format!("the image has no manifest for linux/{architecture}"))
        })
    }
}

fn read_layout(layout: &Path, version: &str) -> Result<PulledImage, ImageError> {
    let read = |path: &Path| fs::read(path).map_err(failed("read", path));
    let blob = |it: &Descriptor| match it.digest.split_once(':') {
        Some((kind, digits)) if !digits.contains(['/', '.']) && !kind.contains(['/', '.']) => {
            Ok(layout.join("blobs").join(kind).join(digits))
        }
        _ => Err(ImageError::Fetch(format!("invalid digest '{}'", it.digest))),
    };
    let index: Manifest = serde_json::from_slice(&read(&layout.join("index.json"))?)?;
    let name = "org.opencontainers.image.ref.name";
    let is_named = |it: &&Descriptor| {
        it.digest == version || it.annotations.get(name).is_some_and(|value| value == version)
    };
    // `latest` also matches a layout's only image, if that is unnamed.
    let only = match &index.manifests[..] {
        [only] if version == "latest" && !only.annotations.contains_key(name) => Some(only),
        _ => None,
    };
    let chosen = index.manifests.iter().find(is_named).or(only).ok_or_else(|| {
        ImageError::Fetch(format!("{} has no image '{version}'", layout.display()))
    })?;
    let mut manifest: Manifest = serde_json::from_slice(&read(&blob(chosen)?)?)?;
    for _ in 0..INDEX_DEPTH {
        if manifest.manifests.is_empty() {
            break;
        }
        manifest = serde_json::from_slice(&read(&blob(manifest.for_this_host()?)?)?)?;
    }
    let config = manifest.config.as_ref();
    let config = config.ok_or_else(|| ImageError::Fetch("the image has no config".to_owned()))?;
    let layers = manifest.layers.iter().map(|layer| {
        let file = blob(layer)?;
        let size = fs::metadata(&file).map_err(failed("read", &file))?.len();
        Ok(Blob { file, offset: 0, size })
    });
    PulledImage::complete(&read(&blob(config)?)?, layers.collect::<Result<_, ImageError>>()?)
}
