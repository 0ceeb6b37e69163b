//! Builds the launch message of a task, and chooses the form that its agent reads.

use platform_state::namespaces::principal_of;
use platform_state::secrets::normalize;
use prost::Message;
use protocol::v1;
use scheduler_core::template::{Container, FileOwner, Hook, MountSource, Variable};
use task_launch::{CAPABILITY, Form, GroupVolume, LaunchMessage, Mount, Owner};

use crate::container::Shared;
use crate::environment::Variables;

/// Returns the form that the agent reads.
pub(crate) fn form(shared: &Shared<'_>) -> Form {
    let is_read = shared.agent.is_some_and(|agent| agent.description.capabilities.has(CAPABILITY));
    if is_read { Form::Typed } else { Form::Mesos }
}

/// Builds the parts that services and jobs have in common. `generated` has the scheduler's own variables.
pub(crate) fn of(
    shared: &Shared<'_>,
    container: &Container,
    generated: &Variables,
) -> LaunchMessage {
    let stored = |source: &str| {
        shared.spec.secrets.get_key_value(normalize(source)).map(|(name, _)| name.to_string())
    };
    let secret_variables = container.environment.iter().filter_map(|(name, value)| match value {
        Variable::Secret { secret } => Some((name.clone(), stored(secret)?)),
        Variable::Text(_) => None,
    });
    let mount = |source: &MountSource| match source {
        MountSource::Secret(name) => stored(name).map(|_| Mount::Stored),
        MountSource::File(_) | MountSource::Directory(_) => Some(Mount::Stored),
        // The agent rejects a volume without an id.
        MountSource::Group(volume) => {
            let id = shared.group_volumes.get(volume.name.as_str()).and_then(|it| it.volume_id());
            let (role, id) = id.map_or_default(|(role, id)| (role.to_string(), id.to_string()));
            Some(Mount::Group(GroupVolume { role, id, no_copy: volume.no_copy }))
        }
        _ => None,
    };
    let mounts = container.mounts.iter().enumerate();
    let owners = mounts.clone().filter_map(|(index, own)| {
        own.owner.map(|FileOwner { uid, gid }| (index, Owner { uid, gid }))
    });
    // No image may change what identifies the task.
    let is_default = |name: &&String| !name.starts_with("MESOLITH_") && *name != "MESOS_TASK_ID";
    let yields = shared.is_typed && container.image.is_some();
    let namespace = shared.prefix.filter(|_| shared.spec.is_confined);
    let pull_secret =
        container.image.as_ref().and_then(|image| stored(image.pull_secret.as_ref()?));
    let login_owner =
        pull_secret.as_ref().map(|secret| match namespace.zip(shared.namespace_created) {
            Some((name, created)) => format!("{}@{}", principal_of(name), created.0),
            None => format!("secret:{secret}"),
        });
    LaunchMessage {
        principal: namespace.map(principal_of).or_else(|| shared.author.map(str::to_owned)),
        is_confined: shared.spec.is_confined,
        workload: shared.template.network.cluster().map(|_| shared.workload.clone()),
        default_variables: generated
            .keys()
            .filter(|name| yields && is_default(name))
            .cloned()
            .collect(),
        prints_digest: container.prints_digest,
        required_paths: container.required_paths.clone(),
        post_start: container.post_start.iter().map(hook).collect(),
        pre_stop: container.pre_stop.iter().map(hook).collect(),
        secret_variables: secret_variables.collect(),
        pull_secret,
        login_owner,
        mounts: mounts.filter_map(|(index, own)| Some((index, mount(&own.source)?))).collect(),
        owners: owners.collect(),
        identity: container.mounts.len().checked_sub(1).filter(|_| container.identity),
        ..LaunchMessage::default()
    }
}

fn hook(hook: &Hook) -> task_checks::Hook {
    let Hook { command, user, working_directory, environment } = hook.clone();
    task_checks::Hook { command, user, working_directory, environment }
}

/// Returns whether an encoded task of the built-in scheduler is confined to its namespace.
pub fn is_confined(payload: &[u8]) -> bool {
    let message = message_in(payload);
    message.is_confined && message.principal.is_some_and(|name| name.starts_with(&principal_of("")))
}

/// Like [`is_confined`], whichever principal the task runs under.
pub fn has_confinement(payload: &[u8]) -> bool {
    message_in(payload).is_confined
}

fn message_in(payload: &[u8]) -> LaunchMessage {
    let task = v1::TaskInfo::decode(payload).unwrap_or_default();
    LaunchMessage::of(&task, None).unwrap_or_default()
}
