//! Keeps the workloads of a trial restore from acting on the world that the original cluster serves.
//!
//! The cluster network treats all of them as internal. This module holds back those that the network cannot confine.

use statemachine::Time;

use super::restore::follows_restore;
use crate::model::State;
use crate::template::{Backing, Medium, Network, Template};

/// Returns whether a rehearsal must not start a template that was defined at a time. A later definition is the operator's choice.
pub(crate) fn is_withheld(state: &State, template: &Template, defined_at: Time) -> bool {
    state.platform.backups.is_rehearsal()
        && !follows_restore(state, defined_at)
        && (!is_confined(&template.network)
            || template.written_host_paths().next().is_some()
            || writes_remote_volume(template))
}

fn is_confined(network: &Network) -> bool {
    match network {
        Network::Cluster(_) => true,
        Network::Named(networks) => networks.iter().all(|it| it.name == "none"),
        Network::Host | Network::Bridge { .. } => false,
    }
}

/// Any path of a host can be a network filesystem, and so can a volume of a driver, or a local one with a device.
fn writes_remote_volume(template: &Template) -> bool {
    let mut written = template.written_storage();
    written.any(|backing| matches!(backing, Backing::DockerVolume(_, Medium::Remote)))
}
