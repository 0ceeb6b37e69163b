//! The contents of a launch message and of a report.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use task_checks::{Hook, Plan, Report};
use task_preparation::replica::{ReplicaLaunch, ReplicaStatus};

/// The settings of a task beyond its `TaskInfo`. It grants no secret or volume: the leader authorizes each [`Reference`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent setting")]
pub struct LaunchMessage {
    /// Set by the agent if the message came in the typed form, which no Mesos framework sends.
    #[serde(skip)]
    pub is_typed: bool,
    /// The principal that the agent's ACLs apply to, if the framework has none.
    #[serde(skip_serializing_if = "is_default")]
    pub principal: Option<String>,
    /// Whether it gets Docker's isolation without raw sockets, whatever its type and `--isolation` are.
    #[serde(skip_serializing_if = "is_default")]
    pub is_confined: bool,
    /// The service or job whose names and policy it has on the cluster network.
    #[serde(skip_serializing_if = "is_default")]
    pub workload: Option<String>,
    /// The number of an instance with data, which keeps its address on its host. The Mesos form lacks it.
    #[serde(skip_serializing_if = "is_default")]
    pub slot: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub is_job: bool,
    /// Set if its container and anonymous volumes outlast the task.
    #[serde(skip_serializing_if = "is_default")]
    pub replica: Option<Box<ReplicaLaunch>>,
    /// Whether its container starts only after the acknowledgement of `TASK_STARTING`. If the masters have no update of
    /// such a task, it has not run.
    #[serde(skip_serializing_if = "is_default")]
    pub is_gated: bool,
    /// For a service's task with an image, the latest version that replaced the instances. Tasks with the same revision
    /// must run the same image. Only restored masters read it, and the Mesos form lacks it.
    #[serde(skip_serializing_if = "is_default")]
    pub revision: Option<u64>,
    /// The lease without which its container must not run.
    #[serde(skip_serializing_if = "is_default")]
    pub lease: Option<String>,
    /// Whether a job's task may run further indexes of its array.
    #[serde(skip_serializing_if = "is_default")]
    pub may_be_slot: bool,
    /// Whether a job's task runs with the idle CPU priority, and is evicted first.
    #[serde(skip_serializing_if = "is_default")]
    pub is_preemptible: bool,
    /// The index in `ContainerInfo.volumes` of the file with the job's values, and the task's line in it, from 0.
    #[serde(skip_serializing_if = "is_default")]
    pub value: Option<(usize, u32)>,
    /// Whether a DOCKER container starts in its sandbox where Docker would start it in `/` by default.
    #[serde(skip_serializing_if = "is_default")]
    pub starts_in_sandbox: bool,
    /// Whether a DOCKER container prints the digest of its image instead of running a command.
    #[serde(skip_serializing_if = "is_default")]
    pub prints_digest: bool,
    /// Replaces the `health_check` and `check` of a service's task.
    #[serde(skip_serializing_if = "is_default")]
    pub checks: Option<Plan>,
    #[serde(skip_serializing_if = "is_default")]
    pub post_start: Vec<Hook>,
    #[serde(skip_serializing_if = "is_default")]
    pub pre_stop: Vec<Hook>,
    /// The task of the same framework whose network namespace it joins. The launch fails unless that task runs.
    #[serde(skip_serializing_if = "is_default")]
    pub network_of: Option<String>,
    /// The command's variables that apply only if the image does not set them.
    #[serde(skip_serializing_if = "is_default")]
    pub default_variables: BTreeSet<String>,
    /// The names of stored secrets, by the command's variable that receives each.
    #[serde(skip_serializing_if = "is_default")]
    pub secret_variables: BTreeMap<String, String>,
    /// The names of secrets, by the path at which each is mounted. Only a framework's task has them, and only the masters read them.
    #[serde(skip_serializing_if = "is_default")]
    pub secret_mounts: BTreeMap<String, String>,
    /// For a custom executor, the framework's id and the name under which the leader resolves its references.
    #[serde(skip_serializing_if = "is_default")]
    pub requester: Option<(String, String)>,
    /// The stored secret with the login for the image's registry.
    #[serde(skip_serializing_if = "is_default")]
    pub pull_secret: Option<String>,
    /// Identifies the owner of that login. Its tasks share the images that any of its logins has pulled.
    #[serde(skip_serializing_if = "is_default")]
    pub login_owner: Option<String>,
    /// The host paths that must not be created. The Mesos form lacks them.
    #[serde(skip_serializing_if = "is_default")]
    pub required_paths: Vec<String>,
    /// The lowest [generation](task_preparation::volume) that it may mount of each volume, by the persistence id. The Mesos
    /// form lacks them.
    #[serde(skip_serializing_if = "is_default")]
    pub generations: BTreeMap<String, u64>,
    /// The sources of volumes, by their index in `ContainerInfo.volumes`.
    #[serde(skip_serializing_if = "is_default")]
    pub mounts: BTreeMap<usize, Mount>,
    /// The owners of secrets and files, by the same index. Only an agent with
    /// [`SETS_OWNERS`](task_preparation::SETS_OWNERS) reads them.
    #[serde(skip_serializing_if = "is_default")]
    pub owners: BTreeMap<usize, Owner>,
    /// The index of the volume with the files of its [identity](crate::identity), which the agent renews. The Mesos form
    /// lacks it.
    #[serde(skip_serializing_if = "is_default")]
    pub identity: Option<usize>,
}

