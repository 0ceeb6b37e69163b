//! The image store: pulls images and prepares their layers for mounting.
//!
//! | in `<work_dir>/images` | content |
//! |---|---|
//! | `layers/<digest>` | an extracted layer or a flattened image |
//! | `names/<name>` | an [`Image`]: the layers that the reference resolved to when it was pulled |
//! | `loaded/<name>` | a hard link to an archive from `mesolith agent load-images` |
//! | `pushed/<namespace>/<digest>` | a compressed config or layer that this agent keeps for the cluster |
//! | `partial/` | pulls in progress |

pub mod backend;
mod config;
mod extractor;
pub(crate) mod flat;
mod implied;
mod inspect;
pub(crate) mod layer;
pub mod load;
mod local;
mod prune;
mod pull;
pub mod pushed;
mod registry;
mod schema1;
mod store;
#[cfg(test)]
mod tests;
mod xattrs;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::SystemTime;

use agent_config::images::ImageFlags;
use agent_model::layout::IMAGES;
use agent_shim::container::image_root::{Backend, ImageRoot};
use agent_sys::impersonate::Credentials;
use agent_sys::keyed_queues::Queues;
use agent_sys::passwd;
use agent_sys::remove::remove;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use uuid::Uuid;

pub(crate) use self::config::Runtime;
use crate::download::client::HttpClient;
use crate::download::pause::Pauses;

/// Subdirectory for pulls in progress.
const PARTIAL: &str = "partial";
/// Name prefix of directories that are being removed.
const OLD: &str = "old-";
/// Maximum number of concurrent extractions.
const CONCURRENT_EXTRACTIONS: u32 = 4;

/// Why an image is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("invalid image name '{0}'")]
    Name(String),
    #[error("{0}")]
    Fetch(String),
    /// The registry denied access. Credentials might help.
    #[error("{0}")]
    Closed(String),
    #[error("{doing}")]
    Io { doing: String, source: io::Error },
    #[error("cannot extract layer {digest}")]
    Layer { digest: String, source: io::Error },
    #[error("invalid image manifest or config")]
    Json(#[from] serde_json::Error),
    #[error("invalid registry credentials: {0}")]
    Logins(String),
}

/// Returns the directory of the layer store.
pub(crate) fn layers(work_dir: &Path) -> PathBuf {
    work_dir.join(IMAGES).join("layers")
}

/// A provisioned image.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Image {
    /// Directory names of its layers, lowest first.
    pub layers: Vec<String>,
    /// Whether it is a single flattened layer without whiteouts.
    #[serde(default)]
    is_flat: bool,
    pub runtime: Runtime,
    /// The digest that its name resolved to, if it came from a registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) manifest_digest: Option<String>,
}

/// A container's request for an image.
#[derive(Debug, Clone, Copy)]
pub struct ImageRequest<'a> {
    pub name: &'a str,
    /// Whether a cached image may be used.
    pub may_be_cached: bool,
    /// Registry credentials in Docker's config format. They take precedence over the agent's. Only requests with the same
    /// credentials or owner find the image and its layers in the store.
    pub logins: Option<&'a [u8]>,
    /// Whether a DOCKER container requests it.
    pub is_for_docker: bool,
    /// The owner of `logins`. Its requests also find what its earlier logins have pulled.
    pub owner: Option<&'a str>,
}

/// A temporary directory that is removed when dropped.
#[derive(Debug)]
pub struct StagingDirectory {
    pub directory: PathBuf,
}

impl Drop for StagingDirectory {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.directory) {
            tracing::warn!(%error, "cannot remove stale image files");
        }
    }
}

/// Moves aside the unfinished pulls of a killed agent, and removes them in the background, as they may be large.
fn discard_unfinished_pulls(directory: &Path) -> io::Result<()> {
    let old = directory.join(format!("{OLD}{}", Uuid::new_v4()));
    match fs::rename(directory.join(PARTIAL), old) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let entries = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let is_old = |path: &PathBuf| {
        path.file_name().is_some_and(|it| it.as_bytes().starts_with(OLD.as_bytes()))
    };
    let old: Vec<_> = entries.filter(is_old).collect();
    // If no thread can be started, the next agent start removes them.
    let _ = thread::Builder::new().spawn(move || {
        for directory in old {
            drop(StagingDirectory { directory });
        }
    });
    Ok(())
}

