//! Authentication and authorization flags.

use std::path::PathBuf;

use clap::Args;
use protocol::access::OperatorFlags;
use protocol_server::exposure::ExposureFlags;
use serde::Serialize;

use crate::listing;

/// The agent's credential, and the authentication and authorization of its clients.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct AccessFlags {
    /// JSON file with the credential that the agent uses to authenticate to the masters:
    /// {"principal":"agent","secret":"…"}
    #[arg(long, env = "MESOLITH_CREDENTIAL", value_name = "FILE")]
    #[serde(serialize_with = "listing::path")]
    pub credential: Option<PathBuf>,

    /// JSON file with the credentials accepted for HTTP authentication:
    /// {"credentials":[{"principal":"ops","secret":"…"}]}
    #[arg(
        long,
        alias = "http_credentials",
        env = "MESOLITH_HTTP_CREDENTIALS",
        value_name = "FILE"
    )]
    #[serde(serialize_with = "listing::path")]
    pub http_credentials: Option<PathBuf>,

    /// Operator authentication and ACLs
    #[command(flatten)]
    #[serde(serialize_with = "listing::operators")]
    pub operators: OperatorFlags,

    /// Access without authentication
    #[command(flatten)]
    pub exposure: ExposureFlags,
}
