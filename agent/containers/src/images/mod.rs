//! The image store: pulls images and prepares their layers for mounting.
//!
//! | in `<work_dir>/images` | content |
//! |---|---|
//! | `layers/<digest>` | an extracted layer or a flattened image |
//! | `names/<name>` | an [`Image`]: the layers that the reference resolved to when it was pulled |
//! | `partial/` | pulls in progress |

pub mod backend;
mod config;
mod flat;
mod inspect;
mod layer;
mod local;
mod pax;
mod platform;
mod prune;
mod registry;
mod schema1;
mod store;
mod xattrs;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::thread;

use agent_config::image_reference::Reference;
use agent_config::images::{DockerConfig, ImageFlags};
use agent_config::registry_auth::Logins;
use agent_model::layout::IMAGES;
use agent_shim::container::image_root::{Backend, ImageRoot};
use agent_sys::impersonate::Credentials;
use agent_sys::keyed_queues::Queues;
use agent_sys::passwd;
use agent_sys::remove::remove;
use protocol::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub(crate) use self::config::Runtime;
use crate::download::client::HttpClient;

/// Directory of what is not whole, in there.
const PARTIAL: &str = "partial";
/// How the names of directories begin that are to be removed.
const OLD: &str = "old-";
/// Images that are unpacked at the same time.
const UNPACKED_AT_ONCE: u32 = 4;

/// Why there is no such image.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("invalid image name '{0}'")]
    Name(String),
    #[error("{0}")]
    Fetch(String),
    /// A login might help.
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

/// Where an agent keeps the layers of its images.
pub(crate) fn layers(work_dir: &Path) -> PathBuf {
    work_dir.join(IMAGES).join("layers")
}

/// An image that a container can be made from.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Image {
    /// Names of its layers in `layers`, the lowest first.
    pub layers: Vec<String>,
    /// Whether this is one that holds all files of the image, and hides nothing.
    #[serde(default)]
    is_flat: bool,
    pub runtime: Runtime,
    /// The digest that its name resolved to, if it came from a registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    manifest_digest: Option<String>,
}

/// An image as a container asks for it.
#[derive(Debug, Clone, Copy)]
pub struct ImageRequest<'a> {
    pub name: &'a str,
    /// Whether one that was fetched before will do.
    pub may_be_old: bool,
    /// Logins for registries, in Docker's format, which go before the agent's own.
    pub logins: Option<&'a [u8]>,
}

impl<'a> ImageRequest<'a> {
    /// Nothing if the image is none of Docker's.
    pub fn of(image: &'a v1::Image) -> Option<Self> {
        let docker = image.docker.as_ref()?;
        let logins = docker.config.as_ref().and_then(|config| config.value.as_ref());
        let logins = logins.map(|value| &value.data[..]);
        Some(Self { name: &docker.name, may_be_old: image.cached(), logins })
    }
}

/// What is being fetched or removed. Whatever comes of it, nothing stays there.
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

/// Begins without what an agent that was killed has not finished. It may be much, and is removed in the background.
fn set_aside(directory: &Path) -> io::Result<()> {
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
    // Without a thread for it the next agent removes it.
    let _ = thread::Builder::new().spawn(move || {
        for directory in old {
            drop(StagingDirectory { directory });
        }
    });
    Ok(())
}

/// The images of one agent.
#[derive(Debug, Clone)]
pub struct Images {
    directory: PathBuf,
    flags: ImageFlags,
    web: HttpClient,
    /// Each image is fetched once, by its name. A slow registry holds up no others.
    fetching: Arc<Queues<String>>,
    unpacking: Arc<Semaphore>,
    copying: Arc<Semaphore>,
    /// The layers that each container is made of.
    used: Arc<std::sync::Mutex<BTreeMap<String, Vec<String>>>>,
}

impl Images {
    /// Images may hold programs that give root's rights to whoever reaches them: their directory is closed to others.
    pub fn new(work_dir: &Path, flags: ImageFlags, web: HttpClient) -> io::Result<Self> {
        let directory = work_dir.join(IMAGES);
        fs::create_dir_all(&directory)?;
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        set_aside(&directory)?;
        let fetching = Arc::new(Queues::new(1));
        let unpacking = Arc::new(Semaphore::new(UNPACKED_AT_ONCE as usize));
        let copying = Arc::new(Semaphore::new(flat::COPIES));
        Ok(Self { directory, flags, web, fetching, unpacking, copying, used: Arc::default() })
    }

    /// A place of one's own for what is not whole.
    pub(crate) fn partial(&self) -> StagingDirectory {
        StagingDirectory {
            directory: self.directory.join(PARTIAL).join(Uuid::new_v4().to_string()),
        }
    }

    pub(crate) fn layers(&self) -> PathBuf {
        self.directory.join("layers")
    }