/// An agent's image store.
#[derive(Debug, Clone)]
pub struct Images {
    directory: PathBuf,
    flags: ImageFlags,
    web: HttpClient,
    /// Registries that are tried before Docker Hub.
    mirrors: Vec<String>,
    node: Option<images::Node>,
    /// Serializes pulls per image name, so that a slow registry does not block other images.
    fetching: Arc<Queues<String>>,
    /// The waits that registries have asked for, by repository and login.
    pauses: Arc<Pauses>,
    unpacking: Arc<Semaphore>,
    copying: Arc<Semaphore>,
    /// The layers in use, by container id.
    used: Arc<std::sync::Mutex<BTreeMap<String, Vec<String>>>>,
}

impl Images {
    /// Opens the store. Only root may enter it, because images may contain setuid programs.
    pub fn new(work_dir: &Path, flags: ImageFlags, web: HttpClient) -> io::Result<Self> {
        let directory = work_dir.join(IMAGES);
        fs::create_dir_all(&directory)?;
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        discard_unfinished_pulls(&directory)?;
        let fetching = Arc::new(Queues::new(1));
        let unpacking = Arc::new(Semaphore::new(CONCURRENT_EXTRACTIONS as usize));
        let copying = Arc::new(Semaphore::new(flat::COPIES));
        Ok(Self {
            directory,
            flags,
            web,
            fetching,
            pauses: Arc::default(),
            unpacking,
            copying,
            used: Arc::default(),
            mirrors: Vec::new(),
            node: None,
        })
    }

    /// Sets the registries that are tried before Docker Hub.
    #[must_use]
    pub fn with_mirrors(self, mirrors: Vec<String>) -> Self {
        Self { mirrors, ..self }
    }

    /// Returns a unique staging directory.
    pub(crate) fn partial(&self) -> StagingDirectory {
        StagingDirectory {
            directory: self.directory.join(PARTIAL).join(Uuid::new_v4().to_string()),
        }
    }

    pub(crate) fn work_dir(&self) -> &Path {
        self.directory.parent().unwrap_or(&self.directory)
    }

    pub(crate) fn layers(&self) -> PathBuf {
        self.directory.join("layers")
    }

    /// Resolves the image's `USER`, if it has one.
    pub fn user(&self, image: &Image) -> Result<Option<Credentials>, ImageError> {
        if image.runtime.user.is_empty() {
            return Ok(None);
        }
        let partial = self.partial();
        let (store, layers) = (self.layers(), image.layers.clone());
        let (changes, backend) = (partial.directory.clone(), self.flags.backend());
        let files = ImageRoot { store, layers, changes, backend };
        let found = files.inspect(|root| passwd::look_up(&image.runtime.user, root));
        found.and_then(|found| found).map(Some).map_err(ImageError::Fetch)
    }

    /// Returns a cached image if all its layers exist, and marks them as used by the container.
    fn cached(&self, name_file: &Path, container_id: &str) -> Option<Image> {
        // The lock excludes pruning.
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let file = fs::File::open(name_file).ok()?;
        let image: Image = serde_json::from_reader(io::BufReader::new(&file)).ok()?;
        // The least recently used image is the first to be removed.
        let _ = file.set_modified(SystemTime::now());
        let layers = self.layers();
        let is_complete = image.layers.iter().all(|layer| layers.join(layer).exists());
        (is_complete && (image.is_flat || !self.is_flat())).then(|| {
            used.entry(container_id.to_owned()).or_default().extend(image.layers.clone());
            image
        })
    }

    fn is_flat(&self) -> bool {
        self.flags.backend() != Backend::Overlay
    }
}

fn failed(doing: &str, path: &Path) -> impl FnOnce(io::Error) -> ImageError {
    let doing = format!("cannot {doing} {}", path.display());
    |source| ImageError::Io { doing, source }
}
