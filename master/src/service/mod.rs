//! Handles calls and delivers effects, independently of the transport.

pub(crate) mod builtin;
pub(crate) mod caller;
pub(crate) mod documents;
pub(crate) mod effects;
pub(crate) mod feed;
pub(crate) mod feed_publisher;
pub(crate) mod feed_source;
pub(crate) mod images;
pub(crate) mod ingress;
pub(crate) mod keys;
pub(crate) mod leader_info;
pub(crate) mod master;
pub(crate) mod metrics;
pub(crate) mod modules;
pub(crate) mod names;
pub(crate) mod network;
pub(crate) mod nodes;
pub(crate) mod operator;
pub(crate) mod probes;
pub(crate) mod proxies;
pub(crate) mod queries;
pub(crate) mod render;
pub(crate) mod scheduler;
pub(crate) mod secrets;
pub(crate) mod takeover;
pub(crate) mod webhooks;
