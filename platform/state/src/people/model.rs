//! The stored form of a token and of the settings of single sign-on, with their limits.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::{Principal, Time};

use crate::Sealed;

/// The start of every principal that comes from single sign-on. No other principal can have it.
pub const SSO_PREFIX: &str = "sso:";
/// The context in which [`Sso::client_secret`] is sealed.
pub const CLIENT_SECRET_CONTEXT: &str = "sso/client-secret";
/// The maximum number of stored tokens.
pub const TOKENS_MAX: usize = 10_000;
/// The maximum number of valid tokens of one principal.
pub const TOKENS_PER_PRINCIPAL_MAX: usize = 100;
/// The maximum number of groups of one principal.
pub const GROUPS_MAX: usize = 256;
/// The maximum lifetime of a token: five years.
pub const LIFETIME_MS_MAX: u64 = 1827 * DAY_MS;
/// How long an expired or revoked token is retained.
pub const RETENTION_MS: u64 = 30 * DAY_MS;

const DAY_MS: u64 = 86_400_000;

/// The public part of a token.
pub type TokenId = Arc<str>;

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The principal that it authenticates.
    pub principal: Principal,
    /// The SHA-256 hash of its secret.
    pub hash: Bytes,
    /// How it was created.
    pub kind: Kind,
    /// The creator's note.
    pub description: String,
    /// The principal that created it.
    pub creator: Principal,
    /// The other principals that have created the token with which it was created, or an earlier one of that chain.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub issuers: BTreeSet<Principal>,
    /// The token that it was created with, if it depends on that one.
    pub parent: Option<TokenId>,
    /// Whether it is valid only while `--credentials` lists the principal.
    pub needs_credential: bool,
    /// When it was created.
    pub created: Time,
    /// When it expires.
    pub expires: Time,
    /// When it was revoked.
    pub revoked: Option<Time>,
}

/// How a token was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// By an explicit request.
    Token,
    /// By signing in. Signing out revokes it, and a newer session can displace it.
    Session,
}

/// An OIDC provider, and how its claims become principals and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sso {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The id under which the provider knows the cluster.
    pub client_id: String,
    /// Absent for a public client.
    pub client_secret: Option<Sealed>,
    /// The provider's CA certificates in PEM, if the public ones do not apply.
    pub ca: Option<String>,
    /// The claim that names the principal.
    pub username_claim: String,
    /// The claim that lists the groups.
    pub groups_claim: String,
    /// The scopes to request besides `openid`.
    pub scopes: Vec<String>,
    /// Unless it is empty, only the members of these groups can sign in.
    pub allowed_groups: Vec<String>,
    /// The lifetime of a session.
    pub session_ms: u64,
    /// Which email addresses can name a principal.
    #[serde(default, skip_serializing_if = "Addresses::is_default")]
    pub addresses: Addresses,
}

/// Which email addresses can name a principal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Addresses {
    /// All that the provider does not mark as unverified. Stored settings without the field have this.
    #[default]
    Undisputed,
    /// Those that the provider marks as verified.
    Verified,
    Any,
}

impl Addresses {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The start of a principal that may read only the masters' metrics.
pub(super) const METRICS_PREFIX: &str = "metrics:";

/// Returns whether a principal may read only the masters' metrics.
pub fn is_metrics_reader(principal: &str) -> bool {
    principal.starts_with(METRICS_PREFIX)
}

/// Returns whether a principal comes from single sign-on.
pub fn is_sso(principal: &str) -> bool {
    principal.starts_with(SSO_PREFIX)
}

/// Returns a principal of single sign-on in lower case, if it is an email address. Other names are case-sensitive.
pub(crate) fn normalized(principal: &str) -> Cow<'_, str> {
    let has_capitals = principal.contains(|it: char| it.is_ascii_uppercase());
    if has_capitals && is_sso(principal) && principal.contains('@') {
        principal.to_ascii_lowercase().into()
    } else {
        principal.into()
    }
}

impl Token {
    /// Iterates over the principals that may have received its secret from the masters.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &Principal> {
        self.issuers.iter().chain([&self.creator])
    }

    /// Returns when it stops or stopped being valid.
    pub fn end(&self) -> Time {
        self.revoked.map_or(self.expires, |it| it.min(self.expires))
    }

    /// Returns whether it has neither expired nor been revoked.
    pub fn is_valid(&self, now: Time) -> bool {
        self.revoked.is_none() && now < self.expires
    }
}

impl Kind {
    /// Returns the name that listings show.
    pub fn name(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::Session => "session",
        }
    }
}

impl Sso {
    /// Returns whether the sessions that `self` admitted are also valid under `next`.
    pub(super) fn admits_the_same_as(&self, next: &Self) -> bool {
        let is_kept = |it| next.allowed_groups.contains(it);
        let is_as_wide = next.allowed_groups.is_empty()
            || !self.allowed_groups.is_empty() && self.allowed_groups.iter().all(is_kept);
        let is_stricter = self.addresses == Addresses::Any && next.addresses != Addresses::Any;
        is_as_wide
            && !is_stricter
            && (&self.issuer, &self.client_id) == (&next.issuer, &next.client_id)
            && (&self.username_claim, &self.groups_claim)
                == (&next.username_claim, &next.groups_claim)
    }
}
