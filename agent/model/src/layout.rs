//! Names of the entries in an agent's work directory.

use crate::sandbox_layout::STANDALONE;

/// The checkpoint, whose presence identifies an agent's work directory.
pub const CHECKPOINT: &str = "meta/agent.redb";

/// The entries that an agent creates in its work directory.
pub const TOP_LEVEL_ENTRIES: [&str; 14] = [
    STANDALONE,
    FETCHED,
    GPUS,
    IMAGES,
    IPC,
    "meta",
    NETWORKS,
    PORT_MAPPING,
    REPLICAS,
    RUN,
    "slaves",
    SOCKETS,
    "volumes",
    WORKLOAD_LOGS,
];

/// The directory of the executor socket.
pub const SOCKETS: &str = "socket";

/// The containers that outlast their tasks.
pub const REPLICAS: &str = "replicas";

/// The logs of services and jobs.
pub const WORKLOAD_LOGS: &str = "workload_logs";

/// GPU assignments.
pub const GPUS: &str = "gpus";

/// The runtime directory in the work directory, unless a flag names another.
pub const RUN: &str = "run";

/// Emptied runtime directories, which later containers reuse.
pub const RECYCLED: &str = "meta/recycled";

/// The state of container networks.
pub const NETWORKS: &str = "networks";
/// The namespaces of `network/port_mapping`.
pub const PORT_MAPPING: &str = "port_mapping";

/// Shared IPC namespaces and `/dev/shm` directories.
pub const IPC: &str = "ipc";

/// The fetcher cache.
pub const FETCHED: &str = "fetch";

/// The image store.
pub const IMAGES: &str = "images";

/// The directory in the runtime directory with the socket of confined executors.
pub const CONFINED_SOCKETS: &str = "confined-executors";
