//! Adds the commands of an administrator to a plan.

use serde::{Deserialize, Serialize};

use super::{Action, Plan, ServiceChange, Step};
use crate::rng::Rng;

/// A part of the platform's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The CA, join tokens and nodes.
    Nodes,
    /// Access tokens and single sign-on.
    People,
    /// Namespaces, members and administrators.
    Namespaces,
    /// Secrets that no service uses, their collection, and the rotation of keys.
    Secrets,
    /// The secret that services share.
    SharedSecret,
    /// Subnets and addresses.
    Network,
    /// The routes of services, and the confirmations of proxies.
    Routes,
    /// Pushed images, their collection, and the services that run them.
    Images,
    /// ACME, its server, and the certificates of routed hosts.
    Certificates,
}

impl Subject {
    /// All subjects.
    pub const ALL: [Self; 9] = [
        Self::Nodes,
        Self::People,
        Self::Namespaces,
        Self::Secrets,
        Self::SharedSecret,
        Self::Network,
        Self::Routes,
        Self::Images,
        Self::Certificates,
    ];
}

impl Plan {
    /// Adds commands about three subjects, so that each gets enough to build on one another. Some services get a secret.
    pub(super) fn add_platform(&mut self, rng: &mut Rng) {
        let subjects =
            [(); 3].map(|()| Subject::ALL[rng.below(Subject::ALL.len() as u64) as usize]);
        let is_shared = subjects.contains(&Subject::SharedSecret);
        let has_secret = [(); 8].map(|()| is_shared && rng.chance(600));
        let mut first = None;
        for (at, step) in self.steps.iter_mut().enumerate() {
            if let Action::ChangeService { pick, change: ServiceChange::Deploy(definition) } =
                &mut step.action
            {
                definition.has_secret = has_secret[usize::from(*pick) % has_secret.len()];
                first.get_or_insert(at);
            }
        }
        let Some(first) = first else { return };
        for _ in 0..rng.between(5, 15) {
            let action = Action::Administer { subject: subjects[rng.below(3) as usize] };
            let at = rng.between(first as u64 + 1, self.steps.len() as u64) as usize;
            self.steps.insert(at, Step { after_ms: rng.below(200), action });
        }
        if is_shared {
            let after_ms = std::mem::replace(&mut self.steps[first].after_ms, 500);
            let action = Action::Administer { subject: Subject::SharedSecret };
            self.steps.insert(first, Step { after_ms, action });
        }
    }
}
