//! Names of the entries in an agent's work directory.

use crate::sandbox_layout::STANDALONE;

/// The file that makes a directory an agent's, whatever else came to lie in it.
pub const CHECKPOINT: &str = "meta/agent.redb";

/// What an agent keeps in its work directory.
pub const TOP_LEVEL_ENTRIES: [&str; 12] = [
    STANDALONE,
    FETCHED,
    GPUS,
    IMAGES,
    IPC,
    "meta",
    NETWORKS,
    PORT_MAPPING,
    RUN,
    "slaves",
    SOCKETS,
    "volumes",
];

/// The socket's directory, in the agent's work directory.
pub const SOCKETS: &str = "socket";

/// Directory of all this in the agent's.
pub const GPUS: &str = "gpus";

/// The runtime directory in the work directory, unless a flag names another.
pub const RUN: &str = "run";

/// Directory of all this in the agent's.
pub const NETWORKS: &str = "networks";
/// The namespaces of `network/port_mapping`.
pub const PORT_MAPPING: &str = "port_mapping";

/// Directory of what tasks share, in the agent's.
pub const IPC: &str = "ipc";

/// Directory of what is kept for others, in the agent's.
pub const FETCHED: &str = "fetch";

/// Directory of all this in the agent's.
pub const IMAGES: &str = "images";
