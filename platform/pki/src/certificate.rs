//! What a certificate of the cluster says about its holder.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Name;

use crate::clock::Time;
use crate::encoding::{fingerprint, pem_certificates};

/// Starts the principal of a node.
pub const NODE_PREFIX: &str = "node:";
/// The principal of the certificate that every master keeps for its host's root.
pub const ADMINISTRATOR: &str = "admin";
/// How long before its issue a certificate is valid, for peers whose clocks are behind.
pub(crate) const BACKDATE_MS: u64 = 300_000;

/// What a node's certificate allows it to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A master, and usually an agent too.
    Master,
    /// An agent.
    Agent,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "master",
            Self::Agent => "agent",
        })
    }
}

/// The holder of a certificate, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A node that runs a master.
    Master(Arc<str>),
    /// A node that runs only an agent.
    Agent(Arc<str>),
    /// A person.
    User(Arc<str>),
}

impl Peer {
    /// Describes a node.
    pub fn node(role: Role, name: Arc<str>) -> Self {
        match role {
            Role::Master => Self::Master(name),
            Role::Agent => Self::Agent(name),
        }
    }

    /// Parses the output of [`Display`](fmt::Display).
    pub fn parse(text: &str) -> Option<Self> {
        text.split_once(' ').and_then(|(kind, name)| Self::from_parts(kind, name))
    }

    /// Returns a node's role and name.
    pub fn as_node(&self) -> Option<(Role, &Arc<str>)> {
        match self {
            Self::Master(name) => Some((Role::Master, name)),
            Self::Agent(name) => Some((Role::Agent, name)),
            Self::User(_) => None,
        }
    }

    /// Returns `node:NAME`, or a person's name.
    pub fn principal(&self) -> String {
        match self {
            Self::Master(name) | Self::Agent(name) => format!("{NODE_PREFIX}{name}"),
            Self::User(name) => name.to_string(),
        }
    }

    /// Returns the certificate's organizational unit and common name.
    pub(crate) fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::Master(name) => ("master", name),
            Self::Agent(name) => ("agent", name),
            Self::User(name) => ("user", name),
        }
    }

    fn from_parts(kind: &str, name: &str) -> Option<Self> {
        match kind {
            "master" => Some(Self::Master(name.into())),
            "agent" => Some(Self::Agent(name.into())),
            "user" => Some(Self::User(name.into())),
            _ => None,
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.parts();
        write!(f, "{kind} {name}")
    }
}

/// The content of a certificate. It is a fact only if the certificate was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Its holder, if it has the form of the cluster's certificates.
    pub peer: Option<Peer>,
    /// The SHA-256 hash of the public key.
    pub key: Arc<str>,
    /// The public key, as a `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// The generation of the CA that issued it, or 0.
    pub generation: u64,
    /// The end of its validity.
    pub expires: Time,
    issued: Time,
    /// The subject alternative names. A node's start with its address and its name.
    pub(crate) names: Vec<Arc<str>>,
}

impl Leaf {
    /// Parses a certificate in DER.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let (subject, public_key) = (certificate.subject(), certificate.public_key().raw);
        let name = subject.iter_common_name().next().and_then(|it| it.as_str().ok());
        let names = certificate.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|it| &it.value.general_names);
        let time = |it: ASN1Time| Time((it.timestamp().max(0) as u64).saturating_mul(1000));
        Some(Self {
            peer: unit(subject).zip(name).and_then(|(kind, name)| Peer::from_parts(kind, name)),
            key: fingerprint(public_key).into(),
            public_key: public_key.to_vec(),
            generation: unit(certificate.issuer()).and_then(|it| it.parse().ok()).unwrap_or(0),
            expires: time(certificate.validity().not_after),
            issued: time(certificate.validity().not_before).after_ms(BACKDATE_MS),
            names: names.filter_map(name_text).collect(),
        })
    }

    /// Parses the first certificate in PEM text.
    pub fn from_pem(text: &str) -> Option<Self> {
        Self::parse(pem_certificates(text).first()?)
    }

    /// Returns whether this many quarters of its lifetime have passed, or whether it is not valid yet.
    pub(crate) fn is_past(&self, quarters: u64, now: Time) -> bool {
        now >= self.issued.after_ms(self.expires.since_ms(self.issued) / 4 * quarters)
            || now.after_ms(BACKDATE_MS) < self.issued
    }

    /// Returns whether it is time to replace it: after half of its lifetime, or after a rotation to `generation`.
    pub fn is_due(&self, generation: u64, now: Time) -> bool {
        self.generation < generation || self.is_past(2, now)
    }
}

fn unit<'a>(name: &X509Name<'a>) -> Option<&'a str> {
    name.iter_organizational_unit().next()?.as_str().ok()
}

fn name_text(name: &GeneralName<'_>) -> Option<Arc<str>> {
    let ip = match name {
        GeneralName::DNSName(name) => return Some((*name).into()),
        GeneralName::IPAddress(bytes) if bytes.len() == 4 => {
            IpAddr::from(<[u8; 4]>::try_from(*bytes).ok()?)
        }
        GeneralName::IPAddress(bytes) => IpAddr::from(<[u8; 16]>::try_from(*bytes).ok()?),
        _ => return None,
    };
    Some(ip.to_string().into())
}
