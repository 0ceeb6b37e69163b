//! The description of a container during its launch, and launch errors.

pub(crate) mod adapter;
pub(crate) mod base_spec;
pub(crate) mod docker;
pub(crate) mod login;
pub(crate) mod namespaces;
pub mod secrets;
pub(crate) mod settings;
pub mod user;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::container_id;
use agent_model::error_text::error_chain;
use agent_model::keys::TaskKey;
use agent_model::launch::{
    ContainerLaunch, IsolateError, LaunchFailure, ParentExecutor, Process, TaskSlot, WorkloadLog,
};
use agent_shim::container::image_root::SANDBOX;
use agent_shim::container::spec::Spec;
use agent_shim::fork_server::ForkServer;
use agent_sys::impersonate::Credentials;
use protocol::v1;
use task_launch::LaunchMessage;

use self::settings::{ImageSource, Settings, Volume};
use crate::fetcher::FetchError;
use crate::images::{Image, ImageError, ImageRequest};
use crate::launcher::LauncherError;
use crate::storage::secret_resolver::{SecretError, SecretResolver};

/// The complete description of a container to launch.
#[derive(Debug, Clone, Default)]
pub struct Container {
    pub id: String,
    pub sandbox: PathBuf,
    /// Whether a client launched it through the agent API.
    pub is_standalone: bool,
    /// The task that it runs. Only this identifies it to the masters, because its own variables can claim anything.
    pub task: Option<TaskKey>,
    /// The stored secrets and files that it mounts, once fetched, by the index of their volume.
    pub contents: BTreeMap<usize, task_secrets::Content>,
    /// The default executor, for a task of a task group.
    pub parent: Option<ParentExecutor>,
    /// The parent, for a nested container with its own sandbox and namespaces.
    pub running_parent: Option<RunningParent>,
    pub command: v1::CommandInfo,
    /// As the framework sent it. Only [`Self::read_settings`] interprets it, and an operator's isolators receive it.
    pub info: Option<v1::ContainerInfo>,
    pub(crate) settings: Settings,
    /// The settings that it inherits from its default executor.
    pub(crate) executor_settings: Option<Settings>,
    /// Whether a DOCKER container is authorized to act as root, whichever user the program runs as.
    pub(crate) has_root_authority: bool,
    /// The image of its settings, once provisioned.
    pub image: Option<Image>,
    /// The provisioned images of its image volumes.
    pub image_volumes: Vec<ImageVolume>,
    /// Its Docker volumes, with their directories on the host.
    pub(crate) docker_volumes: Vec<(Volume, PathBuf)>,
    /// The uploads that its replica keeps, by the index of their volume.
    pub kept_uploads: BTreeMap<usize, PathBuf>,
    /// The uploaded edits that conflict with what containers have written.
    pub skipped_edits: Vec<crate::storage::merge::Skipped>,
    /// Overrides the default location of the sandbox in an image.
    pub sandbox_mount_point: Option<PathBuf>,
    /// Name of the user to run as.
    pub user: String,
    /// The image's user, which applies if the command names none.
    pub image_user: Option<Credentials>,
    /// Resources of the executor and its tasks, or only of the task if it has a parent.
    pub share: Allocation,
    /// Variables set by the agent. The command's environment overrides them.
    pub environment: Vec<(String, String)>,
    pub max_completion: Option<Duration>,
    /// Grace period of a kill that the agent did not request, as at host shutdown.
    pub grace: Duration,
    /// The container of [`LaunchMessage::network_of`], if that task runs.
    pub network_of: Option<String>,
    /// The launch message of its task.
    pub message: LaunchMessage,
    /// The log that stores its output.
    pub log: Option<WorkloadLog>,
    /// Set if it runs in a slot of its framework.
    pub slot: Option<TaskSlot>,
}

impl Container {
    /// Returns whether the container uses its parent's cgroups instead of its own.
    pub(crate) fn shares_cgroups(&self) -> bool {
        self.parent_sandbox().is_some() && !self.settings.has_own_cgroups
    }

    /// Returns the named networks, and the id of the container that owns them: this one or its parent.
    pub fn networks(&self) -> Option<(&str, &[v1::NetworkInfo])> {
        let parent = container_id::parent(&self.id).zip(self.executor_settings.as_ref());
        let mut owners = std::iter::once((self.id.as_str(), &self.settings)).chain(parent);
        let (id, settings) = owners.find(|(_, settings)| !settings.networks.is_empty())?;
        Some((id, &settings.networks))
    }

    /// Iterates over the container's settings and those of its default executor.
    pub(crate) fn inherited_settings(&self) -> impl Iterator<Item = &Settings> {
        std::iter::once(&self.settings).chain(&self.executor_settings)
    }

    /// Returns the parent's sandbox and resources.
    pub(crate) fn parent_sandbox(&self) -> Option<(&Path, &[v1::Resource])> {
        let parent = self.parent.as_ref().map(|it| (it.sandbox.as_path(), &it.resources[..]));
        let host =
            self.running_parent.as_ref().map(|it| (it.spec.directory.as_path(), &it.resources[..]));
        parent.or(host)
    }

