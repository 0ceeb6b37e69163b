//! Validates an ID token, as in section 3.1.3.7 of OIDC Core. `ring` verifies the signature.

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ring::hmac;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

/// Some providers pad the numbers of their keys.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The requirements that a token must meet.
pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    /// The key of the HMAC algorithms.
    pub(super) client_secret: Option<&'a str>,
    pub(super) algorithms: &'a [String],
    /// The provider's JSON Web Keys.
    pub(super) keys: &'a [Value],
    /// The device flow has none.
    pub(super) nonce: Option<&'a str>,
    pub(super) now_seconds: f64,
}

impl Expected<'_> {
    /// Returns the claims of a valid token, or else the requirement that it fails.
    pub(super) fn validate(&self, token: &str) -> Result<Value, &'static str> {
        const MALFORMED: &str = "it is not a signed JWT";
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let parse = |part| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let (header, claims) = parse(header).zip(parse(claims)).ok_or(MALFORMED)?;
        let signature = BASE64.decode(signature).map_err(|_| MALFORMED)?;
        let kind = header["typ"].as_str().unwrap_or("jwt").to_ascii_lowercase();
        let audiences =
            claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let requirements = [
            (matches!(kind.trim_start_matches("application/"), "jwt" | "jose"), "wrong type"),
            (header["crit"].is_null() && header["cty"].is_null(), "unsupported header"),
            (self.algorithms.iter().any(|name| header["alg"] == *name), "unannounced algorithm"),
            (
                self.is_signed(&header, signed.as_bytes(), &signature),
                "no key verifies its signature",
            ),
            (claims["iss"] == self.issuer, "wrong issuer"),
            // The token came from the provider's own endpoint, so it may have further audiences.
            (audiences.iter().any(|audience| audience == self.client_id), "wrong audience"),
            (claims["exp"].as_f64().is_some_and(|expiry| self.now_seconds < expiry), "expired"),
            (self.nonce.is_none_or(|nonce| claims["nonce"] == nonce), "wrong nonce"),
            (claims["sub"].is_string(), "no subject"),
        ];
        requirements.iter().find(|(is_met, _)| !is_met).map_or(Ok(claims), |(_, cause)| Err(*cause))
    }

    fn is_signed(&self, header: &Value, message: &[u8], signature: &[u8]) -> bool {
        let algorithm = match header["alg"].as_str().unwrap_or_default() {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            "HS512" => hmac::HMAC_SHA512,
            name => {
                return (self.keys.iter())
                    .filter(|key| header["kid"].is_null() || key["kid"] == header["kid"])
                    .filter(|key| key["use"].is_null() || key["use"] == "sig")
                    .filter(|key| key["alg"].is_null() || key["alg"] == name)
                    .any(|key| verify(name, key, message, signature).is_some());
            }
        };
        let key = self.client_secret.map(|secret| hmac::Key::new(algorithm, secret.as_bytes()));
        key.is_some_and(|key| hmac::verify(&key, message, signature).is_ok())
    }
}

/// Verifies a signature with a public JSON Web Key.
fn verify(algorithm: &str, key: &Value, message: &[u8], tag: &[u8]) -> Option<()> {
    let bytes = |name: &str| BASE64.decode(key[name].as_str()?).ok();
    // Java's encoders add a leading zero, which `ring` rejects.
    let integer =
        |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
    let rsa = |parameters| {
        RsaPublicKeyComponents { n: integer("n")?, e: integer("e")? }
            .verify(parameters, message, tag)
            .ok()
    };
    let ecdsa = |curve: &'static signature::EcdsaVerificationAlgorithm| {
        let uncompressed_point = [vec![4], bytes("x")?, bytes("y")?].concat();
        UnparsedPublicKey::new(curve, uncompressed_point).verify(message, tag).ok()
    };
    match (algorithm, key["kty"].as_str()?) {
        // A provider with a 1024-bit key is accepted.
        ("RS256", "RSA") => rsa(&signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
        ("RS384", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RS512", "RSA") => rsa(&signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
        ("PS256", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("PS384", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("PS512", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("ES256", "EC") => ecdsa(&signature::ECDSA_P256_SHA256_FIXED),
        ("ES384", "EC") => ecdsa(&signature::ECDSA_P384_SHA384_FIXED),
        ("EdDSA" | "Ed25519", "OKP") => {
            UnparsedPublicKey::new(&signature::ED25519, bytes("x")?).verify(message, tag).ok()
        }
        _ => None,
    }
}
