//! Gets a pushed image from the agents that the leader names.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use agent_model::layout::IMAGES;
use futures::future::try_join_all;
use images::api::Location;
use images::archive::{Blob, DOCUMENT_BYTES_MAX};
use images::{Key, Node};
use protocol::tls::Tls;
use task_launch::Reference;
use task_secrets::{Content, Store};
use tokio::sync::Semaphore;

use super::extractor::Extractor;
use super::store::{Digest, PulledImage};
use super::{ImageError, Images, PARTIAL, config, failed, flat};

/// Begins the directory names of the layers of pushed images.
pub(crate) const LAYER_PREFIX: char = 'p';
/// The number of layers that one pull downloads concurrently.
const PARALLEL_LAYERS: usize = 4;
/// How long a blob may be unavailable. After a failover, its agents must first register with the new leader.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the store of the blobs that the leader has placed on the agent with this work directory.
pub fn node(work_dir: &Path, tls: Option<Tls>) -> Node {
    let images = work_dir.join(IMAGES);
    Node::new(images.join("pushed"), images.join(PARTIAL), tls)
}

/// Returns whether an image name refers to a pushed image.
pub(crate) fn is_pushed(name: &str) -> bool {
    name.split_once('/').is_some_and(|(registry, _)| registry == images::REGISTRY)
}

/// The task for which the leader locates an image.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requester<'a> {
    pub(crate) leader: &'a Store,
    pub(crate) framework_id: &'a str,
    pub(crate) task_id: &'a str,
}

impl Requester<'_> {
    /// Fails unless the task's definition names the image.
    pub(super) async fn locate(self, name: &str) -> Result<Location, ImageError> {
        let reference = Reference::Image(name);
        match self.leader.fetch((self.framework_id, self.task_id), reference).await {
            Ok(Content::File(file)) => Ok(serde_json::from_slice(&file.bytes)?),
            Ok(Content::Directory(_) | Content::Tree(..)) => {
                Err(ImageError::Fetch("the leader's response is invalid".into()))
            }
            Err(error) => Err(ImageError::Fetch(error.to_string())),
        }
    }
}

/// An image that the leader has located.
#[derive(Debug)]
pub(super) struct Located<'a> {
    pub(super) requester: Requester<'a>,
    /// With its id.
    pub(super) name: String,
    pub(super) location: Location,
}

impl Images {
    /// Sets the store through which pushed images are fetched.
    #[must_use]
    pub fn with_node(self, node: Node) -> Self {
        Self { node: Some(node), ..self }
    }

    /// Downloads the config, and downloads and extracts the missing layers.
    pub(super) async fn fetch_pushed(
        &self,
        image: &Located<'_>,
        container_id: &str,
        extractor: &Extractor,
    ) -> Result<PulledImage, ImageError> {
        let partial = extractor.directory();
        let Location { namespace, id, .. } = &image.location;
        let (blob, mut text) =
            (self.fetch_blob(image, id, &partial.join("config")).await?, Vec::new());
        let read = blob.open().and_then(images::decompress);
        read.and_then(|it| it.take(DOCUMENT_BYTES_MAX).read_to_end(&mut text))
            .map_err(failed("read", &blob.file))?;
        let config = config::parse(&text)?;
        // No digest gives such a name, so no image from elsewhere can claim to have the layer.
        let name = |digest: &String| {
            format!("{LAYER_PREFIX}{:.31}", flat::name(&[namespace.clone(), digest.clone()]))
        };
        let identify = |it: &String| Digest::Private { name: name(it), digest: it.clone() };
        let missing = self.missing_names(config.layers.iter().map(name).collect(), container_id);
        let wanted = config
            .layers
            .iter()
            .zip(missing)
            .enumerate()
            .filter(|(_, (_, is_missing))| *is_missing);
        let wanted: BTreeMap<String, usize> =
            wanted.map(|(number, (digest, _))| (digest.clone(), number)).collect();
        let (slots, mut downloads) = (&Semaphore::new(PARALLEL_LAYERS), Vec::new());
        for (digest, number) in wanted {
            downloads.push(async move {
                let slot = slots.acquire().await;
                let blob = self
                    .fetch_blob(image, &digest, &partial.join(format!("{number}.blob")))
                    .await?;
                drop(slot);
                extractor.extract(&identify(&digest), &blob).await?;
                Ok::<_, ImageError>((digest, blob))
            });
        }
        let blobs = BTreeMap::from_iter(try_join_all(downloads).await?);
        let layer = |it: &String| (identify(it), blobs.get(it).cloned());
        let layers = config.layers.iter().map(layer).collect();
        Ok(PulledImage { runtime: config.runtime, layers, manifest_digest: Some(id.clone()) })
    }

    async fn fetch_blob(
        &self,
        image: &Located<'_>,
        digest: &str,
        file: &Path,
    ) -> Result<Blob, ImageError> {
        let absent = || ImageError::Fetch(format!("{digest} was not pushed with the image"));
        let key = Key::new(&image.location.namespace, digest).map_err(|_| absent())?;
        let mut sources = image.location.sources.get(digest).ok_or_else(absent)?.clone();
        let (node, mut failed_at) = (self.node.as_ref().ok_or_else(absent)?, None);
        while let Err(error) = Box::pin(node.fetch(&key, &sources, file)).await {
            if let images::Error::Full(cause) = error {
                return Err(failed("write", file)(io::Error::new(
                    io::ErrorKind::StorageFull,
                    cause,
                )));
            } else if failed_at.get_or_insert_with(Instant::now).elapsed() >= SOURCE_TIMEOUT {
                return Err(ImageError::Fetch(format!(
                    "{error}; if its hosts are lost, push the image again"
                )));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
            sources = image
                .requester
                .locate(&image.name)
                .await?
                .sources
                .remove(digest)
                .unwrap_or_default();
        }
        let size = fs::metadata(file).map_err(failed("read", file))?.len();
        Ok(Blob { file: file.to_owned(), offset: 0, size })
    }
}
