//! What the leader asks of one agent through its feed, and the agent's reports.
//!
//! The feed has all current orders, so each can be repeated, and an agent cancels one that is no longer there.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::restic::{Repository, Snapshot};

/// The path at which an agent serves the volumes of an [`Order::Serve`].
pub const SOURCE_PATH: &str = "/volumes/source";
/// The request header with the ticket.
pub const TICKET_HEADER: &str = "mesolith-ticket";

/// The orders, by names that are never reused.
pub type Orders = BTreeMap<String, Order>;
/// The status of each order.
pub type Report = BTreeMap<String, Status>;

/// A persistent volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub role: String,
    pub id: String,
    /// The directory of the host that has its data, in place of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_path: Option<String>,
}

/// The agent that a move copies from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub address: String,
    pub hostname: String,
    pub uses_tls: bool,
    pub ticket: String,
}

/// One piece of work. An `arrival` names the directory in which a transfer's data waits for its installation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Stores one instant of volumes. Each dump command first runs in the tasks whose ids have its prefix.
    Backup { volumes: Vec<Volume>, dumps: Vec<(String, String)>, repository: Repository },
    /// Reads the top directory of a backup, to test that this host could restore it.
    Probe { snapshot: String, repository: Repository },
    /// Lets the holder of the ticket read volumes.
    Serve { volumes: Vec<Volume>, ticket: String },
    /// Copies volumes from another agent. The final copy requires that no task uses them, and is durable.
    Fetch { arrival: String, volumes: Vec<Volume>, source: Source, is_final: bool },
    /// Extracts a backup durably. Each volume has its id in the backup.
    Restore {
        arrival: String,
        volumes: Vec<(Volume, String)>,
        snapshot: Snapshot,
        repository: Repository,
    },
    /// Makes kept copies the data of an arrival. Each volume has the id of its copy.
    Reinstate { arrival: String, volumes: Vec<(Volume, String)> },
    /// Deletes a kept copy.
    Discard { copy: String },
    /// Puts the data in place, and sets aside what it replaces.
    Install { arrival: String, volumes: Vec<Volume> },
    /// Sets aside former copies, before they are destroyed. They do not expire if they may be newer than the owner's.
    Retire { volumes: Vec<Volume>, may_be_newer: bool },
}

impl Order {
    /// Lists the volumes whose data it reads or replaces in place.
    pub fn volumes_mut(&mut self) -> Vec<&mut Volume> {
        match self {
            Self::Backup { volumes, .. } | Self::Install { volumes, .. } => {
                volumes.iter_mut().collect()
            }
            Self::Restore { volumes, .. } | Self::Reinstate { volumes, .. } => {
                volumes.iter_mut().map(|it| &mut it.0).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the directory that its data waits in.
    pub fn arrival(&self) -> Option<&str> {
        match self {
            Self::Fetch { arrival, .. }
            | Self::Restore { arrival, .. }
            | Self::Reinstate { arrival, .. }
            | Self::Install { arrival, .. } => Some(arrival),
            Self::Backup { .. }
            | Self::Probe { .. }
            | Self::Serve { .. }
            | Self::Discard { .. }
            | Self::Retire { .. } => None,
        }
    }
}

/// How far an order is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The text describes the progress.
    Running(String),
    /// A backup has its snapshot, and [`Order::Serve`] one with only the size of its volumes.
    Done(Option<Snapshot>),
    Failed(String),
}
