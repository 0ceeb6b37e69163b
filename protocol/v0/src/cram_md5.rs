//! CRAM-MD5 (RFC 2195), the SASL mechanism of v0 drivers. Mesos sends it without base64.

use subtle::ConstantTimeEq;

/// The SASL name of the mechanism.
pub const MECHANISM: &str = "CRAM-MD5";

const BLOCK_BYTES: usize = 64;

/// Computes a client's response to a challenge.
pub fn respond(principal: &str, secret: &str, challenge: &[u8]) -> String {
    format!("{principal} {:x}", hmac(secret.as_bytes(), challenge))
}

/// Returns the principal that `response` authenticates. `secret_of` looks up a principal's secret.
pub fn verify<'a, 'b>(
    challenge: &[u8],
    response: &'a [u8],
    secret_of: impl FnOnce(&str) -> Option<&'b str>,
) -> Option<&'a str> {
    let (principal, _) = std::str::from_utf8(response).ok()?.rsplit_once(' ')?;
    let secret = secret_of(principal);
    // An unknown principal costs the same work as a wrong secret.
    let expected = respond(principal, secret.unwrap_or_default(), challenge);
    (bool::from(expected.as_bytes().ct_eq(response)) && secret.is_some()).then_some(principal)
}

/// Computes HMAC-MD5 (RFC 2104).
fn hmac(secret: &[u8], text: &[u8]) -> md5::Digest {
    let hashed = md5::compute(secret);
    let secret = if secret.len() > BLOCK_BYTES { &hashed[..] } else { secret };
    let mut key = [0; BLOCK_BYTES];
    key[..secret.len()].copy_from_slice(secret);
    let round = |pad: u8, text: &[u8]| md5::compute([&key.map(|byte| byte ^ pad), text].concat());
    round(0x5c, &round(0x36, text)[..])
}
