//! The CLI's HTTP client for masters and agents.

mod address;
mod audit_stream;
mod backup;
mod containers;
mod context;
mod daemon_flags;
mod download;
mod endpoints;
mod events;
mod explain;
mod files;
mod forwarding;
mod held;
mod http;
mod images;
mod leader;
mod login;
mod names;
mod operator;
mod pinning;
mod port_forward;
mod query;
mod relay;
mod resolve;
mod sandbox;
mod sandbox_location;
mod scheduler;
mod source;
mod takeover;
mod trust;
mod typed;
mod volumes;

pub(crate) use address::Address;
pub(crate) use audit_stream::AuditStreamError;
pub(crate) use containers::{ContainerError, ContainerOutput, Containers};
pub(crate) use context::{
    DEFAULT_MASTER, default_masters, masters_of, selected as selected_context,
};
pub(crate) use daemon_flags::{FlagsError, read_flags};
pub(crate) use download::Download;
pub(crate) use events::{EventStream, StreamError};
pub(crate) use files::{read_ca, read_small, read_token};
pub(crate) use leader::{LOGIN_HINT, Leader};
pub(crate) use login::{discover, refresh_context};
pub(crate) use operator::{OperatorError, Undecided, has_no_leader, is_unavailable, is_undecided};
pub(crate) use pinning::{ca_hash, explain_trust, fetch_ca};
pub(crate) use relay::{AgentRoute, AgentTarget, RouteError, listen_address};
pub(crate) use resolve::{can_appear, sendable};
pub(crate) use sandbox::Sandbox;
pub(crate) use sandbox_location::OutputError;
pub(crate) use scheduler::Subscription;
pub(crate) use source::MasterSource;
pub(crate) use takeover::TakeoverStatus;
pub(crate) use trust::{
    ClientSecurity, OtherCluster, REASON, principal, rpc_credential, set_credential, trust,
};
pub(crate) use typed::{ServiceError, TooOld};
pub(crate) use volumes::AgentVolume;
