//! Authentication and authorization flags.

use std::path::PathBuf;

use protocol::access::OperatorFlags;
use protocol_server::exposure::ExposureFlags;

/// Flags for credentials and access control lists.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent flag")]
pub struct AccessFlags {
    /// JSON file with the principals that can authenticate, reloaded on SIGHUP:
    /// {"credentials":[{"principal":"ops","secret":"…"}]}
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_CREDENTIALS",
        value_name = "PATH"
    )]
    #[serde(serialize_with = "protocol_server::listing::path")]
    pub credentials: Option<PathBuf>,
    /// JSON file with the credential that masters use to authenticate to each other, also required
    /// by `mesolith quorum`: {"principal":"master","secret":"…"}
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_CREDENTIAL",
        value_name = "PATH"
    )]
    #[serde(serialize_with = "protocol_server::listing::path")]
    pub credential: Option<PathBuf>,
    /// Require frameworks to authenticate
    #[arg(long, help_heading = "Authentication and authorization",
          visible_alias = "authenticate-frameworks", env = "MESOLITH_AUTHENTICATE_HTTP_FRAMEWORKS",
          aliases = ["authenticate_http_frameworks", "authenticate_frameworks", "authenticate"],
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    pub authenticate_http_frameworks: bool,
    /// Require agents to authenticate
    #[arg(long, help_heading = "Authentication and authorization", alias = "authenticate_agents", env = "MESOLITH_AUTHENTICATE_AGENTS",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    pub authenticate_agents: bool,
    /// Accept v0 schedulers that authenticate on a second connection, as mesos-go does. Another
    /// process at the scheduler's IP address could then obtain its principal
    #[arg(long, help_heading = "Authentication and authorization", alias = "v0_trust_client_hosts", env = "MESOLITH_V0_TRUST_CLIENT_HOSTS",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = clap::ArgAction::Set)]
    #[serde(skip)]
    pub v0_trust_client_hosts: bool,
    /// Connect back to a v0 scheduler only at the IP address that its messages come from
    #[arg(long, help_heading = "Network", alias = "require_peer_address_ip_match", env = "LIBPROCESS_REQUIRE_PEER_ADDRESS_IP_MATCH",
          value_parser = clap::builder::BoolishValueParser::new())]
    #[serde(skip)]
    pub require_peer_address_ip_match: bool,
    /// Operator authentication and ACLs.
    #[command(flatten)]
    #[serde(serialize_with = "protocol_server::listing::operators")]
    pub operators: OperatorFlags,
    /// Access without authentication.
    #[command(flatten)]
    pub exposure: ExposureFlags,
}