    /// Iterates over its volumes, including the persistent ones.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = &Volume> {
        self.settings.volumes.iter()
    }

    /// Returns the directory of the image that the persistent volume at this path in the sandbox starts with.
    pub(crate) fn seed_of(&self, volume: &str) -> Option<&Path> {
        let seed = self.settings.mounts.seeded_volumes.get(volume)?;
        self.has_root_authority.then_some(seed.as_path())
    }

    /// Returns the path of the sandbox inside the container.
    pub(crate) fn sandbox_inside(&self) -> &Path {
        match self.image {
            Some(_) => self.sandbox_mount_point.as_deref().unwrap_or(Path::new(SANDBOX)),
            None => &self.sandbox,
        }
    }

    /// Returns the framework and the name under which the leader resolves its secrets and pushed images.
    pub(crate) fn requester(&self) -> Option<(String, String)> {
        let of_task =
            self.task.as_ref().map(|task| (task.framework_id.clone(), task.task_id.clone()));
        of_task.or_else(|| self.message.requester.clone())
    }

    /// Returns the terminated container whose slot it takes over.
    pub(crate) fn predecessor(&self) -> Option<&str> {
        match self.slot.as_ref()? {
            TaskSlot::After(id) => Some(id),
            TaskSlot::New => None,
        }
    }

    /// Returns whether it is an instance of a service.
    pub(crate) fn is_service(&self) -> bool {
        !self.message.is_job
            && self.task.as_ref().is_some_and(|task| task.task_id.contains(".instance-"))
    }

    /// Returns whether the container is of type DOCKER.
    pub(crate) fn is_docker(&self) -> bool {
        self.settings.is_docker
    }

    /// Returns whether it is [confined](Settings::is_confined).
    pub(crate) fn is_confined(&self) -> bool {
        self.settings.is_confined
    }

    /// Returns the requested root filesystem image.
    pub(crate) fn requested_image(&self) -> Option<ImageRequest<'_>> {
        let request = self.settings.image.as_ref()?.request();
        let owner = self.message.login_owner.as_deref();
        Some(ImageRequest { is_for_docker: self.is_docker(), owner, ..request })
    }

    /// Returns whether an image is provisioned for its root filesystem or a volume.
    pub(crate) fn has_images(&self) -> bool {
        self.image.is_some() || !self.image_volumes.is_empty()
    }
}

impl ImageSource {
    /// Builds the request of an image volume. Its login must be resolved.
    pub(crate) fn request(&self) -> ImageRequest<'_> {
        ImageRequest {
            name: &self.name,
            may_be_cached: self.may_be_cached,
            logins: self.login.as_ref().and_then(|login| Some(&login.value.as_ref()?.data[..])),
            is_for_docker: false,
            owner: None,
        }
    }
}

#[cfg(test)]
impl Container {
    /// Gives it the settings of a `ContainerInfo`.
    pub(crate) fn with_info(self, info: v1::ContainerInfo) -> Self {
        let mut container = Self { info: Some(info), ..self };
        container.read_settings(Some(&[])).expect("valid settings");
        container
    }
}

/// A running container that receives a nested container or a new volume.
#[derive(Debug, Clone)]
pub struct RunningParent {
    /// Its init process. Nested containers terminate with it.
    pub first: Process,
    pub spec: Spec,
    pub resources: Vec<v1::Resource>,
}

/// Why a container could not be launched.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// The container was killed before it started.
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
    /// Its kept writable layer must not grow, for this cause.
    #[error(
        "{0}; provide more space, or delete the container's files with `compose up --force-recreate`"
    )]
    LayerFull(String),
    /// A job's task has to wait for disk space, for this cause.
    #[error("{0}")]
    DiskFull(String),
    #[error("a post-start hook failed: {0}")]
    Hook(String),
    #[error(transparent)]
    Launcher(#[from] LauncherError),
}

impl From<ContainerLaunch> for Container {
    fn from(launch: ContainerLaunch) -> Self {
        Self {
            id: launch.id,
            sandbox: launch.sandbox,
            is_standalone: launch.is_standalone,
            task: launch.task,
            parent: launch.parent,
            command: launch.command,
            info: launch.info,
            user: launch.user,
            share: launch.share,
            environment: launch.environment,
            max_completion: launch.max_completion,
            grace: launch.grace,
            network_of: launch.network_of,
            message: launch.message,
            log: launch.log,
            slot: launch.slot,
            ..Self::default()
        }
    }
}

impl From<LaunchError> for LaunchFailure {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Cancelled | LaunchError::Launcher(LauncherError::Cancelled) => {
                Self::Cancelled
            }
            LaunchError::SandboxExists => Self::SandboxExists,
            LaunchError::LayerFull(_) => Self::LayerFull(error.to_string()),
            LaunchError::DiskFull(cause) => Self::DiskFull(cause),
            error => Self::Failed(error_chain(&error)),
        }
    }
}

/// A provisioned image and the index of its volume.
#[derive(Debug, Clone)]
pub struct ImageVolume {
    pub number: usize,
    pub image: Image,
}

/// The container in which a check runs.
#[derive(Debug, Clone)]
pub struct CheckContext {
    /// Its runtime directory, which is removed after it has terminated.
    pub directory: PathBuf,
    pub environment: Vec<(String, String)>,
    /// Forks the runners of its commands.
    pub fork_server: Arc<ForkServer>,
    /// Path of its network namespace; `None` is the host network.
    pub network: Option<PathBuf>,
    pub secrets: Arc<dyn SecretResolver>,
    pub image_check: Option<agent_model::image_check::ImageCheck>,
}
