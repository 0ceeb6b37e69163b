//! What the state records about the ports that instances open, and about the end of a failed update.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{TaskId, Time};

use super::instance::Instance;
use super::service::{Service, Version};
use super::spec::Spec;
use super::trial::ServerErrors;

/// Whether each port has accepted a connection, by [`Entrance::port`](crate::template::Entrance::port).
pub type PortStates = BTreeMap<String, bool>;

/// The probed ports of a running instance that have not accepted a connection yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPorts {
    /// Never empty.
    pub ports: Vec<String>,
    /// When the instance started, or last opened a port.
    pub since: Time,
}

/// What a monitored service runs after its update has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recovery {
    /// The stable version replaces the instances of the failed one.
    Revert,
    /// The failed version stays, because it may have changed the data.
    Keep,
}

impl Instance {
    /// Returns whether it is not ready, and has yet to open this port.
    pub fn awaits_port(&self, port: &str) -> bool {
        self.ready_at.is_none()
            && self
                .closed_ports
                .iter()
                .flat_map(|closed| &closed.ports)
                .any(|closed| closed == port)
    }
}

impl Service {
    /// Returns the latest version that was deployed completely.
    pub fn stable_version(&self) -> Option<&Version> {
        self.versions.get(&self.stable?).map(AsRef::as_ref)
    }

    /// Returns the instance that has a task.
    pub(crate) fn instance_with(&self, task: &TaskId) -> Option<&Arc<Instance>> {
        self.instances.values().find(|instance| instance.tasks.iter().any(|own| own.id == *task))
    }

    /// Iterates over the tasks that may yet change its data, each with whether it was last seen to have changed nothing.
    pub(crate) fn data_users(&self) -> impl Iterator<Item = (&TaskId, bool)> {
        let users = self.trial.iter().flat_map(|trial| &trial.data_users);
        users.map(|(task, is_unchanged)| (task, *is_unchanged))
    }

    /// Iterates over the routes that must respond before its update finishes, each with its errors.
    pub(crate) fn required_routes(&self) -> impl Iterator<Item = (&String, Option<&ServerErrors>)> {
        let all = self.trial.iter().flat_map(|trial| &trial.required);
        all.map(|(route, errors)| (route, errors.as_ref()))
    }

    /// Returns the errors of a route that keeps its update from finishing.
    pub(crate) fn route_errors(&self) -> Option<&ServerErrors> {
        self.required_routes().find_map(|(_, errors)| errors)
    }

    /// Returns the stable version, if `version` has another definition or image.
    pub fn updated_by(&self, version: &Version) -> Option<&Version> {
        self.stable_version().filter(|stable| {
            stable.spec.fingerprint != version.spec.fingerprint
                || stable.images.conflicts_with(&version.images)
        })
    }

    /// Returns how it recovers, if the update to its current version has failed.
    pub fn recovery(&self) -> Option<Recovery> {
        let failure = self.failed_update.as_ref().filter(|_| self.rollout.is_none())?;
        failure.recovery.filter(|_| failure.version == self.current.at)
    }

    /// Returns the version that stopping, starting, restarting and scaling keep: the current one, unless its update has failed
    /// and the service has returned to the stable one.
    pub fn working_version(&self) -> &Arc<Version> {
        let stable = self.stable.filter(|_| self.recovery() == Some(Recovery::Revert));
        stable.and_then(|at| self.versions.get(&at)).unwrap_or(&self.current)
    }

    /// Returns the stable version while its instances serve in the place of the current one's, or are about to.
    pub fn outgoing(&self) -> Option<&Version> {
        self.updated_by(&self.current).filter(|stable| {
            let serves = |instance: &Instance| {
                instance.stopping.is_none() && !self.is_outdated(instance, stable)
            };
            !self.is_removed
                && (self.rollout.is_some()
                    || self.recovery() == Some(Recovery::Revert)
                    || self.instances.values().any(|instance| serves(instance)))
        })
    }

    /// Returns whether the instances of a definition open a port, if that is known.
    pub fn opens(&self, spec: &Spec, port: &str) -> Option<bool> {
        self.ports.get(&spec.fingerprint)?.get(port).copied()
    }

    /// Lists the probed ports of its current version that it serves without.
    pub fn unopened_ports(&self) -> Vec<String> {
        let spec = &self.current.spec;
        let ports = spec.template.probed_ports().into_iter().map(|entrance| entrance.port);
        ports.filter(|port| self.opens(spec, port) == Some(false)).collect()
    }
}
