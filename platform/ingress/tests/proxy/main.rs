//! Tests the proxy through real sockets.

mod bad_input;
mod balancing;
mod caddy;
mod fixture;
mod forwarding;
mod gaps;
mod isolation;
mod load_balancers;
mod protocols;
mod sites;
