//! Integration tests with real sockets and journals, in one binary to save build time.

mod access;
mod agent_sessions;
mod agents;
mod channel;
mod events;
mod groups;
mod http;
mod limits;
mod maintenance;
mod metrics;
mod one_master;
mod operations;
mod operators;
mod rates;
mod resume;
mod three_masters;
mod v0;
mod views;
mod world;
