//! Executor authentication tokens: JWTs (RFC 7519) with framework, executor and container claims, signed with
//! HMAC-SHA256.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac::{HMAC_SHA256, Key, sign, verify};
use serde::{Deserialize, Serialize};

/// Where an executor finds its token.
pub const VARIABLE: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";
const ALGORITHM: &str = "HS256";

/// Signs and checks tokens.
#[derive(Debug, Clone)]
pub struct Tokens(Key);

/// Whose a token is, in the words of Mesos's own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    #[serde(rename = "fid")]
    pub framework: String,
    #[serde(rename = "eid")]
    pub executor: String,
    #[serde(rename = "cid")]
    pub container: String,
}

#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
    typ: Option<String>,
}

impl Tokens {
    /// Creates a signer, or returns `None` if the key is empty.
    pub fn new(key: &[u8]) -> Option<Self> {
        (!key.is_empty()).then(|| Self(Key::new(HMAC_SHA256, key)))
    }

    pub fn sign(&self, claims: &Claims) -> String {
        let header = Header { alg: ALGORITHM.to_owned(), typ: Some("JWT".to_owned()) };
        // Text of known names cannot fail to be JSON.
        let part = |value: Result<Vec<u8>, _>| BASE64.encode(value.unwrap_or_default());
        let signed =
            [part(serde_json::to_vec(&header)), part(serde_json::to_vec(claims))].join(".");
        let signature = BASE64.encode(sign(&self.0, signed.as_bytes()));
        format!("{signed}.{signature}")
    }

    /// What a token claims, if this agent's key has signed it.
    pub fn read_claims(&self, token: &str) -> Option<Claims> {
        let (signed, signature) = token.rsplit_once('.')?;
        verify(&self.0, signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        let (header, claims) = signed.split_once('.')?;
        let header: Header = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
        let claims = BASE64.decode(claims).ok()?;
        (header.alg == ALGORITHM).then(|| serde_json::from_slice(&claims).ok()).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(key: &str) -> Tokens {
        Tokens(Key::new(HMAC_SHA256, key.as_bytes()))
    }

    #[test]
    fn tokens_are_known_to_who_has_signed_them() {
        let claims = Claims {
            framework: "f".to_owned(),
            executor: "e.1".to_owned(),
            container: "c".to_owned(),
        };
        let token = tokens("key").sign(&claims);
        assert_eq!(tokens("key").read_claims(&token), Some(claims));
        assert_eq!(tokens("other").read_claims(&token), None);
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        for wrong in
            ["", ".", "..", signed, &format!("{signed}x.{signature}"), &format!("{signed}.")]
        {
            assert_eq!(tokens("key").read_claims(wrong), None, "{wrong}");
        }
    }

    /// Made by another implementation of the same.
    #[test]
    fn others_understand_them() {
        let token = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJmaWQiOiJmIiwiZWlkIjoiZSIsImNpZCI6ImMifQ.\
                     hc0je2ncpa6Uk3myXdfLQr_AWbq_rG9tmfWp7efSakw";
        let claims = tokens("key").read_claims(token).expect("signed with this key");
        assert_eq!(claims.container, "c");
        assert_eq!(tokens("key").sign(&claims), token);
    }
}
