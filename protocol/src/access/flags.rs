//! Authentication and authorization flags shared by master and agent.

use clap::ArgAction;

use super::{Acls, Firewall};

/// Operator authentication and ACL flags.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct OperatorFlags {
    /// Require authentication on read-only endpoints, such as /state and /metrics
    #[arg(long, help_heading = "Authentication and authorization",
          alias = "authenticate_http_readonly", env = "MESOLITH_AUTHENTICATE_HTTP_READONLY",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = ArgAction::Set)]
    pub authenticate_http_readonly: bool,

    /// Require authentication on endpoints that can change state, including all of /api/v1
    #[arg(long, help_heading = "Authentication and authorization",
          alias = "authenticate_http_readwrite", env = "MESOLITH_AUTHENTICATE_HTTP_READWRITE",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = ArgAction::Set)]
    pub authenticate_http_readwrite: bool,

    /// ACLs in Mesos's JSON format, inline or as a file path. A file is reloaded on SIGHUP
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_ACLS",
        value_name = "JSON|PATH"
    )]
    pub acls: Option<Acls>,

    /// HTTP endpoints that respond with 403: `{"disabled_endpoints":{"paths":["/files/browse"]}}`
    #[arg(
        long,
        help_heading = "Authentication and authorization",
        env = "MESOLITH_FIREWALL_RULES",
        value_name = "JSON"
    )]
    pub firewall_rules: Option<Firewall>,
}

impl OperatorFlags {
    /// Returns the flags as `/flags` shows them.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let acls = self.acls.as_ref().map(|acls| ("acls", acls.to_string()));
        let flags = [
            ("authenticate_http_readonly", self.authenticate_http_readonly.to_string()),
            ("authenticate_http_readwrite", self.authenticate_http_readwrite.to_string()),
        ];
        let firewall = self.firewall_rules.as_ref().map(|it| ("firewall_rules", it.to_string()));
        flags.into_iter().chain(acls).chain(firewall).collect()
    }
}
