//! Extracts a pulled image into the layer store.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use agent_sys::remove::remove;
use durable_file::{Durability, Writer};
use images::archive::Blob;
use tokio_util::sync::CancellationToken;

use super::config::{self, Config};
use super::implied;
use super::{Image, ImageError, Images, Runtime, failed, flat, layer};

/// The start of the directory of a layer that was pulled with a login. No digest gives such a name.
const LOGIN_PREFIX: char = 'l';

/// An image whose layers are not yet stored.
#[derive(Debug)]
pub(super) struct PulledImage {
    pub(super) runtime: Runtime,
    /// The layers with their expected digests, lowest first. Layers that are already stored may have no blob.
    pub(super) layers: Vec<(Digest, Option<Blob>)>,
    pub(super) manifest_digest: Option<String>,
}

/// The digest that identifies a layer.
#[derive(Debug)]
pub(super) enum Digest {
    Content(String),
    /// The digest of the possibly compressed archive, which is all that schema 1 provides.
    Archive(String),
    /// The digest of the content of a layer that only one namespace or login may use, and the name of its directory.
    Private {
        name: String,
        digest: String,
    },
}

impl Digest {
    /// Returns the name of the layer's directory and the digest of its content, unless only its archive has those.
    pub(super) fn content(&self) -> Result<Option<(String, String)>, ImageError> {
        Ok(match self {
            Self::Content(digest) => Some((name(digest)?, digest.clone())),
            Self::Private { name, digest } => Some((name.clone(), digest.clone())),
            Self::Archive(_) => None,
        })
    }
}

/// A layer to extract.
struct Layer<'a> {
    name: String,
    /// The digest of the uncompressed content.
    digest: String,
    blob: Option<&'a Blob>,
}

impl Images {
    /// Extracts the missing layers for a container. Stores all of them or none, so that an image that does not fit
    /// wastes no space.
    pub(super) fn keep(
        &self,
        fetched: &PulledImage,
        container_id: &str,
        (name_file, partial): (&Path, &Path),
        cancelled: &CancellationToken,
    ) -> Result<Image, ImageError> {
        let layers = fetched
            .layers
            .iter()
            .map(|(digest, blob)| Layer::new(digest, blob.as_ref(), cancelled));
        let layers = layers.collect::<Result<Vec<_>, _>>()?;
        let names = layers.iter().map(|layer| layer.name.clone()).collect();
        let (mut names, is_flat) = (self.hold(container_id, names), self.is_flat());
        if names.iter().any(|name| !self.has(name)) {
            let flat_name = names.first().filter(|_| is_flat);
            self.unpack(&layers, flat_name.map(String::as_str), partial, cancelled)?;
        }
        let is_opaque = |name: &String| {
            let store = if self.has(name) { &self.layers() } else { partial };
            layer::is_opaque(&store.join(name))
        };
        let lowest = names.iter().rposition(is_opaque).unwrap_or(0);
        names.drain(..lowest);
        for name in names.iter().filter(|name| !self.has(name)) {
            let destination = self.layers().join(name);
            // Another pull may have stored it meanwhile.
            fs::rename(partial.join(name), &destination)
                .or_else(|error| if self.has(name) { Ok(()) } else { Err(error) })
                .map_err(failed("keep", &destination))?;
        }
        names.extend(self.correct_implied_directories(&names, container_id, partial)?);
        let image = Image {
            layers: names,
            is_flat,
            runtime: fetched.runtime.clone(),
            manifest_digest: fetched.manifest_digest.clone(),
        };
        Writer::volatile()
            .draft(&partial.join("name"))
            .replace(name_file, &serde_json::to_vec(&image)?)
            .map_err(failed("write", name_file))?;
        let _ = remove(partial);
        Ok(image)
    }

    /// Returns the extra layer that restores the owner and mode of implied directories, if the image needs one.
    fn correct_implied_directories(
        &self,
        layers: &[String],
        container_id: &str,
        partial: &Path,
    ) -> Result<Option<String>, ImageError> {
        let name = flat::name(&[layers, &["implied".to_owned()]].concat());
        let (draft, stored) = (partial.join(&name), self.layers().join(&name));
        self.mark_used(container_id, std::slice::from_ref(&name));
        let layers: Vec<_> = layers.iter().map(|layer| self.layers().join(layer)).collect();
        if !self.has(&name)
            && implied::create_correction(&layers, &draft).map_err(failed("create", &draft))?
        {
            durable_file::publish_tree(&draft, &stored, Durability::Consistent)
                .or_else(|error| if self.has(&name) { Ok(()) } else { Err(error) })
                .map_err(failed("keep", &stored))?;
        }
        Ok(self.has(&name).then_some(name))
    }

