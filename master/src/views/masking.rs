//! Masks the parts of a definition that the views of its tasks repeat. They omit the command and the environment.

use prost::Message;
use protocol::redact::MASK;
use protocol::v1::{ContainerInfo, ExecutorInfo, Labels, TaskInfo};
use statemachine::task::{Executor, Task};

use crate::wire::convert::decode_own;

/// Returns a task as the viewers of its namespace may read it.
pub(super) fn masked(task: &Task) -> Task {
    let mut info: TaskInfo = decode_own(&task.payload);
    info.container.iter_mut().for_each(mask_container);
    mask_labels(info.labels.as_mut());
    if let Some(discovery) = &mut info.discovery {
        mask_labels(discovery.labels.as_mut());
        for port in discovery.ports.iter_mut().flat_map(|all| &mut all.ports) {
            mask_labels(port.labels.as_mut());
        }
    }
    if let Some(check) = &mut info.health_check {
        mask(check.http.iter_mut().flat_map(|http| &mut http.path));
        if let Some(command) = &mut check.command {
            command.environment = None;
            mask(command.arguments.iter_mut().chain(&mut command.value));
        }
    }
    Task { payload: info.encode_to_vec().into(), ..task.clone() }
}

/// Returns the executor of a pod as the viewers of its namespace may read it.
pub(super) fn masked_executor(executor: &Executor) -> Executor {
    let mut info: ExecutorInfo = decode_own(&executor.payload);
    info.container.iter_mut().for_each(mask_container);
    mask_labels(info.labels.as_mut());
    Executor { payload: info.encode_to_vec().into(), ..executor.clone() }
}

fn mask_container(container: &mut ContainerInfo) {
    let options = container.volumes.iter_mut().filter_map(|volume| {
        volume.source.as_mut()?.docker_volume.as_mut()?.driver_options.as_mut()
    });
    let parameters = container.docker.iter_mut().flat_map(|docker| &mut docker.parameters);
    let parameters = parameters.chain(options.flat_map(|options| &mut options.parameter));
    mask(parameters.map(|parameter| &mut parameter.value));
    for network in &mut container.network_infos {
        mask_labels(network.labels.as_mut());
    }
}

fn mask_labels(labels: Option<&mut Labels>) {
    let all = labels.into_iter().flat_map(|all| &mut all.labels);
    mask(all.filter(|label| label.key != "mesolith.principal").flat_map(|label| &mut label.value));
}

fn mask<'a>(texts: impl Iterator<Item = &'a mut String>) {
    for text in texts {
        *text = MASK.into();
    }
}
