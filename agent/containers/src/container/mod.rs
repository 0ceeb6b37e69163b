//! The description of a container during its launch, and launch errors.

pub(crate) mod base_spec;
pub(crate) mod docker;
pub(crate) mod docker_dns;
pub(crate) mod namespaces;
pub mod secrets;
pub mod user;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::container_id;
use agent_model::error_text::error_chain;
use agent_model::launch::{ContainerLaunch, IsolateError, LaunchFailure, ParentExecutor, Process};
use agent_shim::container::image_root::SANDBOX;
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::Credentials;
use protocol::v1;

use crate::fetcher::FetchError;
use crate::images::{Image, ImageError, ImageRequest};
use crate::launcher::LauncherError;
use crate::storage::secret_resolver::{SecretError, SecretResolver};

/// Everything a container is made from.
#[derive(Debug, Clone, Default)]
pub struct Container {
    pub id: String,
    pub sandbox: PathBuf,
    /// Whether a client launched it for itself.
    pub is_standalone: bool,
    /// What it lives in, if it is a task's beside others of a default executor.
    pub parent: Option<ParentExecutor>,
    /// What it lives in, if a client launched it in another one and it has a place of its own there.
    pub host: Option<RunningParent>,
    pub command: v1::CommandInfo,
    pub info: Option<v1::ContainerInfo>,
    /// The image that `info` names, once it is here.
    pub image: Option<Image>,
    /// The same of its volumes.
    pub image_volumes: Vec<ImageVolume>,
    /// Its Docker volumes, with their directories on the host.
    pub docker_volumes: Vec<(v1::Volume, PathBuf)>,
    pub docker: docker::DockerOptions,
    /// Overrides the default location of the sandbox in an image.
    pub sandbox_mount_point: Option<PathBuf>,
    /// Name of the user it is to run as.
    pub user: String,
    /// Who its image wants it to run as, if nobody else says it.
    pub image_user: Option<Credentials>,
    /// Of the executor and its tasks together, or a task's own if it has a parent.
    pub share: Allocation,
    /// What the agent tells the container; the command's own environment comes on top.
    pub environment: Vec<(String, String)>,
    pub max_completion: Option<Duration>,
    /// Grace of a kill that nobody ordered (the machine goes down).
    pub grace: Duration,
}

impl Container {
    /// Whether the limits of what it lives in hold for it, and none of its own.
    pub(crate) fn shares_cgroups(&self) -> bool {
        self.above().is_some() && self.linux().is_none_or(v1::LinuxInfo::share_cgroups)
    }

    /// The networks that it joins by their names, and the container whose they are: its own, or that which it lives
    /// in.
    pub fn networks(&self) -> Option<(&str, Vec<&v1::NetworkInfo>)> {
        let own = (self.id.as_str(), self.info.as_ref());
        let parent = container_id::parent(&self.id).zip(self.parent.as_ref());
        let parent = parent.map(|(id, parent)| (id, parent.info.as_ref()));
        std::iter::once(own).chain(parent).find_map(|(id, info)| {
            let all = info?.network_infos.iter();
            let named: Vec<_> = all.filter(|network| network.name.is_some()).collect();
            (!named.is_empty()).then_some((id, named))
        })
    }

    /// What it asks for, and what its default executor does.
    pub(crate) fn infos(&self) -> impl Iterator<Item = &v1::ContainerInfo> {
        self.info.iter().chain(self.parent.iter().flat_map(|parent| &parent.info))
    }

    /// The sandbox of what it lives in, and the resources of that.
    pub(crate) fn above(&self) -> Option<(&Path, &[v1::Resource])> {
        let parent = self.parent.as_ref().map(|it| (it.sandbox.as_path(), &it.resources[..]));
        let host = self.host.as_ref().map(|it| (it.spec.directory.as_path(), &it.resources[..]));
        parent.or(host)
    }

