//! Executor flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_model::layout::SOCKETS;
use clap::{ArgAction, Args};
use protocol::duration_text;
use serde::{Serialize, Serializer};

use crate::listing;

/// Executor timeouts, environment and transport.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct ExecutorFlags {
    /// Timeout for a new executor to subscribe
    #[arg(
        long,
        env = "MESOLITH_EXECUTOR_REGISTRATION_TIMEOUT",
        default_value = "1mins",
        value_parser = duration_text::parse
    )]
    pub executor_registration_timeout: Duration,

    /// Timeout for an executor to resubscribe after an agent restart (at most 15secs)
    #[arg(
        long,
        env = "MESOLITH_EXECUTOR_REREGISTRATION_TIMEOUT",
        default_value = "15secs",
        value_parser = parse_reregistration
    )]
    pub executor_reregistration_timeout: Duration,

    /// Time that an executor has to exit after a shutdown request, before it is killed
    #[arg(
        long,
        env = "MESOLITH_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
        default_value = "5secs",
        value_parser = duration_text::parse
    )]
    pub executor_shutdown_grace_period: Duration,

    /// Time that an executor waits for the agent to restart, before it exits
    #[arg(
        long,
        env = "MESOLITH_RECOVERY_TIMEOUT",
        default_value = "15mins",
        value_parser = duration_text::parse
    )]
    pub recovery_timeout: Duration,

    /// Environment variables for all executors and tasks, as a JSON object: {"TZ":"UTC"}. Variables of the command and
    /// the image take precedence
    #[arg(long, env = "MESOLITH_EXECUTOR_ENVIRONMENT_VARIABLES", value_name = "JSON", value_parser = parse_variables)]
    #[serde(serialize_with = "names_only")]
    pub executor_environment_variables: Option<BTreeMap<String, String>>,

    /// Also serve the executor API on a Unix domain socket
    #[arg(long, env = "MESOLITH_HTTP_EXECUTOR_DOMAIN_SOCKETS",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = ArgAction::Set)]
    pub http_executor_domain_sockets: bool,

    /// Path of the executor socket, in a dedicated directory. Default: `socket/agent.sock` in the work directory
    #[arg(long, env = "MESOLITH_DOMAIN_SOCKET_LOCATION", value_name = "PATH")]
    #[serde(serialize_with = "listing::path")]
    pub domain_socket_location: Option<PathBuf>,
}

/// Lists only the names, because the values may be passwords, such as that of a proxy.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn names_only<S: Serializer>(
    variables: &Option<BTreeMap<String, String>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    variables.as_ref().map(|it| it.keys().collect::<Vec<_>>()).serialize(to)
}

fn parse_reregistration(text: &str) -> Result<Duration, String> {
    let duration = duration_text::parse(text).map_err(|error| error.to_string())?;
    if duration > Duration::from_secs(15) {
        return Err(
            "must be at most 15secs, because tasks are unmanaged until their executor reconnects"
                .to_owned(),
        );
    }
    Ok(duration)
}

fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, String> {
    let read = text.strip_prefix("file://").map(protocol::text_file::read).transpose();
    let read = read.map_err(|error| format!("cannot read the value: {error}"))?;
    let variables: BTreeMap<String, String> =
        serde_json::from_str(read.as_deref().unwrap_or(text)).map_err(|error| error.to_string())?;
    for (name, value) in &variables {
        if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
            return Err(format!("invalid environment variable '{}'", name.escape_default()));
        }
    }
    Ok(variables)
}

impl ExecutorFlags {
    pub fn environment(&self) -> Vec<(String, String)> {
        self.executor_environment_variables.clone().into_iter().flatten().collect()
    }

    /// Returns the path of the executor socket, if it is enabled.
    pub fn socket(&self, work_dir: &Path) -> Option<PathBuf> {
        let location = self.domain_socket_location.clone();
        let location = location.unwrap_or_else(|| work_dir.join(SOCKETS).join("agent.sock"));
        self.http_executor_domain_sockets.then_some(location)
    }
}
