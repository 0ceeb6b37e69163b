//! The bodies of `/api/auth`.

use platform_state::people::{Addresses, Sso, Token};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::token::timestamp;

/// The default lifetime of a token: 90 days.
pub const TOKEN_SECONDS: u64 = 90 * 86_400;
/// The default lifetime of a session: 12 hours.
pub const SESSION_SECONDS: u64 = 12 * 3600;

/// How a client can sign in.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of a response")]
pub struct Methods {
    /// Whether any route requires authentication.
    pub authenticates: bool,
    /// Whether the web UI shows its own form instead of the browser's password prompt.
    pub has_form: bool,
    /// Whether the masters have `--credentials`.
    pub has_passwords: bool,
    /// Whether single sign-on is configured.
    pub has_sso: bool,
}

/// The sender of a request, as the master sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Identity {
    /// Absent if the cluster has no authentication.
    pub principal: Option<String>,
    /// Whether the principal is an administrator.
    pub administrator: bool,
    /// The provider's groups.
    pub groups: Vec<String>,
    /// The namespaces that the principal is a member of, each with `viewer` or `operator`.
    pub namespaces: std::collections::BTreeMap<String, String>,
    /// The token of the request.
    pub token: Option<TokenInfo>,
}

/// A request to create a token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct NewToken {
    /// By default, the sender.
    pub principal: Option<String>,
    /// By default, [`TOKEN_SECONDS`].
    pub ttl_seconds: Option<u64>,
    /// A note for listings.
    pub description: String,
}

/// A token without its secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenInfo {
    /// The public part of the token.
    pub id: String,
    /// The principal that it authenticates.
    pub principal: String,
    /// `token` or `session`.
    pub kind: String,
    /// `valid`, `expired` or `revoked`.
    pub state: String,
    /// The creator's note.
    pub description: String,
    /// The principal that created it.
    pub creator: String,
    /// The token that it expires and is revoked with.
    pub parent: Option<String>,
    /// In RFC 3339.
    pub created: String,
    /// In RFC 3339.
    pub expires: String,
}

/// A new token. This is the only response that has its secret.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// The complete token or, for the web UI, the page's half.
    pub token: String,
    /// The other fields.
    #[serde(flatten)]
    pub info: TokenInfo,
}

/// The tokens that were listed or revoked.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Tokens {
    /// Oldest first.
    pub tokens: Vec<TokenInfo>,
}

/// The settings of single sign-on.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct SsoSettings {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The id under which the provider knows the cluster.
    pub client_id: String,
    /// Responses have asterisks instead.
    pub client_secret: Option<String>,
    /// The provider's CA certificates in PEM.
    pub ca: Option<String>,
    /// By default, `email`.
    pub username_claim: Option<String>,
    /// By default, `groups`.
    pub groups_claim: Option<String>,
    /// By default, those of `email`, `profile` and `groups` that the provider supports.
    pub scopes: Vec<String>,
    /// Unless it is empty, only the members of these groups can sign in.
    pub allowed_groups: Vec<String>,
    /// By default, [`SESSION_SECONDS`].
    pub session_seconds: Option<u64>,
    /// Accepts an issuer without TLS that is not on the loopback interface.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allow_http: bool,
    /// Accepts an email address that the provider has not verified. By default, `false`. Stored settings without
    /// it accept an address unless the provider marks it as unverified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_unverified_email: Option<bool>,
}

/// A request to start the authorization code flow.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Start {
    /// Where the provider sends the browser afterwards. It must be registered there.
    pub redirect_uri: String,
}

/// A started authorization code flow. The client keeps it, so any master can finish it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Authorization {
    /// The provider's page to open.
    pub url: String,
    /// The value that the client must find in the `state` parameter of the redirect.
    pub state: String,
    /// For [`Finish`].
    pub nonce: String,
    /// The PKCE verifier, for [`Finish`].
    pub verifier: String,
}

/// A request to exchange an authorization code for a session.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Finish {
    /// The `code` parameter of the redirect.
    pub code: String,
    /// As in [`Start`].
    pub redirect_uri: String,
    /// As in [`Authorization`].
    pub nonce: String,
    /// As in [`Authorization`].
    pub verifier: String,
}

/// A started device flow.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "DeviceFlow")]
pub struct Device {
    /// For [`Poll`].
    pub device_code: String,
    /// The code that the user enters or confirms.
    pub user_code: String,
    /// The provider's page to open.
    pub url: String,
    /// The pause between two polls.
    pub interval_seconds: u64,
    /// The lifetime of the codes.
    pub expires_seconds: u64,
}

/// A request to exchange a device code for a session.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Poll {
    /// As in [`Device`].
    pub device_code: String,
}

/// The response to a [`Poll`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Polled {
    /// Absent until the user has confirmed the code.
    pub session: Option<CreatedToken>,
    /// Whether the provider asks for longer pauses.
    pub slow_down: bool,
}

impl TokenInfo {
    /// Describes a stored token.
    pub fn of(id: &str, token: &Token, now: Time) -> Self {
        let state = match token.revoked {
            Some(_) => "revoked",
            None if token.is_valid(now) => "valid",
            None => "expired",
        };
        Self {
            id: id.to_owned(),
            principal: token.principal.to_string(),
            kind: token.kind.name().to_owned(),
            state: state.to_owned(),
            description: token.description.clone(),
            creator: token.creator.to_string(),
            parent: token.parent.as_deref().map(str::to_owned),
            created: timestamp(token.created),
            expires: timestamp(token.expires),
        }
    }
}

impl SsoSettings {
    /// Describes the stored settings without the secret.
    pub fn of(sso: &Sso) -> Self {
        Self {
            issuer: sso.issuer.clone(),
            client_id: sso.client_id.clone(),
            client_secret: sso.client_secret.as_ref().map(|_| "***".to_owned()),
            ca: sso.ca.clone(),
            username_claim: Some(sso.username_claim.clone()),
            groups_claim: Some(sso.groups_claim.clone()),
            scopes: sso.scopes.clone(),
            allowed_groups: sso.allowed_groups.clone(),
            session_seconds: Some(sso.session_ms / 1000),
            allow_http: false,
            trust_unverified_email: (sso.addresses != Addresses::Undisputed)
                .then_some(sso.addresses == Addresses::Any),
        }
    }

    /// Returns the stored form, without the secret.
    pub fn stored(&self) -> Sso {
        Sso {
            issuer: self.issuer.clone(),
            client_id: self.client_id.clone(),
            client_secret: None,
            ca: self.ca.clone(),
            username_claim: self.username_claim.clone().unwrap_or_else(|| "email".into()),
            groups_claim: self.groups_claim.clone().unwrap_or_else(|| "groups".into()),
            scopes: self.scopes.clone(),
            allowed_groups: self.allowed_groups.clone(),
            session_ms: self.session_seconds.unwrap_or(SESSION_SECONDS).saturating_mul(1000),
            addresses: if self.trust_unverified_email == Some(true) {
                Addresses::Any
            } else {
                Addresses::Verified
            },
        }
    }
}

impl std::fmt::Debug for SsoSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SsoSettings").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedToken").field("info", &self.info).finish_non_exhaustive()
    }
}
