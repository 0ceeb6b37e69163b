//! Bounds the memory of connections and requests below the protocols, by charging it to the
//! [`Budget`](crate::sessions::budget::Budget).
//!
//! Received bytes are charged to their connection until a request takes them, and to that request afterwards.

mod buffer;
mod coalesce;
mod decoded_size;
mod grpc;
mod pending;
mod socket;
mod upload;

pub(crate) use buffer::ChargedBuffer;
pub(crate) use coalesce::CoalescingStream;
pub(crate) use grpc::GrpcUpload;
pub(crate) use pending::PendingConnections;
pub(crate) use socket::{MeteredStream, Socket, set_ack_timeout};
pub(crate) use upload::Upload;

/// Maximum size of a request or message from a client that has not authenticated but must.
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 64 << 10;