    /// Those that it names, and its own persistent ones.
    pub fn volumes(&self) -> impl Iterator<Item = &v1::Volume> {
        let persistent =
            self.share.resources.iter().filter_map(|it| it.disk.as_ref()?.volume.as_ref());
        self.info.iter().flat_map(|info| &info.volumes).chain(persistent)
    }

    /// Returns the path of the sandbox inside the container.
    pub(crate) fn sandbox_inside(&self) -> &Path {
        match self.image {
            Some(_) => self.sandbox_mount_point.as_deref().unwrap_or(Path::new(SANDBOX)),
            None => &self.sandbox,
        }
    }

    /// Whether it is of type DOCKER.
    pub(crate) fn is_docker(&self) -> bool {
        self.info.as_ref().is_some_and(|info| info.r#type() == v1::container_info::Type::Docker)
    }

    /// The image that it is to be made from.
    pub(crate) fn wanted_image(&self) -> Option<ImageRequest<'_>> {
        let info = self.info.as_ref()?;
        if let Some(docker) = info.docker.as_ref().filter(|_| self.is_docker()) {
            let may_be_old = !docker.force_pull_image();
            return Some(ImageRequest { name: &docker.image, may_be_old, logins: None });
        }
        ImageRequest::of(info.mesos.as_ref()?.image.as_ref()?)
    }

    /// Whether any image has been got for it, as its root or as a volume.
    pub(crate) fn has_images(&self) -> bool {
        self.image.is_some() || !self.image_volumes.is_empty()
    }

    /// What it asks for of the kernel.
    pub(crate) fn linux(&self) -> Option<&v1::LinuxInfo> {
        self.info.as_ref()?.linux_info.as_ref()
    }
}

/// A container with processes, in which a client launches another one, or to which a task brings a volume.
#[derive(Debug, Clone)]
pub struct RunningParent {
    /// With this all end that live in it.
    pub first: Process,
    pub spec: Spec,
    pub resources: Vec<v1::Resource>,
}

/// Why a container could not be launched.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// It was killed before anything of it ran.
    #[error("the container was killed while it was being launched")]
    Cancelled,
    #[error("{}", LaunchFailure::SandboxExists)]
    SandboxExists,
    #[error("cannot create the sandbox")]
    Sandbox(#[source] std::io::Error),
    #[error("cannot resolve secret '{name}'")]
    Secret { name: String, source: SecretError },
    #[error("cannot provision image '{name}'")]
    Image { name: String, source: ImageError },
    #[error("cannot fetch the URIs")]
    Fetch(#[from] FetchError),
    #[error("isolator {isolator} rejected the container")]
    Isolate { isolator: &'static str, source: IsolateError },
    /// The container exceeded a limit while its URIs were being fetched.
    #[error("{0}")]
    LimitExceeded(String),
    #[error(transparent)]
    Launcher(#[from] LauncherError),
}

impl From<ContainerLaunch> for Container {
    fn from(launch: ContainerLaunch) -> Self {
        Self {
            id: launch.id,
            sandbox: launch.sandbox,
            is_standalone: launch.is_standalone,
            parent: launch.parent,
            command: launch.command,
            info: launch.info,
            user: launch.user,
            share: launch.share,
            environment: launch.environment,
            max_completion: launch.max_completion,
            grace: launch.grace,
            ..Self::default()
        }
    }
}

impl From<LaunchError> for LaunchFailure {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Cancelled => Self::Cancelled,
            LaunchError::SandboxExists => Self::SandboxExists,
            error => Self::Failed(error_chain(&error)),
        }
    }
}

/// An image that is here, for the volume with this number.
#[derive(Debug, Clone)]
pub struct ImageVolume {
    pub number: usize,
    pub image: Image,
}

/// The container that a check is for.
#[derive(Debug, Clone)]
pub struct CheckContext {
    pub environment: Vec<(String, String)>,
    /// What is to be said before a command so that it runs in the container.
    pub beside: Vec<OsString>,
    /// The file that stands for its network namespace; the machine's network when unset.
    pub network: Option<PathBuf>,
    pub secrets: Arc<dyn SecretResolver>,
}