    /// Identifies each layer of an image in a registry, and returns whether it must be downloaded. A pull with a login
    /// stores new layers in its `scope`: any other image could otherwise claim a layer by its digest alone.
    pub(super) fn select(
        &self,
        digests: &[String],
        scope: Option<&str>,
        container_id: &str,
    ) -> Result<Vec<(Digest, bool)>, ImageError> {
        let (mut identities, mut names) = (Vec::new(), Vec::new());
        for digest in digests.iter().cloned() {
            let shared = name(&digest)?;
            if let Some(scope) = scope.filter(|_| !self.has(&shared)) {
                let name = format!("{LOGIN_PREFIX}{:.31}", flat::name(&[scope.into(), shared]));
                names.push(name.clone());
                identities.push(Digest::Private { name, digest });
            } else {
                names.push(shared);
                identities.push(Digest::Content(digest));
            }
        }
        Ok(identities.into_iter().zip(self.missing_names(names, container_id)).collect())
    }

    /// Returns which layers must be downloaded, given the names of their directories, and protects the others from pruning.
    pub(super) fn missing_names(&self, names: Vec<String>, container_id: &str) -> Vec<bool> {
        let (count, held) = (names.len(), self.hold(container_id, names));
        // A flattened image has one directory for all layers.
        held.iter().map(|name| !self.has(name)).cycle().take(count).collect()
    }

    /// Returns the directory names for these layers, and protects them from pruning.
    fn hold(&self, container_id: &str, layers: Vec<String>) -> Vec<String> {
        let names = if self.is_flat() { vec![flat::name(&layers)] } else { layers };
        self.mark_used(container_id, &names);
        names
    }

    /// Extracts each missing layer, or flattens all layers into the directory `flat_name`.
    fn unpack(
        &self,
        layers: &[Layer<'_>],
        flat_name: Option<&str>,
        partial: &Path,
        cancelled: &CancellationToken,
    ) -> Result<(), ImageError> {
        for layer in layers.iter().filter(|layer| flat_name.is_some() || !self.has(&layer.name)) {
            layer.unpack(partial, flat_name.is_none(), cancelled)?;
        }
        if let Some(flat_name) = flat_name {
            let drafts: Vec<_> = layers.iter().map(|layer| partial.join(&layer.name)).collect();
            let destination = partial.join(flat_name);
            flat::join(&drafts, &destination).map_err(failed("make", &destination))?;
        }
        // A stored layer must be complete even after a power loss.
        durable_file::sync_filesystem(partial).map_err(failed("write", partial))
    }

    fn has(&self, layer: &str) -> bool {
        self.layers().join(layer).exists()
    }
}

impl<'a> Layer<'a> {
    fn new(
        expected: &Digest,
        blob: Option<&'a Blob>,
        cancelled: &CancellationToken,
    ) -> Result<Self, ImageError> {
        let digest = match expected {
            Digest::Content(digest) => digest.clone(),
            Digest::Private { name, digest } => {
                return Ok(Self { name: name.clone(), digest: digest.clone(), blob });
            }
            Digest::Archive(digest) => open(blob)
                .and_then(|archive| layer::digest_of(archive, digest, cancelled))
                .map_err(|source| ImageError::Layer { digest: digest.clone(), source })?,
        };
        Ok(Self { name: name(&digest)?, digest, blob })
    }

    /// Extracts the layer, unless that happened at its download, or it occurred earlier in the same image.
    fn unpack(
        &self,
        partial: &Path,
        is_stacked: bool,
        cancelled: &CancellationToken,
    ) -> Result<(), ImageError> {
        let (digest, destination) = (&self.digest, partial.join(&self.name));
        if destination.exists() {
            return Ok(());
        }
        open(self.blob)
            .and_then(|archive| layer::unpack(archive, digest, &destination, is_stacked, cancelled))
            .map_err(|source| ImageError::Layer { digest: digest.clone(), source })
    }
}

fn name(digest: &str) -> Result<String, ImageError> {
    layer::name(digest).ok_or_else(|| ImageError::Fetch(format!("invalid layer digest '{digest}'")))
}

fn open(blob: Option<&Blob>) -> io::Result<impl Read + use<>> {
    blob.ok_or_else(|| io::Error::other("the layer was removed during the pull"))?.open()
}

impl PulledImage {
    /// Pairs the blobs with the config's uncompressed digests.
    pub(super) fn new(config: Config, layers: Vec<Option<Blob>>) -> Result<Self, ImageError> {
        if config.layers.len() != layers.len() {
            return Err(ImageError::Fetch("the image's layers do not match its config".to_owned()));
        }
        let digests = config.layers.into_iter().map(Digest::Content);
        Ok(Self {
            runtime: config.runtime,
            layers: digests.zip(layers).collect(),
            manifest_digest: None,
        })
    }

    /// Creates an image whose blobs are all present.
    pub(super) fn complete(config: &[u8], layers: Vec<Blob>) -> Result<Self, ImageError> {
        Self::new(config::parse(config)?, layers.into_iter().map(Some).collect())
    }
}
