//! Masters with real sockets and journals. All of these tests are one program: each program more
//! would compile what they share once more, and be linked.

mod access;
mod agent_sessions;
mod agents;
mod events;
mod groups;
mod http;
mod maintenance;
mod metrics;
mod one_master;
mod operations;
mod operators;
mod rates;
mod resume;
mod three_masters;
mod world;
