//! Decides whether a changed definition can keep the running tasks, and whether only an upgrade has changed it.

use std::sync::Arc;

use super::{HealthCheck, MountSource, Network, Template};
use crate::model::Spec;

impl Template {
    /// Gives its health checks the form that masters of release 0.3.0 read.
    pub fn restrict_checks_to_level_5(&mut self) {
        for check in self.containers.iter_mut().flat_map(|it| &mut it.health_checks) {
            check.restrict_to_level_5();
        }
    }

    /// Returns whether any health check has Docker's timing.
    pub(crate) fn has_docker_checks(&self) -> bool {
        self.containers.iter().flat_map(|it| &it.health_checks).any(HealthCheck::is_docker)
    }

    /// Returns whether the templates differ at most in what Compose derives from the number of instances, or in the
    /// release that has translated a health check. A running task keeps the timing that it was launched with.
    pub fn runs_like(&self, other: &Self) -> bool {
        let (own, others) = (self.has_docker_checks(), other.has_docker_checks());
        let reduce = |template: &Self| {
            let mut reduced = template.unrouted().into_owned();
            for container in &mut reduced.containers {
                for mount in &mut container.mounts {
                    if let MountSource::Group(volume) = &mut mount.source {
                        (volume.exclusive, volume.kind) = (false, None);
                    }
                }
                for check in container.health_checks.iter_mut().filter(|_| own || others) {
                    check.max_failures = 0;
                    if own != others {
                        check.restrict_to_level_5();
                    }
                }
            }
            reduced
        };
        reduce(self) == reduce(other)
    }
}

impl Spec {
    /// Returns whether `new` differs at most in what a later release derives from the same Compose file.
    pub(crate) fn is_retranslated_as(&self, new: &Self) -> bool {
        if self.fingerprint != new.fingerprint || self.lifecycle.stopped {
            return false;
        }
        // Release 0.3.0 has other defaults for restarts and health checks. A step has neither.
        let predates_level_6 = new.lifecycle.keeps_containers && !self.lifecycle.keeps_containers
            || self.template.has_docker_checks() != new.template.has_docker_checks();
        if predates_level_6 && !new.lifecycle.step {
            return true;
        }
        let old = if predates_level_6 { self.started() } else { self.clone() };
        // Only a definition without any of these settings can have been stored before feature level 7.
        let may_predate_level_7 = old.origin.is_none()
            && old.lifecycle.monitor.is_none()
            && old.needs.preferences.is_empty()
            && !old.template.has_project_settings();
        old == *new
            || may_predate_level_7
                && old.needs.runs_like(&new.needs)
                && old == Self { needs: old.needs.clone(), ..new.without_level_7() }
    }

    /// Returns a copy without the settings that the translation of a file adds from feature level 7 on.
    fn without_level_7(&self) -> Self {
        let mut spec = self.clone();
        spec.lifecycle.monitor = None;
        let template = Arc::make_mut(&mut spec.template);
        if let Network::Cluster(network) = &mut template.network {
            (network.private, network.shared) = (false, Vec::new());
        }
        for mount in template.containers.iter_mut().flat_map(|container| &mut container.mounts) {
            if let MountSource::Group(volume) = &mut mount.source {
                volume.kind = None;
            }
        }
        spec
    }
}
