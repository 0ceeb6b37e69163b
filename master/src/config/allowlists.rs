//! `--roles` and `--whitelist`: the roles that frameworks may use and the agents that are offered.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use protocol::reloadable::Reloadable;
use protocol::role::{self, RoleError};
use protocol::text_file;
use statemachine::Role;

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Flags that restrict roles and agents.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct AllowlistFlags {
    /// Comma-separated roles that frameworks may subscribe to, besides `*`. Default: all
    #[arg(long, help_heading = "Allocation", env = "MESOLITH_ROLES", value_delimiter = ',', value_parser = parse_role)]
    pub roles: Option<Vec<Role>>,
    /// File with the hostnames of the agents to offer, one per line. Changes apply within seconds. Default: all agents
    #[arg(long, help_heading = "Allocation", env = "MESOLITH_WHITELIST", value_name = "PATH")]
    #[serde(serialize_with = "protocol_server::listing::optional_text")]
    pub whitelist: Option<Whitelist>,
}

/// A file of hostnames and its latest content.
#[derive(Clone, Debug)]
pub struct Whitelist {
    path: String,
    pub(crate) hosts: Reloadable<BTreeSet<String>>,
}

impl FromStr for Whitelist {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let path = text.strip_prefix("file://").unwrap_or(text).to_owned();
        Ok(Self { hosts: Reloadable::new(read_hosts(&path)?), path })
    }
}

impl fmt::Display for Whitelist {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.path)
    }
}

impl AllowlistFlags {
    /// Rereads the whitelist periodically. Never completes.
    pub(crate) async fn watch(&self) {
        let Some(whitelist) = &self.whitelist else { return std::future::pending().await };
        let mut has_failed = false;
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let path = whitelist.path.clone();
            let Ok(read) = tokio::task::spawn_blocking(move || read_hosts(&path)).await else {
                continue;
            };
            let is_logged = std::mem::replace(&mut has_failed, read.is_err());
            match read {
                Ok(hosts) if hosts != *whitelist.hosts.get() => {
                    tracing::info!(agents = hosts.len(), "reloaded the whitelist");
                    whitelist.hosts.set(hosts.into());
                }
                Err(error) if !is_logged => {
                    tracing::error!("{error}; keeping the previous whitelist");
                }
                _ => {}
            }
        }
    }
}

fn parse_role(text: &str) -> Result<Role, RoleError> {
    role::validate(text).map(|()| text.into())
}

fn read_hosts(path: &str) -> Result<BTreeSet<String>, String> {
    let text = text_file::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let lines = text.lines().filter_map(|line| line.split('#').next());
    let hosts = lines.flat_map(|line| line.split(',')).flat_map(str::split_whitespace);
    Ok(hosts.map(str::to_ascii_lowercase).collect())
}
