//! Masks the parts of a definition that the views of tasks, executors and frameworks repeat. A task's omit its command.

use prost::Message;
use protocol::redact::MASK;
use protocol::v1::{
    CommandInfo, ContainerInfo, DiscoveryInfo, ExecutorInfo, FrameworkInfo, Labels, TaskInfo,
};
use statemachine::framework::Description;
use statemachine::task::{Executor, Task};

use crate::wire::convert::decode_own;

/// Returns a task as the viewers of its namespace may read it.
pub(super) fn masked(task: &Task) -> Task {
    let mut info: TaskInfo = decode_own(&task.payload);
    info.container.iter_mut().for_each(mask_container);
    mask_labels(info.labels.as_mut());
    info.discovery.iter_mut().for_each(mask_discovery);
    if let Some(check) = &mut info.health_check {
        mask(check.http.iter_mut().flat_map(|http| &mut http.path));
        check.command.iter_mut().for_each(mask_command);
    }
    Task { payload: info.encode_to_vec().into(), ..task.clone() }
}

/// Returns an executor as the viewers of its namespace may read it.
pub(super) fn masked_executor(executor: &Executor) -> Executor {
    let mut info: ExecutorInfo = decode_own(&executor.payload);
    info.container.iter_mut().for_each(mask_container);
    info.command.iter_mut().for_each(mask_command);
    info.discovery.iter_mut().for_each(mask_discovery);
    mask_labels(info.labels.as_mut());
    info.data = None;
    Executor { payload: info.encode_to_vec().into(), ..executor.clone() }
}

/// Returns a framework's description as the viewers of its namespace may read it.
pub(super) fn masked_description(description: &Description) -> Description {
    let mut info: FrameworkInfo = decode_own(&description.payload);
    mask_framework(&mut info);
    Description { payload: info.encode_to_vec().into(), ..description.clone() }
}

pub(super) fn mask_framework(info: &mut FrameworkInfo) {
    mask_labels(info.labels.as_mut());
}

fn mask_command(command: &mut CommandInfo) {
    command.environment = None;
    let uris = command.uris.iter_mut().map(|uri| &mut uri.value);
    mask(command.arguments.iter_mut().chain(&mut command.value).chain(uris));
}

fn mask_discovery(discovery: &mut DiscoveryInfo) {
    mask_labels(discovery.labels.as_mut());
    for port in discovery.ports.iter_mut().flat_map(|all| &mut all.ports) {
        mask_labels(port.labels.as_mut());
    }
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
