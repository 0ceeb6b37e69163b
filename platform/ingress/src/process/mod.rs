//! Runs proxies as processes that outlive their agent.
//!
//! The agent opens the ports, and passes them to an unprivileged proxy together with a control socket. A restarted agent
//! gets the ports back through that socket. To upgrade, it starts a second proxy on the same sockets and retires the
//! first, which keeps receiving configurations until its last connection has closed.

mod control;
mod foreign_ports;
mod link;
mod serve;
mod supervisor;
mod tallies;

pub use link::{stop, stop_below};
pub use serve::main;
pub use supervisor::{Options, supervise};

/// The first argument of a proxy's process. The executable must pass the others to [`main`].
pub const VERB: &str = "ingress-proxy";
