//! Signs host certificates with the ingress's CA, and checks those of other issuers. Times are Unix seconds.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;
use tokio_rustls::rustls;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::CertifiedKey;

const DAY: u64 = 86_400;
const AUTHORITY_LIFETIME: u64 = 20 * 365 * DAY;
const HOST_LIFETIME: u64 = 90 * DAY;
/// How far a client's clock may lag.
const BACKDATING: u64 = 3600;
/// The length of the validity that [`sign`] gives. Clients do not accept a certificate yet that expires later than this from now.
pub const SIGNED_VALIDITY: u64 = BACKDATING + HOST_LIFETIME;
/// The start of a CA's validity, in 2020. Clients keep the CA, so it must not depend on a clock that may be ahead.
const AUTHORITY_START: u64 = 1_577_836_800;
/// Certificates with a shorter life are renewed after half of it, as Let's Encrypt advises.
const SHORT_LIFETIME: u64 = 10 * DAY;

/// Why a certificate cannot be created or served.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot sign the certificate: {0}")]
    Signing(#[from] rcgen::Error),
    #[error("the chain has no valid PEM certificate")]
    Chain,
    #[error(
        "the key is not an unencrypted PEM key of type RSA (2048 bits or more), ECDSA or Ed25519"
    )]
    Key,
    #[error("the key does not belong to the first certificate of the chain")]
    Mismatch,
    #[error("the certificate is not valid for {0}")]
    Name(String),
    #[error("the certificate has expired")]
    Period,
    #[error("the certificate is not valid yet; check the masters' clocks")]
    Early,
}

/// A certificate chain and its key, in PEM.
#[derive(Clone)]
pub struct Pair {
    pub chain: String,
    pub key: String,
}

impl std::fmt::Debug for Pair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pair").finish_non_exhaustive()
    }
}

/// The end of a certificate's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// After two thirds of its lifetime, or half of a short one.
    pub renew_at: u64,
    pub expires_at: u64,
}

fn parameters(
    names: &[&str],
    subject: &str,
    now: u64,
    lifetime: u64,
) -> Result<CertificateParams, Error> {
    let at = |it: u64| OffsetDateTime::from_unix_timestamp(it as i64).map_err(|_| Error::Period);
    let mut all =
        CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    all.distinguished_name = DistinguishedName::new();
    all.distinguished_name.push(DnType::OrganizationName, subject);
    (all.not_before, all.not_after) = (at(now.saturating_sub(BACKDATING))?, at(now + lifetime)?);
    Ok(all)
}

