//! The Mesos form, which spreads a launch message and a report over Mesos's own fields. It cannot express all of either.
//!
//! Apache Mesos's agents receive it, the tasks of other frameworks are read as it, and checkpoints and journals contain it.

use protocol::v1::volume::source::DockerVolume;
use protocol::v1::{self, ContainerInfo, ExecutorInfo, Label, Labels, SeccompInfo, TaskInfo};
use task_checks::Plan;

use crate::message::{GroupVolume, LaunchMessage, Mount, Reference, TaskReport};

/// The entrypoint that requests [`LaunchMessage::prints_digest`]. No image has such a program.
pub const DIGEST_PROGRAM: &str = "mesolith:digest";

// The labels of a task, of its network and of its status updates.
const PRINCIPAL: &str = "mesolith.principal";
const WORKLOAD: &str = "mesolith.workload";
const CHECKS: &str = "mesolith.checks";
const DIGEST: &str = "mesolith.image.digest";
const POSITION: &str = "mesolith.slot.position";
// `TaskInfo.data`.
const PLAN_PREFIX: &[u8] = b"mesolith.checks\n";
const SLOT_MARKER: &[u8] = b"mesolith.slot.v1";
// The prefixes of secret names.
const SECRET: &str = "mesolith:secret/";
const MOUNT: &str = "mesolith:mount/";
const IMAGE: &str = "mesolith:image/";
const GROUP_DRIVER: &str = "mesolith-group";
/// Every task of a job has this variable.
const JOB_VARIABLE: &str = "MESOLITH_JOB_RUN";
pub(crate) const CONFINED: SeccompInfo =
    SeccompInfo { profile_name: None, unconfined: Some(false) };

pub(crate) fn read(task: &TaskInfo, executor: Option<&ExecutorInfo>) -> LaunchMessage {
    let container = task.container.as_ref();
    let environment = task.command.iter().flat_map(|command| &command.environment);
    let variables = environment.flat_map(|environment| &environment.variables);
    let stored = |secret: Option<&v1::Secret>| match reference(secret?)? {
        Reference::Secret(name) => Some(name.to_owned()),
        _ => None,
    };
    let image = container.and_then(|info| info.mesos.as_ref()?.image.as_ref()?.docker.as_ref());
    let volumes = container.iter().flat_map(|info| &info.volumes).enumerate();
    let of_pod = executor.and_then(|executor| executor.container.as_ref());
    let plan = task.data().strip_prefix(PLAN_PREFIX);
    LaunchMessage {
        principal: value_of(task.labels.as_ref(), PRINCIPAL).map(str::to_owned),
        is_confined: container.is_some_and(is_confined),
        workload: container.into_iter().chain(of_pod).find_map(workload).map(str::to_owned),
        is_job: variables.clone().any(|variable| variable.name == JOB_VARIABLE),
        may_be_slot: task.data() == SLOT_MARKER,
        prints_digest: prints_digest(task),
        checks: plan
            .and_then(|json| serde_json::from_slice(json).ok())
            .filter(Plan::is_within_limits),
        secret_variables: variables
            .filter_map(|own| stored(own.secret.as_ref()).map(|name| (own.name.clone(), name)))
            .collect(),
        pull_secret: image.and_then(|image| stored(image.config.as_ref())),
        mounts: volumes.filter_map(|(index, volume)| Some((index, mount(volume)?))).collect(),
        ..LaunchMessage::default()
    }
}

/// Writes the network's label and the data. The other forms take the place of the typed form's invalid values.
pub(crate) fn write(message: &LaunchMessage, task: &mut TaskInfo, pod: Option<&mut ExecutorInfo>) {
    let owner = pod.map_or(&mut task.container, |executor| &mut executor.container);
    let network = owner.as_mut().and_then(|info| info.network_infos.first_mut());
    if let Some((network, workload)) = network.zip(message.workload.clone()) {
        network.labels = Some(Labels { labels: vec![label(WORKLOAD, workload)] });
    }
    let plan = message.checks.as_ref().and_then(|plan| serde_json::to_vec(plan).ok());
    let plan = plan.map(|json| [PLAN_PREFIX, &json].concat().into());
    task.data = plan.or(message.may_be_slot.then(|| SLOT_MARKER.into()));
}

