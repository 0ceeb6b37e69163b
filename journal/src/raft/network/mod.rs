//! The peer protocol, carried as opaque bytes by the [`Transport`](crate::Transport).

mod admission;
mod client;
mod coalesce;
mod deadline;
#[cfg(test)]
mod golden;
mod health;
mod message;
mod receive;
mod server;

pub(crate) use admission::Admission;
pub(crate) use client::{Connection, Network};
pub(crate) use health::PeerHealth;
#[cfg(test)]
pub(crate) use message::{AppendReply, SnapshotStart, decode, encode, seal, seal_append};
pub(crate) use message::{Candidacy, PeerRequest, PeerResponse, SnapshotResult, is_check};
pub use message::{Invitation, MAX_FRAME_BYTES, invitation};
pub(crate) use server::{Divergence, Server, opened, to_bytes};
