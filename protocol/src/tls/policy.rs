//! The cipher list and server verification of a daemon's cluster connections.

use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::{CipherSuite, SupportedCipherSuite};

/// The supported TLS 1.2 suites, each with its OpenSSL name and the keywords that select it.
const SUITES: [(CipherSuite, &str); 6] = [
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        "ECDHE-ECDSA-AES256-GCM-SHA384 ECDSA aECDSA AES AES256 AESGCM",
    ),
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        "ECDHE-ECDSA-AES128-GCM-SHA256 ECDSA aECDSA AES AES128 AESGCM",
    ),
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        "ECDHE-ECDSA-CHACHA20-POLY1305 ECDSA aECDSA CHACHA20",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        "ECDHE-RSA-AES256-GCM-SHA384 aRSA AES AES256 AESGCM",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        "ECDHE-RSA-AES128-GCM-SHA256 aRSA AES AES128 AESGCM",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        "ECDHE-RSA-CHACHA20-POLY1305 aRSA CHACHA20",
    ),
];
/// The keywords that select all of them.
const COMMON_KEYWORDS: &str = "ALL DEFAULT HIGH TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH";

static INSTALLED: OnceLock<Policy> = OnceLock::new();

/// Settings that [`Tls::load`](super::Tls::load) applies in addition to its flags. As in OpenSSL, they are process-wide.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The TLS 1.2 cipher suites. All supported ones if unset.
    pub ciphers: Option<CipherList>,
    /// Accept any server certificate on connections to masters, agents, schedulers and executors.
    pub skips_server_verification: bool,
}

impl Policy {
    /// Applies this policy to every later [`Tls::load`](super::Tls::load). Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    pub(super) fn installed() -> Self {
        INSTALLED.get().cloned().unwrap_or_default()
    }

    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = http_client::tls::provider();
        if let Some(CipherList(allowed)) = &self.ciphers {
            let is_tls13 = |it: &SupportedCipherSuite| it.tls13().is_some();
            provider.cipher_suites.retain(|it| is_tls13(it) || allowed.contains(&it.suite()));
        }
        Arc::new(provider)
    }
}

/// The supported suites that an OpenSSL cipher string allows. As in OpenSSL, it does not affect TLS 1.3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CipherList(Vec<CipherSuite>);

/// A cipher string allows no supported suite.
#[derive(Debug, thiserror::Error)]
#[error(
    "allows no supported cipher; add an ECDHE suite with AES-GCM or ChaCha20, such as ECDHE-RSA-AES128-GCM-SHA256"
)]
pub struct NoSupportedCipher;

impl FromStr for CipherList {
    type Err = NoSupportedCipher;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_allowed = |keywords: &str| {
            let has = |word: &str| {
                keywords.split(' ').chain(COMMON_KEYWORDS.split(' ')).any(|it| it == word)
            };
            let matches = |selector: &str| selector.split('+').all(has);
            let mut is_listed = false;
            for rule in text.split([':', ',', ' ']) {
                match rule.split_at_checked(1) {
                    Some(("!", selector)) if matches(selector) => return false,
                    Some(("-", selector)) if matches(selector) => is_listed = false,
                    _ => is_listed |= matches(rule),
                }
            }
            is_listed
        };
        let allowed = SUITES.iter().filter(|(_, keywords)| is_allowed(keywords));
        let allowed: Vec<_> = allowed.map(|(suite, _)| *suite).collect();
        if allowed.is_empty() { Err(NoSupportedCipher) } else { Ok(Self(allowed)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_strings_select_suites_as_in_openssl() {
        for (text, expected) in [
            ("ECDHE-RSA-AES128-GCM-SHA256:AES128-SHA", &[4][..]),
            ("HIGH:!aNULL:!MD5:!RSA:@STRENGTH", &[0, 1, 2, 3, 4, 5]),
            ("EECDH+AESGCM:!AES128", &[0, 3]),
            ("ALL:-aRSA:CHACHA20:+AES", &[0, 1, 2, 5]),
            ("!ECDSA:ALL", &[3, 4, 5]),
            ("AES128-SHA:RC4-SHA", &[]),
            ("é", &[]),
        ] {
            let expected: Vec<_> = expected.iter().map(|index: &usize| SUITES[*index].0).collect();
            assert_eq!(text.parse().map_or(Vec::new(), |CipherList(it)| it), expected, "{text}");
        }
        let policy = Policy { ciphers: "aRSA+CHACHA20".parse().ok(), ..Policy::default() };
        assert_eq!(
            policy.provider().cipher_suites.iter().filter(|it| it.tls13().is_none()).count(),
            1
        );
    }
}
