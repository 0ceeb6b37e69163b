//! Selects the addresses of a task by `--dns-ip-sources`.

use std::net::IpAddr;

use protocol::v1::{TaskInfo, TaskStatus, container_info};
use statemachine::TaskState;
use statemachine::task::Task;

use crate::config::IpSource;
use crate::wire::convert::decode_own;

const DOCKER_LABEL: &str = "Docker.NetworkSettings.IPAddress";
const MESOS_LABEL: &str = "MesosContainerizer.NetworkSettings.IPAddress";

/// The sources in order of preference.
#[derive(Clone, Debug)]
pub(super) struct IpSources(pub(super) Vec<IpSource>);

impl Default for IpSources {
    fn default() -> Self {
        Self(vec![IpSource::Netinfo])
    }
}

impl IpSources {
    /// Returns whether the operator asks for the addresses of Docker's bridge, as with flannel, which routes them.
    pub(super) fn has_routed_bridges(&self) -> bool {
        self.0
            .iter()
            .take_while(|source| **source != IpSource::Host)
            .any(|it| *it == IpSource::Docker)
    }

    /// Returns the task's own addresses, given those of its networks. Without any, its name has the agent's.
    pub(super) fn select(&self, task: &Task, of_networks: &[IpAddr]) -> Vec<IpAddr> {
        let sources = self.0.iter().take_while(|source| **source != IpSource::Host);
        let mut found = sources.map(|source| match source {
            IpSource::Mesos => labelled(task, MESOS_LABEL),
            // Only Mesos agents set the label.
            IpSource::Docker if of_networks.is_empty() || !is_docker(task) => {
                labelled(task, DOCKER_LABEL)
            }
            IpSource::Docker | IpSource::Netinfo | IpSource::Host => of_networks.to_vec(),
        });
        found.find(|addresses| !addresses.is_empty()).unwrap_or_default()
    }
}

fn is_docker(task: &Task) -> bool {
    let container = decode_own::<TaskInfo>(&task.payload).container;
    container.is_some_and(|it| it.r#type() == container_info::Type::Docker)
}

fn labelled(task: &Task, key: &str) -> Vec<IpAddr> {
    let running = task.statuses.iter().rfind(|it| it.state == TaskState::Running);
    let labels = running.and_then(|it| decode_own::<TaskStatus>(&it.payload).labels);
    let labels = labels.unwrap_or_default().labels;
    let address = labels.iter().find(|it| it.key == key).and_then(|it| it.value().parse().ok());
    address.into_iter().filter(|it: &IpAddr| !it.is_unspecified()).collect()
}
