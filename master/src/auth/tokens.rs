//! Authenticates the holders of access tokens.

use http::HeaderMap;
use identity::token::{Bearer, TokenError};
use protocol::access::authorization;
use scheduler_api::permissions::is_administrator;
use statemachine::Principal;

use super::Access;

/// Returns the token of a request, or `None` if it has other credentials or none.
pub(crate) fn presented(headers: &HeaderMap) -> Option<Result<Bearer, TokenError>> {
    Bearer::in_header(authorization(headers))
}

impl Access {
    /// Returns the principal of a valid token.
    pub(crate) fn verify(&self, bearer: &Bearer) -> Result<Principal, TokenError> {
        let unknown = || TokenError::Unknown(bearer.id().to_owned());
        let (platform, now) = self.platform().zip(self.time()).ok_or_else(unknown)?;
        if let Some(sealed) = bearer.sealed() {
            let (principal, expires) = self.task_token(&sealed).ok_or_else(unknown)??;
            let cause = || format!("the token of {principal} has expired; read its file again");
            return if now < expires { Ok(principal) } else { Err(TokenError::Ended(cause())) };
        }
        let token = bearer.verify(&platform.people, now)?;
        if token.needs_credential && self.credentials().secret(&token.principal).is_none() {
            return Err(TokenError::Ended(format!(
                "token {} was created with the password of {}, which --credentials no longer lists; ask an \
                 administrator",
                bearer.id(),
                token.principal
            )));
        }
        if let Some(restored_at) = self.suspended_at()
            && (token.created <= restored_at
                || !is_administrator(&self.permissions(Some(&token.principal))))
        {
            let login = if self.is_managed {
                "`sudo mesolith node login` on a master's host"
            } else {
                "a password of --credentials"
            };
            return Err(TokenError::Ended(format!(
                "the masters were restored, and accept only administrators that use {login}; ask one to run \
                 `mesolith backup confirm-restore`"
            )));
        }
        Ok(token.principal.clone())
    }

    /// Checks that a stream that was opened with a token may stay open. That of a task lasts as long as the task, whose
    /// token is renewed meanwhile.
    pub(crate) fn verify_stream(&self, bearer: &Bearer) -> Result<(), TokenError> {
        match bearer.sealed().and_then(|sealed| self.task_token(&sealed)) {
            Some(opened) => opened.map(drop),
            None => self.verify(bearer).map(drop),
        }
    }

    /// Returns the principal of a request's token or of its password in `--credentials`. No module is asked.
    pub(crate) fn principal_of(&self, headers: &HeaderMap) -> Option<Principal> {
        match presented(headers) {
            Some(bearer) => self.verify(&bearer.ok()?).ok(),
            None => match self.by_certificate(super::Realm::ReadWrite, headers) {
                Some(principal) => principal.ok()?,
                None => self.credentials().find(authorization(headers)).map(Into::into),
            },
        }
    }
}
