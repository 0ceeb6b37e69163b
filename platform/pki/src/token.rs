//! The text of a join token: the masters' addresses, the CA's hash, and a secret.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::certificate::Role;
use crate::encoding::{fingerprint, hex, random};

const PREFIX: &str = "mesolith1";
/// The number of hexadecimal digits that detect a token that was copied incompletely.
const CHECKSUM_DIGITS: usize = 6;

/// What a host needs to join a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// What the host will run.
    pub role: Role,
    /// The masters' `host:port`.
    pub masters: Vec<String>,
    /// The SHA-256 hash of the CA's certificate.
    pub authority: String,
    /// The public name of the token.
    pub id: String,
    /// The secret, of which the cluster stores only a hash.
    pub secret: String,
}

/// The text is not a join token.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the join token is incomplete or malformed; copy all of it from the output of `mesolith init` or `mesolith node \
     token create`"
)]
pub struct TokenError;

impl JoinToken {
    /// Creates a token with a random id and secret.
    pub fn generate(role: Role, masters: Vec<String>, authority: String) -> Self {
        Self { role, masters, authority, id: hex(&random::<6>()), secret: hex(&random::<16>()) }
    }

    /// Replaces the id with the start of a hash.
    #[must_use]
    pub fn with_id(self, hash: &[u8; 32]) -> Self {
        Self { id: hex(&hash[..6]), ..self }
    }

    /// Returns the text that `mesolith join` takes.
    pub fn reveal(&self) -> String {
        let Self { role, masters, authority, id, secret } = self;
        let masters = URL_SAFE_NO_PAD.encode(masters.join(","));
        let text = format!("{PREFIX}.{role}.{id}.{masters}.{authority}.{secret}");
        format!("{text}.{}", &fingerprint(text.as_bytes())[..CHECKSUM_DIGITS])
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("id", &self.id).finish_non_exhaustive()
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let [PREFIX, role, id, masters, authority, secret, _] =
            text.split('.').collect::<Vec<_>>()[..]
        else {
            return Err(TokenError);
        };
        let masters =
            URL_SAFE_NO_PAD.decode(masters).ok().and_then(|it| String::from_utf8(it).ok());
        let token = Self {
            role: if role == "master" { Role::Master } else { Role::Agent },
            masters: masters.ok_or(TokenError)?.split(',').map(str::to_owned).collect(),
            authority: authority.to_owned(),
            id: id.to_owned(),
            secret: secret.to_owned(),
        };
        if token.reveal() == text { Ok(token) } else { Err(TokenError) }
    }
}