    /// The image that a container wants: the one that was fetched before, if that will do.
    pub async fn get(
        &self,
        wanted: ImageRequest<'_>,
        container_id: &str,
    ) -> Result<Image, ImageError> {
        let ImageRequest { name, may_be_old, logins } = wanted;
        let reference = Reference::parse(name).ok_or_else(|| ImageError::Name(name.to_owned()))?;
        let known = self.directory.join("names").join(reference.file_name());
        if may_be_old && let Some(image) = self.known(&known, container_id) {
            return Ok(image);
        }
        let turn = self.fetching.wait(reference.file_name()).await;
        if may_be_old && let Some(image) = self.known(&known, container_id) {
            return Ok(image);
        }
        let partial = self.partial();
        for directory in [&partial.directory, &self.layers(), &self.directory.join("names")] {
            fs::create_dir_all(directory).map_err(failed("make", directory))?;
        }
        let registry = &self.flags.docker_registry;
        let fetched = if registry.starts_with('/') {
            local::find(Path::new(registry), &reference)?
        } else {
            let logins = self.logins(logins)?;
            let session =
                Box::pin(registry::Session::open(&self.flags, &reference, logins, &self.web))
                    .await?;
            let stored = fs::read(&known)
                .ok()
                .and_then(|it| serde_json::from_slice::<Image>(&it).ok()?.manifest_digest);
            if let Some(digest) = stored
                && Box::pin(session.resolves_to(&reference.version, &digest)).await
                && let Some(image) = self.known(&known, container_id)
            {
                return Ok(image);
            }
            let missing = |digests: &[String]| self.missing(digests, container_id);
            Box::pin(registry::fetch(&session, &reference.version, &partial.directory, missing))
                .await?
        };
        let unpacking = Arc::clone(&self.unpacking).acquire_owned().await;
        let (this, cancelled) = (self.clone(), CancellationToken::new());
        let _awaited = cancelled.clone().drop_guard();
        let container_id = container_id.to_owned();
        let kept = tokio::task::spawn_blocking(move || {
            let _held = (turn, unpacking);
            this.keep(&fetched, &container_id, (&known, &partial.directory), &cancelled)
        });
        kept.await.map_err(|error| ImageError::Fetch(error.to_string()))?
    }

    /// Those that came with the image's name, and for other registries the agent's own.
    fn logins(&self, given: Option<&[u8]>) -> Result<Logins, ImageError> {
        let parse = |text: &[u8]| Logins::parse(text).map_err(ImageError::Logins);
        let own = match &self.flags.docker_config {
            Some(DockerConfig::File(file)) => {
                parse(&fs::read(file).map_err(failed("read", file))?)?
            }
            Some(DockerConfig::Text(logins)) => logins.clone(),
            None => Logins::default(),
        };
        Ok(own.with(given.map(parse).transpose()?.unwrap_or_default()))
    }

    /// Who the image wants its programs to run as, if it says so.
    pub fn user(&self, image: &Image) -> Result<Option<Credentials>, ImageError> {
        if image.runtime.user.is_empty() {
            return Ok(None);
        }
        let partial = self.partial();
        let (store, layers) = (self.layers(), image.layers.clone());
        let (changes, backend) = (partial.directory.clone(), self.flags.backend());
        let files = ImageRoot { store, layers, changes, backend };
        let found = files.look(|root| passwd::look_up(&image.runtime.user, root));
        found.and_then(|found| found).map(Some).map_err(ImageError::Fetch)
    }

    /// An image that was fetched before, if all of it is still there. It stays while the container does.
    fn known(&self, known: &Path, container_id: &str) -> Option<Image> {
        // Nothing is pruned meanwhile.
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let image: Image = serde_json::from_slice(&fs::read(known).ok()?).ok()?;
        let layers = self.layers();
        let is_whole = image.layers.iter().all(|layer| layers.join(layer).exists());
        (is_whole && (image.is_flat || !self.is_flat())).then(|| {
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

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::time::Duration;

    use super::*;

    /// Those of an agent that looks for them in a directory which is not there.
    pub(super) fn images(work_dir: &Path) -> Images {
        let flags = ImageFlags {
            docker_registry: "/nowhere".to_owned(),
            docker_config: None,
            docker_certs_dir: "/nowhere".into(),
            docker_insecure_registries: Vec::new(),
            image_gc_config: None,
            image_provisioner_backend: None,
        };
        let web = HttpClient::new(None, Duration::from_secs(60)).expect("certificates");
        Images::new(work_dir, flags, web).expect("made")
    }

    #[tokio::test]
    async fn a_registry_that_is_silent_holds_up_no_other() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let mut images = images(work.path());
        images.flags.docker_registry = "registry".to_owned();
        let registry = TcpListener::bind("127.0.0.1:0").expect("a port");
        let silent = format!("{}/image", registry.local_addr().expect("an address"));
        let get =
            |name| images.get(ImageRequest { name, may_be_old: true, logins: None }, "container");
        tokio::select! {
            biased;
            image = get(&silent) => panic!("{image:?}"),
            image = get("127.0.0.1:1/image") => {
                let why = image.expect_err("nobody is there").to_string();
                assert!(why.contains("cannot connect to the registry"), "{why}");
            }
        }
    }
}
