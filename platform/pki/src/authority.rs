//! Creates and rotates the CA, and issues certificates.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SubjectPublicKeyInfo,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use crate::Error;
use crate::certificate::{ADMINISTRATOR, BACKDATE_MS, Leaf, Peer, Role};
use crate::clock::Time;
use crate::encoding::{fingerprint, hex, pem_blocks, pem_certificates, random};

const DAY_MS: u64 = 86_400_000;
/// The validity of a CA.
const AUTHORITY_LIFETIME_MS: u64 = 20 * 365 * DAY_MS;
/// The number of rotations after which a client must have learned of a newer CA. Verifiers limit the length of a chain.
const PRESENTED_LINKS_MAX: usize = 5;
/// The number of rotations that a node can miss, because it fetches the whole chain.
const CROSS_CERTIFICATES_MAX: usize = 200;

/// Checks the lifetime of certificates, and returns it in milliseconds.
pub fn check_lifetime(lifetime: Duration) -> Result<u64, String> {
    let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    let is_valid = (10_000..=366 * DAY_MS).contains(&lifetime_ms);
    is_valid
        .then_some(lifetime_ms)
        .ok_or_else(|| "certificates are valid for 10secs to 366days".to_owned())
}

/// A CA with its private key. Masters store it as JSON.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// 1 for the first CA; each rotation adds one.
    pub generation: u64,
    /// Its self-signed certificate, in PEM.
    pub certificate: String,
    /// The cross-certificates that link it to its predecessors, in PEM.
    pub chain: String,
    /// Its private key, in PEM.
    pub key: String,
    /// The validity of the certificates that it issues.
    pub lifetime_ms: u64,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("generation", &self.generation).finish_non_exhaustive()
    }
}

/// The node that a certificate is issued to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Subject {
    /// Its name, which is its agent's hostname.
    pub name: Arc<str>,
    /// What it runs.
    pub role: Role,
    /// The address at which the other nodes reach it.
    pub ip: IpAddr,
    /// Further DNS names and addresses.
    pub alt_names: Vec<Arc<str>>,
}

impl Subject {
    /// Returns the node that holds a certificate.
    pub(crate) fn named_by(leaf: &Leaf) -> Option<Self> {
        let (role, name) = leaf.peer.as_ref()?.as_node()?;
        let (ip, alt_names) = (leaf.names.first()?.parse().ok()?, leaf.names.get(2..)?.to_vec());
        Some(Self { name: name.clone(), role, ip, alt_names })
    }

    /// Returns whether both have the same certificate, which spells addresses in their canonical form.
    pub fn matches(&self, other: &Self) -> bool {
        let names = |of: &Self| -> Vec<_> {
            of.alt_names.iter().map(|it| it.parse::<IpAddr>().map_err(|_| it.clone())).collect()
        };
        (&self.name, self.role, self.ip, names(self))
            == (&other.name, other.role, other.ip, names(other))
    }
}

impl Authority {
    /// Creates the first CA of a cluster.
    pub fn generate(lifetime_ms: u64, now: Time) -> Result<Self, Error> {
        Self::create(None, lifetime_ms, now)
    }

    /// Creates the next CA. This one signs it too, so that clients that know only this one accept its certificates.
    pub fn rotate(&self, lifetime_ms: u64, now: Time) -> Result<Self, Error> {
        Self::create(Some(self), lifetime_ms, now)
    }

    fn create(previous: Option<&Self>, lifetime_ms: u64, now: Time) -> Result<Self, Error> {
        let (key, generation) = (KeyPair::generate()?, previous.map_or(1, |it| it.generation + 1));
        let name = format!("Mesolith CA {}", hex(&random::<8>()));
        let mut params =
            parameters((&generation.to_string(), &name), Vec::new(), now, AUTHORITY_LIFETIME_MS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let mut chain = String::new();
        if let Some(previous) = previous {
            chain = params.signed_by(&key, &previous.issuer()?)?.pem();
            chain.extend(pem_blocks(&previous.chain).take(CROSS_CERTIFICATES_MAX - 1));
        }
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self { generation, certificate, chain, key: key.serialize_pem(), lifetime_ms })
    }

    /// Returns the SHA-256 hash of the first certificate in PEM text, by which tokens and people identify a CA.
    pub fn hash(certificate: &str) -> String {
        pem_certificates(certificate).first().map_or_default(|it| fingerprint(it))
    }

    /// Issues a node's certificate for a `SubjectPublicKeyInfo`, and returns it with its chain in PEM.
    pub fn issue(&self, subject: &Subject, public_key: &[u8], now: Time) -> Result<String, Error> {
        let mut names = vec![subject.ip.to_string(), subject.name.to_string()];
        names.extend(subject.alt_names.iter().map(ToString::to_string));
        let peer = Peer::node(subject.role, subject.name.clone());
        self.sign(&peer, names, &SubjectPublicKeyInfo::from_der(public_key)?, now)
    }

    /// Creates a key and a client certificate of the first administrator, and returns both in one PEM text.
    pub fn issue_administrator(&self, now: Time) -> Result<String, Error> {
        let key = KeyPair::generate()?;
        Ok(self.sign(&Peer::User(ADMINISTRATOR.into()), Vec::new(), &key, now)?
            + &key.serialize_pem())
    }

    fn sign(
        &self,
        peer: &Peer,
        names: Vec<String>,
        key: &impl PublicKeyData,
        now: Time,
    ) -> Result<String, Error> {
        let mut params = parameters(peer.parts(), names, now, self.lifetime_ms)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params
            .extended_key_usages
            .extend(peer.as_node().map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        let chain: String = pem_blocks(&self.chain).take(PRESENTED_LINKS_MAX).collect();
        Ok(params.signed_by(key, &self.issuer()?)?.pem() + &chain)
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, Error> {
        Ok(Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?)
    }
}

/// Creates a certificate that only carries a key, with which a host that joins proves that it has the key.
pub(crate) fn self_signed(key: &KeyPair, now: Time) -> Result<String, Error> {
    Ok(parameters(("joining", "joining"), Vec::new(), now, DAY_MS)?.self_signed(key)?.pem())
}

fn parameters(
    (unit, name): (&str, &str),
    names: Vec<String>,
    now: Time,
    lifetime_ms: u64,
) -> Result<CertificateParams, Error> {
    let time = |ms: u64| {
        OffsetDateTime::from_unix_timestamp((ms / 1000) as i64).map_err(|_| rcgen::Error::Time)
    };
    let mut params = CertificateParams::new(names)?;
    params.not_before = time(now.0.saturating_sub(BACKDATE_MS))?;
    params.not_after = time(now.after_ms(lifetime_ms).0)?;
    params.serial_number = Some(random::<16>().to_vec().into());
    params.use_authority_key_identifier_extension = true;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
