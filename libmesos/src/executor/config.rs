//! The settings that an agent passes to an executor in its environment.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use http::HeaderMap;
use mesolith_framework::env::{self, Setting};
use mesolith_framework::transport::client::Endpoint;
use mesolith_framework::transport::tls::Tls;
use protocol::v1::executor::Call;

const DEFAULT_RECOVERY_TIMEOUT: Duration = Duration::from_mins(15);
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(5);

pub(crate) struct Config {
    pub(super) agent: Endpoint,
    framework_id: String,
    executor_id: String,
    /// Whether the executor waits for a restarting agent.
    pub(super) checkpoint: bool,
    pub(super) recovery_timeout: Duration,
    pub(super) shutdown_grace_period: Duration,
}

impl Config {
    pub(crate) fn from_env() -> Result<Self> {
        let required = |name: &str| {
            env::text(name)
                .with_context(|| format!("{name} is not set; an agent must launch the executor"))
        };
        // Wrapper scripts for v0 executors may forward only the v0 variable.
        let from_pid = env::text("MESOS_SLAVE_PID")
            .and_then(|pid| pid.split_once('@').map(|(_, address)| address.to_owned()));
        Ok(Self {
            agent: Endpoint {
                address: required("MESOS_AGENT_ENDPOINT").or_else(|error| from_pid.ok_or(error))?,
                socket: env::text("MESOS_DOMAIN_SOCKET").filter(|path| Path::new(path).exists()),
                path: "/api/v1/executor".into(),
                headers: HeaderMap::new(),
                token: env::text("MESOS_EXECUTOR_AUTHENTICATION_TOKEN").map(Setting::Value),
                tls: Tls::from_env()?,
            },
            framework_id: required("MESOS_FRAMEWORK_ID")?,
            executor_id: required("MESOS_EXECUTOR_ID")?,
            checkpoint: env::flag("MESOS_CHECKPOINT")?,
            recovery_timeout: env::duration("MESOS_RECOVERY_TIMEOUT", DEFAULT_RECOVERY_TIMEOUT)?,
            shutdown_grace_period: env::duration(
                "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
                DEFAULT_GRACE_PERIOD,
            )?,
        })
    }

    /// Adds the executor's identity to a call.
    pub(super) fn identify(&self, call: &mut Call) {
        call.framework_id.value.clone_from(&self.framework_id);
        call.executor_id.value.clone_from(&self.executor_id);
        if let Some(update) = &mut call.update {
            update.status.executor_id = Some(call.executor_id.clone());
        }
    }
}
