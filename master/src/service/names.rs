//! How HTTP requests read the zone of this master's DNS server.

use serde_json::Value;

use crate::auth::Permissions;

/// A part of the zone. Names are as the client wrote them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NameQuery {
    /// The addresses of a name.
    Hosts(String),
    /// The SRV records of a name.
    Services(String),
    /// The records of each task.
    Enumerate,
    /// All records, by type and name.
    Transfer,
}

/// A running DNS server.
pub(crate) trait Names: std::fmt::Debug + Send + Sync {
    /// Renders the records that the principal may view, and returns them with the zone's journal index. Returns `None`
    /// until this master has caught up with a leader. Blocks.
    fn read(&self, query: &NameQuery, permissions: &Permissions) -> Option<(Value, u64)>;
}
