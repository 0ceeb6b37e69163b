//! An agent's part of the network: it follows the feed, attaches containers, and keeps a helper process running.

mod containers;
pub mod helper;
mod lock;
pub mod lookups;
mod member;
mod monitor;
mod plane;
mod ports;
mod probe;
mod removal;
mod reservations;
mod resolver;
mod supervisor;

pub use containers::Container;
pub use member::{Attached, Member};
pub use plane::Config;
pub use ports::is_published;
pub use removal::remove;
pub use resolver::{Reply, Resolver};

/// The directory below an agent's work directory that holds the network's state.
const DIRECTORY: &str = "cluster-network";
