//! Decides whether only an upgrade has changed a definition.

use std::sync::Arc;

use super::spec::Spec;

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
        Arc::make_mut(&mut spec.template).restrict_to_level_6();
        spec
    }
}
