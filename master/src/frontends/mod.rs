//! Network front ends, which translate requests into service calls.

pub(crate) mod agent_feed;
pub(crate) mod agent_health;
pub(crate) mod agent_secrets;
pub(crate) mod agent_stream;
pub(crate) mod agents;
pub(crate) mod auth;
mod backups;
pub(crate) mod classic;
mod compose;
pub(crate) mod dns;
pub(crate) mod extensions;
pub(crate) mod http;
pub(crate) mod images;
pub(crate) mod ingress;
pub(crate) mod logs;
pub(crate) mod marathon;
pub(crate) mod mesos_agents;
pub(crate) mod nodes;
pub(crate) mod outdated_agents;
pub(crate) mod quorum_auth;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
pub(crate) mod transport;
pub(crate) mod ui;
pub(crate) mod usage;
pub(crate) mod v0;
pub(crate) mod v1;
mod webhook_urls;
pub(crate) mod workloads;
