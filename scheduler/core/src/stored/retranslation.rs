//! Decides whether only an upgrade has changed the definition of a Compose service.

use std::sync::Arc;

use crate::model::{Origin, Spec};
use crate::template::{MountSource, Network};

/// Returns whether `new` differs from `old` at most in what a later release derives from the same Compose file.
pub(crate) fn is_retranslated_as(old: &Spec, new: &Spec) -> bool {
    if old.fingerprint != new.fingerprint || old.lifecycle.stopped {
        return false;
    }
    // Release 0.3.0 has other defaults for restarts and health checks. A step has neither.
    let is_of_release_0_3 = new.lifecycle.keeps_containers && !old.lifecycle.keeps_containers
        || old.template.has_docker_checks() != new.template.has_docker_checks();
    if is_of_release_0_3 && !new.lifecycle.step {
        return true;
    }
    let old = if is_of_release_0_3 { old.started() } else { old.clone() };
    // Only a definition without any of these settings can have been stored by release 0.4.0 or earlier.
    let may_be_of_release_0_4 = Origin::is_omitted(&old.origin)
        && old.lifecycle.monitor.is_none()
        && old.needs.preferences.is_empty()
        && !old.template.has_project_settings();
    old == *new
        || may_be_of_release_0_4
            && old.needs.runs_like(&new.needs)
            && old == Spec { needs: old.needs.clone(), ..as_of_release_0_4(new) }
}

/// Returns a copy without the settings that the translation of a file adds from release 0.5.0 on.
fn as_of_release_0_4(spec: &Spec) -> Spec {
    let mut spec = spec.clone();
    spec.lifecycle.monitor = None;
    let template = Arc::make_mut(&mut spec.template);
    if let Network::Cluster(network) = &mut template.network {
        (network.private, network.shared, network.exposed) = (false, Vec::new(), Vec::new());
    }
    for container in &mut template.containers {
        container.required_paths.clear();
        for mount in &mut container.mounts {
            if let MountSource::Group(volume) = &mut mount.source {
                volume.kind = None;
            }
        }
    }
    spec
}
