//! Authentication, authorization and rate limiting of clients.

pub(crate) mod committed;
mod frameworks;
mod grants;
pub(crate) mod peer;
pub(crate) mod permissions;
pub(crate) mod rate_limit;
pub(crate) mod task_token;
pub(crate) mod tokens;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use http::HeaderMap;
use modules::{Authenticators, Authorizer, LoadError, Modules};
use protocol::access::{self, Credentials, CredentialsError};
use protocol_server::security::Security;
use statemachine::Principal;

pub(crate) use permissions::Permissions;

use crate::config::{AccessFlags, ModuleFlags};

/// Authenticates and authorizes clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) security: Arc<Security>,
    /// The realms that require authentication.
    authenticated_realms: Vec<Realm>,
    operators: Authenticators,
    schedulers: Authenticators,
    agents: Authenticators,
    authorizer: Option<Authorizer>,
    committed: Arc<OnceLock<Weak<dyn committed::Committed>>>,
    strict_acls: grants::StrictAcls,
    granted_acls: frameworks::GrantedAcls,
    is_managed: bool,
    accepts_unmanaged_agents: bool,
    /// Whether the leader rejects this master as a node.
    pub(crate) is_rejected_node: Arc<AtomicBool>,
}

/// Mesos's authentication realms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Realm {
    /// Read-only operator endpoints.
    ReadOnly,
    /// Operator endpoints that can change the state.
    ReadWrite,
    /// The scheduler API.
    Scheduler,
    /// Agent registration.
    Agents,
    /// The built-in scheduler's API. It runs commands, so it requires authentication if any of the first three does.
    Services,
}

impl Realm {
    /// Returns the realm's name for `WWW-Authenticate` challenges.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "mesos-master-readonly",
            Self::ReadWrite | Self::Services => "mesos-master-readwrite",
            Self::Scheduler => "mesos-master-scheduler",
            Self::Agents => "mesos-master-agents",
        }
    }
}

/// An invalid authentication configuration.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A credentials file is unreadable or invalid.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// A flag requires authentication, but `--credentials` is not set.
    #[error("--{0} requires --credentials")]
    Unknown(&'static str),
}

/// A request failed authentication in this realm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unauthenticated(pub(crate) Realm);

impl Access {
    /// Fails if authentication is required without `--credentials`.
    pub(crate) fn new(
        flags: &AccessFlags,
        modules: &ModuleFlags,
        security: Arc<Security>,
    ) -> Result<Self, AccessError> {
        let operators = &flags.operators;
        let realms = [
            (operators.authenticate_http_readonly, Realm::ReadOnly, "authenticate-http-readonly"),
            (
                operators.authenticate_http_readwrite,
                Realm::ReadWrite,
                "authenticate-http-readwrite",
            ),
            (flags.authenticate_http_frameworks, Realm::Scheduler, "authenticate-http-frameworks"),
            (flags.authenticate_agents, Realm::Agents, "authenticate-agents"),
        ];
        let authenticated_realms = realms.iter().filter(|(is_required, ..)| *is_required);
        let uses_credentials = |realm| match realm {
            Realm::ReadOnly | Realm::ReadWrite => {
                Authenticators::has_basic(&modules.http_authenticators)
            }
            Realm::Scheduler => Authenticators::has_basic(&modules.http_framework_authenticators),
            Realm::Agents | Realm::Services => true,
        };
        let basic = authenticated_realms.clone().find(|(_, realm, _)| uses_credentials(*realm));
        if let (Some((.., flag)), None) = (basic, &flags.credentials) {
            return Err(AccessError::Unknown(flag));
        }
        Ok(Self {
            security,
            authenticated_realms: authenticated_realms.map(|(_, realm, _)| *realm).collect(),
            ..Self::default()
        })
    }

    /// Installs the authenticator and authorizer modules that the flags select.
    pub(crate) fn with_modules(
        self,
        flags: &ModuleFlags,
        modules: &Modules,
    ) -> Result<Self, LoadError> {
        let select = |flag, names| Authenticators::select(modules, flag, names);
        Ok(Self {
            operators: select("http-authenticators", &flags.http_authenticators)?,
            schedulers: select(
                "http-framework-authenticators",
                &flags.http_framework_authenticators,
            )?,
            authorizer: Authorizer::select(modules, "authorizers", &flags.authorizers)?,
            ..self
        })
    }

    /// Returns the authenticated principal, or `None` if the realm requires no authentication.
    pub(crate) async fn authenticate(
        &self,
        realm: Realm,
        headers: &HeaderMap,
    ) -> Result<Option<Principal>, Unauthenticated> {
        if let Some(result) = self.by_certificate(realm, headers) {
            return result;
        }
        let Some(realm) = self.enforced(realm) else { return Ok(None) };
        if realm != Realm::Agents && tokens::presented(headers).is_some() {
            return self.principal_of(headers).map(Some).ok_or(Unauthenticated(realm));
        }
        let authenticators = match realm {
            Realm::ReadOnly | Realm::ReadWrite | Realm::Services => &self.operators,
            Realm::Scheduler => &self.schedulers,
            Realm::Agents => &self.agents,
        };
        let principal =
            authenticators.authenticate(realm.name(), headers, &self.credentials()).await;
        principal.map(|principal| Some(principal.into())).ok_or(Unauthenticated(realm))
    }

    /// Checks whether a realm requires authentication.
    pub(crate) fn requires(&self, realm: Realm) -> bool {
        self.enforced(realm).is_some()
    }

    /// Returns the realm whose authenticators check requests to `realm`, if any do.
    fn enforced(&self, realm: Realm) -> Option<Realm> {
        let candidates = match realm {
            Realm::Services => &[Realm::ReadWrite, Realm::Scheduler, Realm::ReadOnly][..],
            _ => &[realm],
        };
        candidates.iter().copied().find(|it| self.authenticated_realms.contains(it))
    }

    /// Checks whether any realm requires authentication.
    pub(crate) fn requires_any(&self) -> bool {
        !self.authenticated_realms.is_empty()
    }

    /// Returns the credentials that are currently accepted.
    pub(crate) fn credentials(&self) -> Arc<Credentials> {
        self.security.credentials()
    }

    /// Returns the ACLs that apply to a principal.
    pub(crate) fn acls(&self, principal: Option<&Principal>) -> Option<Arc<access::Acls>> {
        match &self.authorizer {
            Some(authorizer) => Some(authorizer.acls_blocking(principal.map(|it| &*it.0))),
            None => self.security.acls(),
        }
    }
}
