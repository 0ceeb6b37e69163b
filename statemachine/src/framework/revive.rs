//! REVIVE: clears offer filters and resumes offers.

use serde::{Deserialize, Serialize};

use super::suppress::subscribed;
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::{FrameworkId, Role};
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// REVIVE.
#[derive(Clone, Debug, PartialEq)]
pub struct Revive {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The roles to revive; empty for all.
    pub roles: Vec<Role>,
}

/// A framework revived offers for these roles, which clears their filters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolesRevived {
    /// The framework.
    #[serde(rename = "i")]
    pub framework: FrameworkId,
    /// The revived roles.
    #[serde(rename = "r")]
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

impl Apply for RolesRevived {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        for role in &self.roles {
            state.book.filters.clear_framework(self.framework, Some(role));
        }
        state.clear_inverse_filters(self.framework);
        state.alter_framework(self.framework, |framework| {
            for role in &self.roles {
                framework.suppressed.remove(role);
            }
        });
    }
}
