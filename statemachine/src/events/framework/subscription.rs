//! Events that add a framework or change its subscription.

use std::sync::Arc;

use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::events::outstanding;
use crate::model::constraints::OfferConstraints;
use crate::model::effect::{Effect, FrameworkMessage, OperatorMessage};
use crate::model::framework::counters::FrameworkCounts;
use crate::model::framework::{Description, Framework};
use crate::model::state::State;
use crate::types::connection::Connection;
use crate::types::id::{FrameworkId, OfferId, Role, Session};
use crate::types::time::Time;

/// A framework subscribed for the first time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkSubscribed {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The framework's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
    /// The framework's description.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The initially suppressed roles.
    #[serde(rename = "s", default, skip_serializing_if = "Vec::is_empty")]
    pub suppressed: Vec<Role>,
    /// The offer constraints.
    #[serde(rename = "q", default, skip_serializing_if = "OfferConstraints::is_empty")]
    pub constraints: OfferConstraints,
    /// The framework's session.
    #[serde(rename = "c")]
    pub session: Session,
}

/// A framework resubscribed on a new session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkResubscribed {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The framework's current description.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The suppressed roles, which replace the previous set.
    #[serde(rename = "s", default, skip_serializing_if = "Vec::is_empty")]
    pub suppressed: Vec<Role>,
    /// The offer constraints, which replace the previous ones.
    #[serde(rename = "q", default, skip_serializing_if = "OfferConstraints::is_empty")]
    pub constraints: OfferConstraints,
    /// The new session.
    #[serde(rename = "c")]
    pub session: Session,
    /// The offers that are removed: all of them if another scheduler took over. Otherwise, offers from before a leader
    /// change remain valid unless the framework is no longer eligible for them.
    #[serde(rename = "o", default, skip_serializing_if = "Vec::is_empty")]
    pub discarded: Vec<OfferId>,
}

impl Apply for FrameworkSubscribed {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        state.cluster.frameworks = state.cluster.frameworks.max(self.id.0 + 1);
        state.framework_ids.insert(self.wire_id.clone(), self.id);
        let framework = Framework {
            id: self.id,
            wire_id: self.wire_id.clone(),
            description: self.description.clone(),
            connection: Connection::Connected(self.session),
            suppressed: self.suppressed.iter().cloned().collect(),
            constraints: self.constraints.clone(),
            registered_at: at,
            reregistered_at: None,
            disconnected_at: None,
            offers: OrdSet::new(),
            unheard: Vector::new(),
            outcomes: Vector::new(),
            answered: None,
            completed: Vector::new(),
            counts: FrameworkCounts::default(),
        };
        state.add_framework(framework);
        effects.push(Effect::Operators(OperatorMessage::FrameworkAdded(self.id)));
    }
}

impl Apply for FrameworkResubscribed {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let failed_over = FrameworkMessage::Failure("Framework failed over".into());
        state.send(self.id, failed_over, effects);
        let since = state.frameworks.get(&self.id).map(|it| it.subscribed_at());
        let taken_over = state.frameworks.get(&self.id).is_some_and(|it| it.session().is_some());
        state.connect_framework(self.id, Connection::Connected(self.session));
        for offer in &self.discarded {
            if taken_over {
                state.remove_offer(*offer);
            } else {
                state.rescind(*offer, effects);
            }
        }
        if let Some(framework) = state.framework_mut(self.id) {
            framework.reregistered_at = Some(at);
        }
        let offer_settings = (&*self.suppressed, &self.constraints);
        state.update_description(self.id, &self.description, offer_settings, effects);
        effects.push(Effect::Operators(OperatorMessage::FrameworkUpdated(self.id)));
        outstanding::for_framework(state, self.id, since, effects);
        if let Some(framework) = state.framework_mut(self.id) {
            framework.unheard.clear();
        }
    }
}

/// A framework updated its `FrameworkInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkUpdated {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The new description.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The suppressed roles, which replace the previous set.
    #[serde(rename = "s", default, skip_serializing_if = "Vec::is_empty")]
    pub suppressed: Vec<Role>,
    /// The offer constraints, which replace the previous ones.
    #[serde(rename = "q", default, skip_serializing_if = "OfferConstraints::is_empty")]
    pub constraints: OfferConstraints,
    /// Offers for roles that the framework left.
    #[serde(rename = "o", default, skip_serializing_if = "Vec::is_empty")]
    pub rescinded: Vec<OfferId>,
}

impl Apply for FrameworkUpdated {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        for offer in &self.rescinded {
            state.rescind(*offer, effects);
        }
        let offer_settings = (&*self.suppressed, &self.constraints);
        if state.update_description(self.id, &self.description, offer_settings, effects) {
            effects.push(Effect::Operators(OperatorMessage::FrameworkUpdated(self.id)));
        }
    }
}

/// A framework suppressed offers for these roles. Its filters are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolesSuppressed {
    /// The framework.
    #[serde(rename = "i")]
    pub framework: FrameworkId,
    /// The suppressed roles.
    #[serde(rename = "r")]
    pub roles: Vec<Role>,
}

impl Apply for RolesSuppressed {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        let roles = self.roles.iter().cloned();
        state.alter_framework(self.framework, |framework| framework.suppressed.extend(roles));
    }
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