/// Sets the principal's label, which the manual documents, in the place of any that the definition has.
pub(crate) fn set_principal(task: &mut TaskInfo, principal: Option<&str>) {
    task.labels.iter_mut().for_each(|all| all.labels.retain(|label| label.key != PRINCIPAL));
    if let Some(principal) = principal {
        task.labels.get_or_insert_default().labels.push(label(PRINCIPAL, principal.to_owned()));
    }
}

/// Returns whether a container requests confinement, which one without a launch message can do too.
pub fn is_confined(container: &ContainerInfo) -> bool {
    container.linux_info.as_ref().is_some_and(|linux| linux.seccomp == Some(CONFINED))
}

/// Returns the workload that a container claims to be on the cluster network.
pub fn workload(container: &ContainerInfo) -> Option<&str> {
    container.network_infos.iter().find_map(|network| value_of(network.labels.as_ref(), WORKLOAD))
}

pub(crate) fn digest_parameter() -> v1::Parameter {
    v1::Parameter { key: "entrypoint".into(), value: DIGEST_PROGRAM.into() }
}

pub(crate) fn prints_digest(task: &TaskInfo) -> bool {
    let docker = task.container.as_ref().and_then(|container| container.docker.as_ref());
    docker.is_some_and(|docker| docker.parameters.contains(&digest_parameter()))
}

fn mount(volume: &v1::Volume) -> Option<Mount> {
    let source = volume.source.as_ref()?;
    if let Some(secret) = &source.secret {
        return reference(secret).map(|_| Mount::Stored);
    }
    let named = source.docker_volume.as_ref().filter(|named| named.driver() == GROUP_DRIVER)?;
    let option = |key: &str| {
        let mut options = named.driver_options.iter().flat_map(|options| &options.parameter);
        options.find(|option| option.key == key).map_or("", |option| &option.value)
    };
    let (role, no_copy) = (option("role").to_owned(), option("nocopy") == "true");
    Some(Mount::Group(GroupVolume { role, id: named.name.clone(), no_copy }))
}

pub(crate) fn volume(GroupVolume { role, id, no_copy }: &GroupVolume) -> DockerVolume {
    let options = [("role", role.clone()), ("nocopy", no_copy.to_string())];
    let parameter = options.map(|(key, value)| v1::Parameter { key: key.into(), value }).into();
    let driver_options = Some(v1::Parameters { parameter });
    DockerVolume { driver: Some(GROUP_DRIVER.into()), name: id.clone(), driver_options }
}

fn reference(secret: &v1::Secret) -> Option<Reference<'_>> {
    Reference::parse(&secret.reference.as_ref()?.name)
}

impl<'a> Reference<'a> {
    /// Reads a name. Returns `None` for a secret of the agent's resolver.
    pub fn parse(name: &'a str) -> Option<Self> {
        let secret = name.strip_prefix(SECRET).map(Self::Secret);
        secret
            .or(name.strip_prefix(MOUNT).map(Self::Mount))
            .or(name.strip_prefix(IMAGE).map(Self::Image))
    }

    /// Returns the name that [`Self::parse`] reads. Agents request a reference by it.
    pub fn name(self) -> String {
        match self {
            Self::Secret(name) => format!("{SECRET}{name}"),
            Self::Mount(path) => format!("{MOUNT}{path}"),
            Self::Image(name) => format!("{IMAGE}{name}"),
        }
    }
}

pub(crate) fn read_report(labels: Option<&Labels>) -> TaskReport {
    TaskReport {
        checks: value_of(labels, CHECKS).and_then(|text| serde_json::from_str(text).ok()),
        image_digest: value_of(labels, DIGEST).map(str::to_owned),
        skipped_edits: None,
        has_stale_files: None,
        slot_position: value_of(labels, POSITION).and_then(|text| text.parse().ok()),
        replica: None,
        is_data_unchanged: false,
        accounting: None,
    }
}

pub(crate) fn write_report(report: &TaskReport) -> Vec<Label> {
    let values = [
        (CHECKS, report.checks.as_ref().and_then(|checks| serde_json::to_string(checks).ok())),
        (DIGEST, report.image_digest.clone()),
        (POSITION, report.slot_position.map(|position| position.to_string())),
    ];
    values.into_iter().filter_map(|(key, value)| Some(label(key, value?))).collect()
}

pub(crate) fn label(key: &str, value: String) -> Label {
    Label { key: key.to_owned(), value: Some(value) }
}

pub(crate) fn value_of<'a>(labels: Option<&'a Labels>, key: &str) -> Option<&'a str> {
    labels?.labels.iter().filter(|label| label.key == key).find_map(|label| label.value.as_deref())
}
