//! Establishes trust in a cluster's CA from its hash.

use anyhow::{anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::context::certificates;
use super::leader::{Leader, LeaderError};
use crate::say::chain;

const PEM_LINE_CHARS: usize = 64;

/// Returns the SHA-256 hash of the first certificate.
pub(crate) fn ca_hash(trusted: &str) -> Option<String> {
    certificates(trusted).ok()?.first().map(|it| pki::fingerprint(it))
}

/// Encodes a certificate.
pub(super) fn pem(der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let lines: Vec<_> =
        text.as_bytes().chunks(PEM_LINE_CHARS).map(String::from_utf8_lossy).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Returns the CAs that the first reachable master claims to have.
async fn unverified(leader: &Leader) -> anyhow::Result<String> {
    let mut failure = anyhow!("no master is configured");
    for master in leader.addresses().await? {
        match pki::client::fetch_authority(master.as_str()).await {
            Ok(cluster) => return Ok(cluster.trusted),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

/// Returns the cluster's CA certificate with this hash.
pub(crate) async fn fetch_ca(leader: &Leader, hash: &str) -> anyhow::Result<String> {
    let hash = hash.trim_start_matches("sha256:").replace(':', "").to_lowercase();
    ensure!(
        hash.len() == 64 && hash.bytes().all(|it| it.is_ascii_hexdigit()),
        "--ca-hash must be 64 hexadecimal digits, as `mesolith whoami` shows them"
    );
    let all = certificates(&unverified(leader).await?)?;
    let Some(found) = all.iter().find(|it| pki::fingerprint(it) == hash) else {
        bail!(
            "the cluster's CA does not match --ca-hash: the CA was rotated, the hash is another cluster's, or the \
             connection is intercepted; ask an administrator for the hash that `mesolith whoami` shows"
        );
    };
    Ok(pem(found))
}

/// Explains the failure of a request without the cluster's CA, if the cluster has one of its own.
pub(crate) async fn explain_trust(leader: &Leader, error: anyhow::Error) -> anyhow::Error {
    let Some(hash) = unverified(leader).await.ok().as_deref().and_then(ca_hash) else {
        // The remedies of other commands do not apply.
        let error: anyhow::Error = match error.downcast::<LeaderError>() {
            Ok(LeaderError::Unreachable(cause)) => cause.into(),
            Ok(other) => other.into(),
            Err(other) => other,
        };
        return anyhow!(
            "{}; check the address and the port, which is 5050 by default; \
             if the masters use TLS, pass --ssl-ca-file, or put https:// before their addresses",
            chain(&error)
        );
    };
    anyhow!(
        "the masters use TLS with their own CA; if `mesolith whoami` shows the same hash to an administrator, pass \
         --ca-hash {hash}"
    )
}
