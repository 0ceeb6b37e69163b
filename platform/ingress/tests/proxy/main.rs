//! Tests the proxy through real sockets.

mod bad_input;
mod balancing;
mod fixture;
mod protocols;