/// The ids that a mounted file has instead of those of the container's user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

/// A source that the leader resolves by the path at which it is mounted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mount {
    /// A secret, file or directory that the masters store.
    Stored,
    Group(GroupVolume),
}

/// A persistent volume on the task's agent that is not among the task's resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupVolume {
    pub role: String,
    /// The persistence id.
    pub id: String,
    /// Whether it starts with the files that the leader sends, instead of the image's.
    pub no_copy: bool,
}

impl GroupVolume {
    /// Returns whether a persistence id has the form that the scheduler gives a group volume.
    pub fn has_id(id: &str) -> bool {
        id.split('#').nth(2) == Some("group")
    }
}

/// A part of a task's definition, which its agent requests from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference<'a> {
    /// The secret with this name, in the version that the definition pins.
    Secret(&'a str),
    /// The content of the [`Mount`] at this path.
    Mount(&'a str),
    /// The location of the pushed image with this name.
    Image(&'a str),
}

/// What a status update reports beyond its `TaskStatus`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskReport {
    /// The results of [`LaunchMessage::checks`], until the task is terminal.
    #[serde(skip_serializing_if = "is_default")]
    pub checks: Option<Report>,
    /// The digest that the tag of the task's image resolved to.
    #[serde(skip_serializing_if = "is_default")]
    pub image_digest: Option<String>,
    /// Describes the uploaded edits that its volumes have not received. Not in the Mesos form.
    #[serde(skip_serializing_if = "is_default")]
    pub skipped_edits: Option<String>,
    /// See [`SkippedEdits::has_stale_files`]. Without it, the wording of `skipped_edits` decides.
    #[serde(skip_serializing_if = "is_default")]
    pub has_stale_files: Option<bool>,
    /// The position of the index that a task slot's terminal update is about.
    #[serde(skip_serializing_if = "is_default")]
    pub slot_position: Option<u32>,
    /// The task's replica, once the agent knows more about it than the launch did.
    #[serde(skip_serializing_if = "is_default")]
    pub replica: Option<ReplicaStatus>,
    /// Whether a terminated task has changed nothing in its writable mounts. It is false if that is unknown, and not in the
    /// Mesos form.
    #[serde(skip_serializing_if = "is_default")]
    pub is_data_unchanged: bool,
    /// Only in the terminal update of a job's task, and not in the Mesos form.
    #[serde(skip_serializing_if = "is_default")]
    pub accounting: Option<task_slots::Accounting>,
}

/// The uploaded edits that the volumes of a task have not received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedEdits {
    pub summary: String,
    /// Whether any of them is more than a deletion.
    pub has_stale_files: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
