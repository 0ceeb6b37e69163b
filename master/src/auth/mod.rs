//! Authentication, authorization and rate limiting of clients.

pub(crate) mod permissions;
pub(crate) mod rate_limit;

use std::sync::Arc;

use http::HeaderMap;
use protocol::access::{self, Acls, Credential, Credentials, CredentialsError, authorization};
use statemachine::Principal;

pub(crate) use permissions::Rights;

use crate::config::AccessFlags;

/// What this master knows of who somebody is and what he may do.
#[derive(Debug)]
pub(crate) struct Access {
    credentials: Credentials,
    acls: Option<Arc<Acls>>,
    /// Whose principals are proven.
    closed: Vec<Realm>,
}

/// Those who ask, as Mesos parts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Realm {
    /// Operators who only read.
    ReadOnly,
    /// Operators who may change something.
    ReadWrite,
    /// Frameworks.
    Scheduler,
    /// Agents.
    Agents,
}

impl Realm {
    /// Its name in challenges.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "mesos-master-readonly",
            Self::ReadWrite => "mesos-master-readwrite",
            Self::Scheduler => "mesos-master-scheduler",
            Self::Agents => "mesos-master-agents",
        }
    }
}

/// Why nobody can prove who he is.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A file with credentials is of no use.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// There is nothing to compare with.
    #[error("--{0} requires --credentials")]
    Unknown(&'static str),
}

/// Somebody has to prove who he is, and does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unproven(pub(crate) Realm);

impl Access {
    /// Reads what the flags name.
    ///
    /// # Errors
    /// A file cannot be read, or somebody has to prove who he is and cannot.
    pub(crate) fn load(flags: &AccessFlags) -> Result<Self, AccessError> {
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
        let closed = realms.iter().filter(|(is_closed, ..)| *is_closed);
        if let (Some((.., flag)), None) = (closed.clone().next(), &flags.credentials) {
            return Err(AccessError::Unknown(flag));
        }
        let credentials = flags.credentials.as_deref().map(Credentials::load).transpose()?;
        Ok(Self {
            credentials: credentials.unwrap_or_default(),
            acls: operators.acls.clone().map(Arc::new),
            closed: closed.map(|(_, realm, _)| *realm).collect(),
        })
    }

    /// Who somebody is; none where nobody has to prove that.
    pub(crate) fn authenticate(
        &self,
        realm: Realm,
        headers: &HeaderMap,
    ) -> Result<Option<Principal>, Unproven> {
        if !self.closed.contains(&realm) {
            return Ok(None);
        }
        let principal = self.credentials.find(authorization(headers));
        principal.map(|principal| Some(principal.into())).ok_or(Unproven(realm))
    }

    /// Checks whether a realm requires authentication.
    pub(crate) fn requires(&self, realm: Realm) -> bool {
        self.closed.contains(&realm)
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// What somebody may do.
    pub(crate) fn rights(&self, principal: Option<&Principal>) -> Rights {
        Rights(access::Rights::new(self.acls.clone(), principal.map(|it| it.0.clone())))
    }
}

/// Whether a request to the quorum comes from who may speak for a master.
pub(crate) fn is_master(own: Option<&Credential>, headers: &HeaderMap) -> bool {
    own.is_none_or(|own| own.is_proven_by(authorization(headers)))
}
