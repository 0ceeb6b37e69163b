//! The files through which a container with an identity reaches the masters.

use std::time::Duration;

/// The directory in the container.
pub const DIRECTORY: &str = "/run/mesolith";
/// The file with the token.
pub const TOKEN: &str = "token";
/// The file with the certificates of the cluster's CA.
pub const CA: &str = "ca.pem";
/// The file with the comma-separated addresses of the masters.
pub const MASTERS: &str = "masters";
/// How long a token is valid.
pub const LIFETIME: Duration = Duration::from_hours(1);
/// How often an agent replaces the files.
pub const RENEWAL_INTERVAL: Duration = Duration::from_mins(5);
