//! The Mesos v1 messages as JSON and protobuf, RecordIO, and the internal agent and quorum RPC.
//!
//! This crate makes no cluster decisions. Its only I/O is for TLS, credentials, ACLs and `/files`.
//! Code that only the daemons need is in `common/server`.

pub mod access;
pub mod codec;
pub mod json;
pub mod jsonp;
pub mod media;
pub mod pb;
pub mod recordio;
pub mod rpc;

pub mod address;
pub mod attribute;
pub mod build_info;
pub mod domain;
pub mod duration_text;
pub mod explanation;
pub mod files;
pub mod held;
pub mod id;
pub mod recovery_term;
pub mod redact;
pub mod reloadable;
pub mod resource;
pub mod role;
pub mod size_text;
pub mod text_file;
pub mod time_text;
pub mod tls;
pub mod value_text;

mod report;
mod task_state;

#[allow(
    clippy::all,
    clippy::pedantic,
    unreachable_pub,
    missing_debug_implementations,
    rustdoc::all
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/mod.rs"));
}

/// The types that every v1 API shares (`mesos.v1`); the APIs themselves are modules below it.
pub use generated::mesos::v1;

/// The messages of `google.protobuf` that v1 uses.
pub use generated::google::protobuf as google;

/// The RPC between an agent and the leading master.
pub use generated::mesolith::agents;

/// The RPC between masters.
pub use generated::mesolith::quorum;

/// The Mesos version whose API both daemons implement and report. Clients compare it, and expect agents and masters to
/// agree.
pub const API_VERSION: &str = "1.11.0";

/// The verbosity that `GET_LOGGING_LEVEL` reports by default.
pub const LOGGING_LEVEL: u32 = 0;
