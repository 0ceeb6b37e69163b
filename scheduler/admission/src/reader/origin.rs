//! Decides which origin is stored with a definition.

use scheduler_core::model::{Origin, Spec};

use super::Reader;

/// What a request states about the format that its definitions were translated from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StatedOrigin {
    /// A new workload is typed, and an existing one keeps its origin.
    #[default]
    Nothing,
    Compose,
}

impl Reader<'_> {
    /// Returns the origin of a definition that replaces `current`.
    pub(super) fn origin_of(&self, spec: &Spec, current: Option<&Spec>) -> Option<Origin> {
        if !spec.definition.is_empty() {
            return None;
        }
        match self.origin {
            // Plans could not describe it with Compose's keys.
            _ if !spec.template.fits_compose() => Some(Origin::Typed),
            StatedOrigin::Compose => Some(Origin::Compose),
            StatedOrigin::Nothing => current
                .filter(|current| current.is_compose())
                .map_or(Some(Origin::Typed), |current| current.origin),
        }
    }
}
