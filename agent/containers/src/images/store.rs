//! Extracts a pulled image into the layer store.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

use agent_sys::remove::remove;
use nix::unistd::syncfs;
use tokio_util::sync::CancellationToken;

use super::config::{self, Config};
use super::{Image, ImageError, Images, Runtime, failed, flat, layer};

/// An image before its layers are unpacked.
#[derive(Debug)]
pub(super) struct PulledImage {
    pub(super) runtime: Runtime,
    /// The lowest first, each with what it must be. What is here already need not have come.
    pub(super) layers: Vec<(Digest, Option<Blob>)>,
    pub(super) manifest_digest: Option<String>,
}

/// What tells a layer apart from others.
#[derive(Debug)]
pub(super) enum Digest {
    Content(String),
    /// That of its archive, which may be compressed: more is not known of old images.
    Archive(String),
}

/// A part of an image as it came: a whole file, or a piece of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Blob {
    pub(super) file: PathBuf,
    pub(super) offset: u64,
    pub(super) size: u64,
}

/// A layer that is to be unpacked.
struct Layer<'a> {
    name: String,
    /// Of its content.
    digest: String,
    blob: Option<&'a Blob>,
}

impl Images {
    /// Unpacks what is not here yet, for a container. All of it stays, or nothing: the layers of an image that has no room would
    /// take it from others.
    pub(super) fn keep(
        &self,
        fetched: &PulledImage,
        container_id: &str,
        (known, partial): (&Path, &Path),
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
            let whole = names.first().filter(|_| is_flat);
            self.unpack(&layers, whole.map(String::as_str), partial, cancelled)?;
        }
        let covers_all = |name: &String| {
            let store = if self.has(name) { &self.layers() } else { partial };
            layer::covers_all(&store.join(name))
        };
        let lowest = names.iter().rposition(covers_all).unwrap_or(0);
        names.drain(..lowest);
        for name in names.iter().filter(|name| !self.has(name)) {
            let place = self.layers().join(name);
            // Another image may have brought it meanwhile.
            fs::rename(partial.join(name), &place)
                .or_else(|error| if self.has(name) { Ok(()) } else { Err(error) })
                .map_err(failed("keep", &place))?;
        }
        let image = Image {
            layers: names,
            is_flat,
            runtime: fetched.runtime.clone(),
            manifest_digest: fetched.manifest_digest.clone(),
        };
        let draft = partial.join("name");
        fs::write(&draft, serde_json::to_vec(&image)?)
            .and_then(|()| fs::rename(&draft, known))
            .map_err(failed("write", known))?;
        let _ = remove(partial);
        Ok(image)
    }

    /// Which of the layers that have these digests have to be fetched for a container. The others stay for it.
    pub(super) fn missing(
        &self,
        digests: &[String],
        container_id: &str,
    ) -> Result<Vec<bool>, ImageError> {
        let names = digests.iter().map(|digest| name(digest)).collect::<Result<_, _>>()?;
        let held = self.hold(container_id, names);
        // One that is flat stands for all.
        Ok(held.iter().map(|name| !self.has(name)).cycle().take(digests.len()).collect())
    }

    /// The directories that an image with these layers is made of. Who removes images leaves them from here on.
    fn hold(&self, container_id: &str, layers: Vec<String>) -> Vec<String> {
        let names = if self.is_flat() { vec![flat::name(&layers)] } else { layers };
        self.use_by(container_id, &names);
        names
    }

    /// Makes a directory of each layer that is missing, or one of this name of the `whole` image.
    fn unpack(
        &self,
        layers: &[Layer<'_>],
        whole: Option<&str>,
        partial: &Path,
        cancelled: &CancellationToken,
    ) -> Result<(), ImageError> {
        for layer in layers.iter().filter(|layer| whole.is_some() || !self.has(&layer.name)) {
            layer.unpack(partial, whole.is_none(), cancelled)?;
        }
        if let Some(whole) = whole {
            let drafts: Vec<_> = layers.iter().map(|layer| partial.join(&layer.name)).collect();
            let place = partial.join(whole);
            flat::join(&drafts, &place).map_err(failed("make", &place))?;
        }
        // What has its name has its content, too, after a power cut.
        let synced = File::open(partial).and_then(|partial| Ok(syncfs(&partial)?));
        synced.map_err(failed("write", partial))
    }

    fn has(&self, layer: &str) -> bool {
        self.layers().join(layer).exists()
    }
}

impl<'a> Layer<'a> {
    fn new(
        known: &Digest,
        blob: Option<&'a Blob>,
        cancelled: &CancellationToken,
    ) -> Result<Self, ImageError> {
        let digest = match known {
            Digest::Content(digest) => digest.clone(),
            Digest::Archive(digest) => open(blob)
                .and_then(|archive| layer::digest_of(archive, digest, cancelled))
                .map_err(|source| ImageError::Layer { digest: digest.clone(), source })?,
        };
        Ok(Self { name: name(&digest)?, digest, blob })
    }

    /// Unpacks it, unless it came before in the same image.
    fn unpack(
        &self,
        partial: &Path,
        is_stacked: bool,
        cancelled: &CancellationToken,
    ) -> Result<(), ImageError> {
        let (digest, place) = (&self.digest, partial.join(&self.name));
        if place.exists() {
            return Ok(());
        }
        open(self.blob)
            .and_then(|archive| layer::unpack(archive, digest, &place, is_stacked, cancelled))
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
    /// An image that knows its layers by their content.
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

    /// The same with all of its parts.
    pub(super) fn whole(config: &[u8], layers: Vec<Blob>) -> Result<Self, ImageError> {
        Self::new(config::parse(config)?, layers.into_iter().map(Some).collect())
    }
}

impl Blob {
    pub(super) fn open(&self) -> io::Result<impl Read + use<>> {
        let mut file = File::open(&self.file)?;
        file.seek(io::SeekFrom::Start(self.offset))?;
        Ok(file.take(self.size))
    }

    /// The whole of a small one.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        self.open()?.read_to_end(&mut content)?;
        Ok(content)
    }
}
