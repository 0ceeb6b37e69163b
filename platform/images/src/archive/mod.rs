//! Reads saved images: the archives of `docker save`, and OCI layouts as directories or archives.

mod platform;

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;

pub use self::platform::{Platform, architecture};

/// The deepest nesting of image indexes.
pub const INDEX_DEPTH: usize = 8;
/// The maximum size of a config, a manifest or an index.
pub const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// The maximum size of all headers and long names of an archive, which its index keeps in memory.
const HEADERS_BYTES_MAX: usize = 32 << 20;
const NAME_ANNOTATION: &str = "org.opencontainers.image.ref.name";
const FULL_NAME_ANNOTATION: &str = "io.containerd.image.name";

/// A byte range of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blob {
    pub file: PathBuf,
    pub offset: u64,
    pub size: u64,
}

/// An archive or a directory with images.
#[derive(Debug)]
pub struct Saved {
    path: PathBuf,
    /// The files of an archive.
    members: Option<HashMap<String, Blob>>,
}

/// One saved image.
#[derive(Debug)]
pub struct Parts {
    pub config: Vec<u8>,
    /// Possibly compressed, lowest first.
    pub layers: Vec<Blob>,
}

/// An image in the `manifest.json` of `docker save`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DockerImage {
    config: String,
    layers: Vec<String>,
    repo_tags: Option<Vec<String>>,
}

/// An OCI content descriptor.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    pub digest: String,
    #[serde(default)]
    annotations: HashMap<String, String>,
    platform: Option<Platform>,
}

/// An image manifest or a multi-platform index.
#[derive(Debug, Deserialize)]
pub struct Manifest {
    #[serde(default)]
    pub manifests: Vec<Descriptor>,
    pub config: Option<Descriptor>,
    #[serde(default)]
    pub layers: Vec<Descriptor>,
}

impl Blob {
    /// Returns a reader of the range.
    pub fn open(&self) -> io::Result<impl Read + use<>> {
        let mut file = File::open(&self.file)?;
        file.seek(io::SeekFrom::Start(self.offset))?;
        Ok(file.take(self.size))
    }
}

impl DockerImage {
    /// Returns its names.
    pub fn tags(&self) -> &[String] {
        self.repo_tags.as_deref().unwrap_or_default()
    }
}

impl Descriptor {
    /// Returns the name of an entry in a layout's index, which is often only a tag.
    pub fn name(&self) -> Option<&str> {
        self.annotations.get(NAME_ANNOTATION).map(String::as_str)
    }

    /// Returns the name of an entry with its repository, if the layout has that.
    pub(crate) fn full_name(&self) -> Option<&str> {
        let own = self.annotations.get(FULL_NAME_ANNOTATION).map(String::as_str);
        own.or(self.name().filter(|it| it.contains([':', '/'])))
    }
}

impl Manifest {
    /// Selects the manifest for this host's platform.
    pub fn for_this_host(&self) -> io::Result<&Descriptor> {
        let ranked = self
            .manifests
            .iter()
            .filter_map(|it| Some((platform::rank(it.platform.as_ref())?, it)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, it)| it).ok_or_else(|| {
            io::Error::other(format!("the image has no manifest for linux/{}", architecture()))
        })
    }
}

impl Saved {
    /// Opens a directory, or indexes an uncompressed archive.
    pub fn open(path: &Path) -> io::Result<Self> {
        let members =
            if path.is_dir() { None } else { Some(index(path).map_err(unreadable(path))?) };
        Ok(Self { path: path.to_owned(), members })
    }

