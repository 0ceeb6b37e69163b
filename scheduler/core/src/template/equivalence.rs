//! Decides whether a changed template can keep the running tasks.

use super::{HealthCheck, MountSource, Probe, Seconds, Template};

impl Template {
    /// Returns whether any health check has Docker's timing.
    pub(crate) fn has_docker_checks(&self) -> bool {
        self.containers.iter().flat_map(|it| &it.health_checks).any(HealthCheck::is_docker)
    }

    /// Returns whether the templates differ at most in what Compose derives from the number of instances, or in
    /// whether a health check has Docker's timing. A running task keeps the timing that it was launched with.
    pub fn runs_like(&self, other: &Self) -> bool {
        let (own, others) = (self.has_docker_checks(), other.has_docker_checks());
        let reduce = |template: &Self| {
            let mut reduced = template.unrouted().into_owned();
            for container in &mut reduced.containers {
                container.shared_paths.clear();
                for mount in &mut container.mounts {
                    if let MountSource::Group(volume) = &mut mount.source {
                        (volume.exclusive, volume.shared, volume.kind) = (false, false, None);
                    }
                }
                for check in container.health_checks.iter_mut().filter(|_| own || others) {
                    check.max_failures = 0;
                    if own != others {
                        without_docker_timing(check);
                    }
                }
            }
            reduced
        };
        reduce(self) == reduce(other)
    }
}

/// Gives a check of a Compose file the form that it has without Docker's timing.
fn without_docker_timing(check: &mut HealthCheck) {
    if check.retries.take().is_some() && !matches!(check.probe, Probe::Image { .. }) {
        check.start_interval.get_or_insert(Seconds::of(0.05));
    }
}
