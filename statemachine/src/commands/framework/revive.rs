//! REVIVE: clears offer filters and resumes offers.

use super::suppress::subscribed;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::subscription::RolesRevived;
use crate::types::id::{FrameworkId, Role};
use crate::types::rejection::Rejection;

/// REVIVE.
#[derive(Clone, Debug, PartialEq)]
pub struct Revive {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The roles to revive; empty for all.
    pub roles: Vec<Role>,
}

impl Decide for Revive {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let roles = subscribed(draft.state(), self.framework, &self.roles)?;
        if !roles.is_empty() {
            draft.record(RolesRevived { framework: self.framework, roles });
        }
        Ok(Reply::Done)
    }
}
