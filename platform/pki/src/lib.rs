//! The cluster's certificate authority, join tokens and node identities.
//!
//! A node is a name and a key. Its certificate only shows both to its peers, so a node that proves that it has its key
//! can always get a new one. The layers, lowest first: `clock`, `encoding`, `certificate`, `authority`, `identify`,
//! `lineage`, `stored`, `token`, `api`, `directory`, `client` and `renewal`.
#![forbid(unsafe_code)]

pub mod api;
mod authority;
mod certificate;
pub mod client;
mod clock;
mod directory;
mod encoding;
mod error;
mod identify;
mod lineage;
pub mod renewal;
#[cfg(feature = "state")]
mod stored;
#[cfg(test)]
mod tests;
mod token;

pub use authority::{Authority, Subject, check_lifetime};
pub use certificate::{ADMINISTRATOR, Leaf, NODE_PREFIX, Peer, Role};
pub use clock::{Time, now};
pub use directory::{NodeDir, Profile};
pub use encoding::{fingerprint, pem_certificates};
pub use error::Error;
pub use identify::Presented;
pub use lineage::are_related;
pub use token::{JoinToken, TokenError};
