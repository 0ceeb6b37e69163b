//! Prepares a saved image for its upload.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use serde::Deserialize;

use crate::api::Push;
use crate::archive::{Blob, Parts, Saved};
use crate::blob::digest_of;
use crate::compression::{decompress, is_compressed};
use crate::spool::Spool;

/// The fastest level of zstd that still halves a typical layer.
const LEVEL: i32 = 1;
const NO_IMAGE: &str = "it is neither the output of `docker save` nor an OCI layout";

/// An image on this host.
#[derive(Debug)]
pub struct Local {
    /// Its id and the digests of its layers.
    pub push: Push,
    /// The name that it was saved with.
    pub name: Option<String>,
    /// The architecture in its config, which may be empty.
    pub architecture: String,
    parts: Parts,
    /// The temporary file that `parts` is in.
    _archive: Option<Spool>,
}

#[derive(Deserialize)]
struct Config {
    rootfs: Layers,
    architecture: Option<String>,
}

#[derive(Deserialize)]
struct Layers {
    diff_ids: Option<Vec<String>>,
}

impl Local {
    /// Opens an OCI layout or a possibly compressed archive. If it has several images, `select` accepts the name of one.
    pub fn open(path: &Path, select: impl Fn(&str) -> bool) -> io::Result<Self> {
        match Saved::open(path) {
            Ok(saved) if path.is_dir() || saved.has("manifest.json") || saved.has("index.json") => {
                Self::choose(&saved, select, None)
            }
            _ => Self::read(File::open(path)?, select),
        }
    }

    /// Like [`Self::open`], for a stream.
    pub fn read(input: impl Read, select: impl Fn(&str) -> bool) -> io::Result<Self> {
        let mut archive = Spool::create()?;
        io::copy(&mut decompress(input)?, &mut archive.file)?;
        Self::of_file(archive, select)
    }

    /// Like [`Self::open`], for an uncompressed temporary file.
    pub(crate) fn of_file(archive: Spool, select: impl Fn(&str) -> bool) -> io::Result<Self> {
        let saved = Saved::open(&archive.path());
        let saved =
            saved.map_err(|_| io::Error::other(format!("{NO_IMAGE}, or it is incomplete")))?;
        Self::choose(&saved, select, Some(archive))
    }

    fn choose(
        saved: &Saved,
        select: impl Fn(&str) -> bool,
        archive: Option<Spool>,
    ) -> io::Result<Self> {
        let (parts, name) = if saved.has("manifest.json") {
            let image = only(saved.docker_images()?, |it| it.tags().to_vec(), &select)?;
            (saved.docker_parts(&image)?, image.tags().first().cloned())
        } else if saved.has("index.json") {
            let names = |it: &crate::archive::Descriptor| {
                it.full_name().into_iter().chain(it.name()).map(Into::into).collect()
            };
            let image = only(saved.layout_images()?, names, &select)?;
            (saved.layout_parts(&image)?, image.full_name().map(Into::into))
        } else {
            return Err(io::Error::other(NO_IMAGE));
        };
        let config: Config = serde_json::from_slice(&parts.config)
            .map_err(|error| io::Error::other(format!("its config is invalid: {error}")))?;
        let layers = config.rootfs.diff_ids.unwrap_or_default();
        if layers.len() != parts.layers.len() {
            return Err(io::Error::other("its layers do not match its config"));
        }
        let push = Push { id: digest_of(&parts.config[..])?.0, layers };
        Ok(Self {
            push,
            name,
            architecture: config.architecture.unwrap_or_default(),
            parts,
            _archive: archive,
        })
    }

    /// Returns a temporary file with the config or the layer that has this digest, compressed.
    pub fn pack(&self, digest: &str) -> io::Result<File> {
        let mut file = tempfile::tempfile()?;
        if digest == self.push.id {
            zstd::stream::copy_encode(&self.parts.config[..], &file, LEVEL)?;
        } else {
            let layer =
                self.push.layers.iter().zip(&self.parts.layers).find(|(it, _)| *it == digest);
            compress(
                layer.ok_or_else(|| io::Error::other("the image has no such layer"))?.1,
                &mut file,
            )?;
        }
        file.rewind().map(|()| file)
    }
}

fn compress(layer: &Blob, file: &mut File) -> io::Result<()> {
    let mut start = Vec::new();
    layer.open()?.take(4).read_to_end(&mut start)?;
    if is_compressed(&start) {
        return io::copy(&mut layer.open()?, file).map(drop);
    }
    zstd::stream::copy_encode(decompress(layer.open()?)?, file, LEVEL)
}

/// Returns the only image, or the only one with a name that `select` accepts.
fn only<T>(
    mut all: Vec<T>,
    names: impl Fn(&T) -> Vec<String>,
    select: impl Fn(&str) -> bool,
) -> io::Result<T> {
    let (count, listed) = (all.len(), all.iter().flat_map(&names).collect::<Vec<_>>().join(", "));
    all.retain(|it| count == 1 || names(it).iter().any(|name| select(name)));
    all.pop().filter(|_| all.is_empty()).ok_or_else(|| {
        io::Error::other(format!(
            "it contains {count} images ({listed}); give the name of one, or save only one"
        ))
    })
}

/// Derives the name on the cluster from a local name such as `docker.io/library/web:1`, which gives `NAMESPACE/web:1`.
pub fn cluster_name(local: &str, namespace: Option<&str>) -> String {
    let name = local.split('@').next().unwrap_or_default();
    let implied = [crate::REGISTRY, "docker.io/library", "docker.io", "localhost"];
    let name =
        implied.iter().find_map(|it| name.strip_prefix(it)?.strip_prefix('/')).unwrap_or(name);
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (repository, tag) = tagged.unwrap_or((name, "latest"));
    let repository = repository.to_ascii_lowercase().replace(':', "-");
    match namespace.filter(|it| repository.split_once('/').is_none_or(|(first, _)| first != *it)) {
        Some(namespace) => format!("{namespace}/{repository}:{tag}"),
        None => format!("{repository}:{tag}"),
    }
}