/// Creates the CA for the host certificates of a cluster.
pub fn create_authority(cluster: &str, now: u64) -> Result<Pair, Error> {
    let start = AUTHORITY_START.min(now);
    let mut all = parameters(&[], "Mesolith", start, now - start + AUTHORITY_LIFETIME)?;
    let name: String = format!("Mesolith ingress CA {cluster}").chars().take(64).collect();
    all.distinguished_name.push(DnType::CommonName, name);
    all.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    all.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate()?;
    Ok(Pair { chain: all.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// Signs a certificate that serves one host, and cannot authenticate a client.
pub fn sign(authority: &Pair, host: &str, now: u64) -> Result<Pair, Error> {
    let issuer = Issuer::from_ca_cert_pem(&authority.chain, KeyPair::from_pem(&authority.key)?)?;
    let mut all = parameters(&[host], "Mesolith ingress", now, HOST_LIFETIME)?;
    all.is_ca = IsCa::ExplicitNoCa;
    all.use_authority_key_identifier_extension = true;
    all.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    all.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate()?;
    Ok(Pair { chain: all.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
}

/// Creates a self-signed certificate for a name that cannot exist.
pub(crate) fn placeholder() -> Result<Pair, Error> {
    let (key, mut all) =
        (KeyPair::generate()?, CertificateParams::new(["unknown-host.invalid".into()])?);
    all.distinguished_name.push(DnType::CommonName, "No service has this host name");
    Ok(Pair { chain: all.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// Parses the certificates of a PEM text, and ignores anything else in it.
pub(crate) fn parse_chain(text: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    chain.ok().filter(|it| !it.is_empty()).ok_or(Error::Chain)
}

/// Returns only the certificates of a PEM text. A file often holds the key as well, which must not be stored with them.
pub fn certificates_only(text: &str) -> Result<String, Error> {
    let encode = |it: CertificateDer<'_>| pem::encode(&pem::Pem::new("CERTIFICATE", it.to_vec()));
    Ok(parse_chain(text)?.into_iter().map(encode).collect())
}

pub(crate) fn load(chain: &str, key: &str) -> Result<CertifiedKey, Error> {
    let chain = parse_chain(chain)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| Error::Key)?;
    CertifiedKey::from_der(chain, key, &http_client::tls::provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => Error::Mismatch,
        rustls::Error::InvalidCertificate(_) => Error::Chain,
        _ => Error::Key,
    })
}

/// Returns the start and the end of the validity of a chain's first certificate.
pub(crate) fn period(chain: &str) -> Result<[u64; 2], Error> {
    let chain = parse_chain(chain)?;
    let own = chain.first().ok_or(Error::Chain)?;
    let (_, fields) = x509_parser::parse_x509_certificate(own).map_err(|_| Error::Chain)?;
    let validity = fields.validity();
    Ok([validity.not_before, validity.not_after].map(|it| it.timestamp().max(0) as u64))
}

/// Checks that a pair can serve a host now. For a wildcard, the certificate must have that wildcard.
pub fn check(pair: &Pair, host: &str, now: u64) -> Result<Validity, Error> {
    let loaded = load(&pair.chain, &pair.key)?;
    let own = loaded.end_entity_cert().map_err(|_| Error::Chain)?;
    let parsed = ParsedCertificate::try_from(own).map_err(|_| Error::Chain)?;
    let name = ServerName::try_from(host.replace('*', "any-name-at-all"));
    if !name.is_ok_and(|it| verify_server_name(&parsed, &it).is_ok()) {
        return Err(Error::Name(host.into()));
    }
    let [start, end] = period(&pair.chain)?;
    if end <= now.max(start) {
        return Err(Error::Period);
    } else if now + BACKDATING < start {
        return Err(Error::Early);
    }
    // Counted from now, so that a backdated certificate with a short life is not due at once.
    let remaining = end - start.max(now);
    let used = if end - start < SHORT_LIFETIME { remaining / 2 } else { remaining / 3 * 2 };
    Ok(Validity { renew_at: start.max(now) + used, expires_at: end })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000;

    #[test]
    fn a_clock_that_was_ahead_leaves_a_usable_authority() -> Result<(), Error> {
        let ahead = NOW + 400 * DAY;
        let authority = create_authority("test", ahead)?;
        assert!(period(&authority.chain)?[0] < NOW);
        for (signed_at, expected) in [(ahead, true), (NOW + 60, false)] {
            let [start, end] = period(&sign(&authority, "a.example.org", signed_at)?.chain)?;
            assert_eq!((end > NOW + SIGNED_VALIDITY, start > NOW), (expected, expected));
        }
        Ok(())
    }

    #[test]
    fn a_short_certificate_is_renewed_after_half_of_its_life() -> Result<(), Error> {
        let key = KeyPair::generate()?;
        let chain = parameters(&["a.example.org"], "test", NOW, 6 * DAY)?.self_signed(&key)?.pem();
        let pair = Pair { chain, key: key.serialize_pem() };
        assert_eq!(check(&pair, "a.example.org", NOW)?.renew_at, NOW + 3 * DAY);
        Ok(())
    }

    #[test]
    fn a_pair_serves_only_its_names_within_its_lifetime() -> Result<(), Error> {
        let authority = create_authority("test", NOW)?;
        let (exact, wildcard) =
            (sign(&authority, "a.example.org", NOW)?, sign(&authority, "*.example.org", NOW)?);
        let expected = Validity { renew_at: NOW + 60 * DAY, expires_at: NOW + 90 * DAY };
        assert_eq!(check(&exact, "a.example.org", NOW)?, expected);
        check(&wildcard, "b.example.org", NOW)?;
        check(&wildcard, "*.example.org", NOW)?;
        assert!(matches!(check(&exact, "*.example.org", NOW), Err(Error::Name(_))));
        assert!(matches!(check(&exact, "a.example.org", NOW + 90 * DAY), Err(Error::Period)));
        let mixed = Pair { key: wildcard.key, ..exact.clone() };
        assert!(matches!(check(&mixed, "a.example.org", NOW), Err(Error::Mismatch)));
        let swapped = Pair { chain: exact.key.clone(), key: exact.chain.clone() };
        assert!(matches!(check(&swapped, "a.example.org", NOW), Err(Error::Chain)));
        assert!(!certificates_only(&(exact.key + &exact.chain))?.contains("PRIVATE"));
        Ok(())
    }
}
