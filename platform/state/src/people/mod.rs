//! Access tokens and single sign-on.

mod commands;
mod model;
mod subjects;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::{Principal, Time};

pub use self::commands::{Command, NewToken, check_principal};
pub(crate) use self::commands::{decide, revoke};
pub(crate) use self::model::normalized;
pub use self::model::{
    Addresses, CLIENT_SECRET_CONTEXT, GROUPS_MAX, Kind, LIFETIME_MS_MAX, RETENTION_MS, SSO_PREFIX,
    Sso, TOKENS_MAX, TOKENS_PER_PRINCIPAL_MAX, Token, TokenId, is_metrics_reader, is_sso,
};
pub use self::subjects::{Binding, SUBJECTS_MAX, User};
use crate::{Facts, Sealed};

/// Access tokens and single sign-on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Includes recently expired and revoked tokens, so that their errors can name the cause.
    tokens: OrdMap<TokenId, Arc<Token>>,
    /// The provider's groups at each principal's last sign-in.
    groups: OrdMap<Principal, Vec<Arc<str>>>,
    sso: Option<Arc<Sso>>,
    /// By the normalized principal.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    subjects: subjects::Subjects,
    /// Whether the whole cluster was restored, and no administrator has confirmed the access in its backup yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_suspended: bool,
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// A token was created.
        TokenCreated { id: TokenId, token: Arc<Token> },
        /// Tokens were revoked.
        TokensRevoked { ids: Vec<TokenId> },
        /// Expired or revoked tokens were deleted.
        TokensPruned { ids: Vec<TokenId> },
        /// A principal signed in with other groups than before.
        GroupsRecorded { principal: Principal, groups: Vec<Arc<str>> },
        /// Single sign-on was configured or removed.
        SsoConfigured { sso: Option<Arc<Sso>> },
        /// An account signed in for the first time.
        SubjectBound { binding: Arc<Binding> },
        /// A principal, or with `None` every principal, is free for another account.
        SubjectForgotten { principal: Option<Principal> },
        /// The restored cluster accepts no token or permission of its backup. It needs feature level 8.
        AccessSuspended {},
        /// An administrator has confirmed the restore.
        AccessResumed {},
    }
}

impl State {
    /// Returns the principal of a user: that of its first sign-in, whatever its name is now.
    pub fn principal_of(&self, sso: &Sso, user: &User) -> Principal {
        subjects::principal_of(&self.subjects, sso, user)
    }

    /// Returns a token, which may have expired or been revoked.
    pub fn token(&self, id: &str) -> Option<&Arc<Token>> {
        self.tokens.get(id)
    }

    /// Iterates over all tokens, including the expired and revoked ones that are retained.
    pub fn tokens(&self) -> impl Iterator<Item = (&TokenId, &Arc<Token>)> {
        self.tokens.iter()
    }

    /// Returns the groups that the provider reported at a principal's last sign-in.
    pub fn groups_of(&self, principal: &Principal) -> &[Arc<str>] {
        self.groups.get(principal).map_or(&[], Vec::as_slice)
    }

    /// Returns the settings of single sign-on.
    pub fn sso(&self) -> Option<&Arc<Sso>> {
        self.sso.as_ref()
    }

    /// Checks the invariants.
    pub fn check(&self) -> Result<(), String> {
        for (id, token) in &self.tokens {
            let parent = token.parent.as_ref().and_then(|it| self.tokens.get(it));
            if parent.is_some_and(|it| it.principal != token.principal || it.end() < token.end()) {
                return Err(format!("token {id} gives more than its parent"));
            }
            if token.principal.starts_with("node:") {
                return Err(format!("token {id} belongs to a node"));
            }
        }
        if self.tokens.len() > TOKENS_MAX {
            return Err(format!("there are more than {TOKENS_MAX} tokens"));
        }
        let is_stray = |it: &&Principal| !is_sso(it) || !self.has_tokens(it);
        self.groups.keys().find(is_stray).map_or(Ok(()), |it| Err(format!("{it} has stray groups")))
    }

    /// Visits every sealed value, for the rotation of keys.
    pub fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        self.sso
            .iter_mut()
            .filter_map(|it| Arc::make_mut(it).client_secret.as_mut())
            .for_each(visit);
    }

    fn has_tokens(&self, principal: &Principal) -> bool {
        self.tokens.values().any(|it| it.principal == *principal)
    }

    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::TokenCreated { id, token } => {
                self.tokens.insert(id.clone(), token.clone());
            }
            Event::TokensRevoked { ids } => {
                for id in ids {
                    if let Some(token) = self.tokens.get_mut(id) {
                        Arc::make_mut(token).revoked.get_or_insert(at);
                    }
                }
            }
            Event::TokensPruned { ids } => {
                for id in ids {
                    self.tokens.remove(id);
                }
                let owners: BTreeSet<_> = self.tokens.values().map(|it| &it.principal).collect();
                let groups = std::mem::take(&mut self.groups).into_iter();
                self.groups = groups.filter(|(it, _)| owners.contains(it)).collect();
            }
            Event::GroupsRecorded { principal, groups } => {
                self.groups.insert(principal.clone(), groups.clone());
            }
            Event::SsoConfigured { sso } => self.sso.clone_from(sso),
            Event::SubjectBound { binding } => {
                self.subjects.insert(normalized(&binding.principal).into(), binding.clone());
            }
            Event::SubjectForgotten { principal: Some(principal) } => {
                self.subjects.remove(&*normalized(principal));
            }
            Event::SubjectForgotten { principal: None } => self.subjects.clear(),
            Event::AccessSuspended {} => self.is_suspended = true,
            Event::AccessResumed {} => self.is_suspended = false,
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::TokenCreated { id, token } => vec![
                ("token", id.to_string()),
                ("for", token.principal.to_string()),
                ("kind", token.kind.name().to_owned()),
                ("ttl_seconds", (token.expires.since_ms(token.created) / 1000).to_string()),
            ],
            Self::TokensRevoked { ids } => vec![("tokens", ids.join(","))],
            Self::TokensPruned { ids } => vec![("count", ids.len().to_string())],
            Self::GroupsRecorded { principal, groups } => {
                vec![("of", principal.to_string()), ("groups", groups.join(","))]
            }
            Self::SubjectBound { binding } => vec![
                ("of", binding.principal.to_string()),
                ("issuer", binding.issuer.clone()),
                ("subject", binding.subject.clone()),
            ],
            Self::SubjectForgotten { principal } => {
                principal.iter().map(|it| ("of", it.to_string())).collect()
            }
            Self::AccessSuspended {} | Self::AccessResumed {} => Vec::new(),
            Self::SsoConfigured { sso } => {
                vec![("issuer", sso.as_ref().map_or("none", |it| &it.issuer).to_owned())]
            }
        }
    }
}
