//! Pulls images from a registry: first the manifest, then the missing layers in parallel.

mod auth;
mod endpoint;
mod session;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use images::archive::{Blob, INDEX_DEPTH, Manifest};
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;

pub(super) use self::endpoint::{DOCKER_HUB, is_docker_hub};
pub(super) use self::session::Session;
use super::extractor::Extractor;
use super::store::{Digest, PulledImage};
use super::{ImageError, config, schema1};
use crate::download::digest_text;

/// The number of layers that one pull downloads concurrently.
const PARALLEL_LAYERS: usize = 6;

/// Pulls a tag or digest. `select` identifies the layers, given their content digests, and returns
/// which to download.
pub(super) async fn fetch(
    session: &Session,
    version: &str,
    extractor: &Extractor,
    select: impl FnOnce(&[String]) -> Result<Vec<(Digest, bool)>, ImageError>,
) -> Result<PulledImage, ImageError> {
    let mut text = document(session, "manifests", version).await?;
    let manifest_digest = Some(digest_text(&digest(&SHA256, &text)));
    let mut manifest: Manifest = serde_json::from_slice(&text)?;
    for _ in 0..INDEX_DEPTH {
        if !manifest.manifests.is_empty() {
            let chosen =
                manifest.for_this_host().map_err(|error| ImageError::Fetch(error.to_string()))?;
            text = document(session, "manifests", &chosen.digest).await?;
            manifest = serde_json::from_slice(&text)?;
        }
    }
    let Some(descriptor) = manifest.config else {
        let old: schema1::Description = serde_json::from_slice(&text)
            .map_err(|_| ImageError::Fetch("the manifest describes no image".to_owned()))?;
        let digests = old.layers();
        let blobs = layers(session, &digests, &[], extractor).await?;
        let layers = digests.into_iter().map(Digest::Archive).zip(blobs).collect();
        // Registries do not address a signed manifest by the digest of its text.
        return Ok(PulledImage { runtime: old.runtime()?, layers, manifest_digest: None });
    };
    let config = config::parse(&document(session, "blobs", &descriptor.digest).await?)?;
    let digests: Vec<_> = manifest.layers.into_iter().map(|layer| layer.digest).collect();
    let selected = select(&config.layers)?;
    let mut image =
        PulledImage::new(config, layers(session, &digests, &selected, extractor).await?)?;
    for ((digest, _), (identity, _)) in image.layers.iter_mut().zip(selected) {
        *digest = identity;
    }
    Ok(PulledImage { manifest_digest, ..image })
}

/// Downloads a manifest or config, and verifies it if `version` is a digest.
async fn document(session: &Session, kind: &str, version: &str) -> Result<Vec<u8>, ImageError> {
    let text = session.read(kind, version).await?;
    let found = digest_text(&digest(&SHA256, &text));
    if !version.starts_with("sha256:") || found == version {
        return Ok(text);
    }
    let signed = schema1::signed(&text).filter(|it| digest_text(&digest(&SHA256, it)) == version);
    signed.ok_or_else(|| {
        ImageError::Fetch(format!("digest mismatch: the registry returned {found} for {version}"))
    })
}

/// Downloads each distinct layer that is not known to be present, and extracts those that are `selected`.
/// Extraction verifies the content.
async fn layers(
    session: &Session,
    digests: &[String],
    selected: &[(Digest, bool)],
    extractor: &Extractor,
) -> Result<Vec<Option<Blob>>, ImageError> {
    let slots = &Semaphore::new(PARALLEL_LAYERS);
    let (mut downloads, mut seen) = (Vec::new(), BTreeSet::new());
    for (number, digest) in digests.iter().enumerate() {
        let selected = selected.get(number);
        if selected.is_none_or(|(_, is_missing)| *is_missing) && seen.insert(digest) {
            downloads.push(async move {
                let slot = slots.acquire().await;
                let file = extractor.directory().join(format!("{number}.blob"));
                let size = session.download(digest, &file).await?;
                drop(slot);
                let blob = Blob { file, offset: 0, size };
                if let Some((identity, _)) = selected {
                    extractor.extract(identity, &blob).await?;
                }
                Ok::<_, ImageError>((digest.clone(), blob))
            });
        }
    }
    let blobs = BTreeMap::from_iter(try_join_all(downloads).await?);
    Ok(digests.iter().map(|digest| blobs.get(digest).cloned()).collect())
}
