//! Masks the parts of a Compose definition that the views of its tasks repeat. They omit the command and the environment.

use prost::Message;
use protocol::redact::MASK;
use protocol::v1::TaskInfo;
use statemachine::task::Task;

use crate::wire::convert::decode_own;

/// Returns a task as the viewers of its namespace may read it, unless no Compose file can have defined it.
pub(super) fn masked(task: &Task) -> Option<Task> {
    let mut info: TaskInfo = decode_own(&task.payload);
    let container = info.container.as_mut().filter(|_| info.kill_policy.is_some())?;
    let volumes = container.volumes.iter_mut();
    let options = volumes.filter_map(|volume| {
        volume.source.as_mut()?.docker_volume.as_mut()?.driver_options.as_mut()
    });
    let parameters = container
        .docker
        .as_mut()?
        .parameters
        .iter_mut()
        .chain(options.flat_map(|options| &mut options.parameter));
    let mut texts: Vec<&mut String> = parameters.map(|parameter| &mut parameter.value).collect();
    let labels = info.labels.iter_mut().flat_map(|all| &mut all.labels);
    texts.extend(
        labels.filter(|label| label.key != "mesolith.principal").flat_map(|label| &mut label.value),
    );
    if let Some(check) = &mut info.health_check {
        texts.extend(check.http.iter_mut().flat_map(|http| &mut http.path));
        if let Some(command) = &mut check.command {
            command.environment = None;
            texts.extend(command.arguments.iter_mut().chain(&mut command.value));
        }
    }
    for text in texts {
        *text = MASK.into();
    }
    Some(Task { payload: info.encode_to_vec().into(), ..task.clone() })
}
