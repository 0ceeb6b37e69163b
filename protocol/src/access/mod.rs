//! Authentication and authorization: credentials and ACLs in Mesos's file formats.

mod acls;
mod action;
mod credentials;
mod firewall;
mod flags;
mod rights;
mod unique_keys;

pub use acls::{Acls, AclsError};
pub use action::Action;
pub use credentials::{Credential, Credentials, CredentialsError, authorization, user};
pub use firewall::Firewall;
pub use flags::OperatorFlags;
pub use rights::{Rights, runs_as, user_of};