    /// Returns whether it has a file.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.blob(name).is_ok()
    }

    /// Lists the images of `docker save`.
    pub fn docker_images(&self) -> io::Result<Vec<DockerImage>> {
        self.parse("manifest.json")
    }

    /// Reads one of [`Self::docker_images`].
    pub fn docker_parts(&self, image: &DockerImage) -> io::Result<Parts> {
        let layers = image.layers.iter().map(|it| self.blob(it)).collect::<io::Result<_>>()?;
        Ok(Parts { config: self.read(&image.config)?, layers })
    }

    /// Lists the images of an OCI layout.
    pub fn layout_images(&self) -> io::Result<Vec<Descriptor>> {
        Ok(self.parse::<Manifest>("index.json")?.manifests)
    }

    /// Reads one of [`Self::layout_images`]. Of several platforms, it takes this host's.
    pub fn layout_parts(&self, image: &Descriptor) -> io::Result<Parts> {
        let path = |it: &Descriptor| match it.digest.split_once(':') {
            Some((kind, digits)) if !digits.contains(['/', '.']) && !kind.contains(['/', '.']) => {
                Ok(format!("blobs/{kind}/{digits}"))
            }
            _ => Err(io::Error::other(format!("invalid digest '{}'", it.digest))),
        };
        let mut manifest: Manifest = self.parse(&path(image)?)?;
        for _ in 0..INDEX_DEPTH {
            if !manifest.manifests.is_empty() {
                manifest = self.parse(&path(manifest.for_this_host()?)?)?;
            }
        }
        let config =
            manifest.config.as_ref().ok_or_else(|| io::Error::other("the image has no config"))?;
        let layers =
            manifest.layers.iter().map(|it| self.blob(&path(it)?)).collect::<io::Result<_>>()?;
        Ok(Parts { config: self.read(&path(config)?)?, layers })
    }

    fn blob(&self, name: &str) -> io::Result<Blob> {
        let name = normalize(Path::new(name));
        let Some(members) = &self.members else {
            let file = self.path.join(name);
            let size = fs::metadata(&file).map_err(unreadable(&file))?.len();
            return Ok(Blob { file, offset: 0, size });
        };
        let absent = || io::Error::other(format!("cannot find {name} in {}", self.path.display()));
        members.get(&name).cloned().ok_or_else(absent)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let (blob, mut content) = (self.blob(name)?, Vec::new());
        if blob.size > DOCUMENT_BYTES_MAX {
            return Err(io::Error::other(format!(
                "{name} exceeds {} MiB",
                DOCUMENT_BYTES_MAX >> 20
            )));
        }
        let read = blob.open().and_then(|mut it| it.read_to_end(&mut content));
        read.map_err(unreadable(&blob.file)).map(|_| content)
    }

    fn parse<T: DeserializeOwned>(&self, name: &str) -> io::Result<T> {
        serde_json::from_slice(&self.read(name)?).map_err(|error| {
            io::Error::other(format!("invalid image manifest or config: {name}: {error}"))
        })
    }
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
}

/// An archive that fails once too much of it is read. Seeking past contents is free.
struct HeaderReader {
    file: File,
    bytes: usize,
}

impl Read for HeaderReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.bytes += count;
        if self.bytes > HEADERS_BYTES_MAX {
            let limit = HEADERS_BYTES_MAX >> 20;
            return Err(io::Error::other(format!("its tar headers exceed {limit} MiB")));
        }
        Ok(count)
    }
}

impl Seek for HeaderReader {
    fn seek(&mut self, position: io::SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

/// Indexes the files of an archive. Links, which old archives use for repeated layers, resolve to their targets.
fn index(archive: &Path) -> io::Result<HashMap<String, Blob>> {
    let mut found: HashMap<String, Blob> = HashMap::new();
    let mut links = Vec::new();
    let headers = HeaderReader { file: File::open(archive)?, bytes: 0 };
    for entry in tar::Archive::new(headers).entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(target) = entry.link_name()? {
            // The target of a hard link starts at the archive's root.
            let parent = path.parent().filter(|_| !entry.header().entry_type().is_hard_link());
            let target = parent.unwrap_or(Path::new("")).join(target);
            links.push((normalize(&path), normalize(&target)));
            continue;
        }
        let blob = Blob {
            file: archive.to_owned(),
            offset: entry.raw_file_position(),
            size: entry.size(),
        };
        found.insert(normalize(&path), blob);
    }
    for (name, target) in links {
        if let Some(blob) = found.get(&target).cloned() {
            found.insert(name, blob);
        }
    }
    Ok(found)
}

/// Returns a relative path without `.` and `..`.
fn normalize(path: &Path) -> String {
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(parts.pop()),
            Component::Normal(part) => parts.push(part.to_string_lossy()),
            _ => {}
        }
    }
    parts.join("/")
}
